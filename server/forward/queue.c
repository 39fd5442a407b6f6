/* A pipeline's life, and its queue of commands. */
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/forward/pipeline_internal.h"
#include "server/waiting/session_host.h"

enum { UNANSWERED_BYTES_MAX = 1 << 20 }; /* As UNANSWERED_MAX. */

/* -- life -- */

struct pipeline *pipeline_of(struct forward_worker *worker, struct session *session) {
    if (session->forwarding_state != NULL) return session->forwarding_state;
    struct pipeline *pipeline = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*pipeline));
    pipeline->worker = worker;
    pipeline->session = session;
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->gathered);
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->watch.keys);
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->next_request);
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->steps.requests);
    return session->forwarding_state = pipeline;
}

void pipeline_remove_first(struct pipeline *pipeline) {
    struct forwarded *command = pipeline_at(pipeline, 0);
    if (UNLIKELY(command->kept != NULL)) {
        ledger_free(LEDGER_CLIENTS, command->kept);
        pipeline->kept_count--;
    }
    if (UNLIKELY(command->kind == KIND_MERGE)) {
        ledger_free(LEDGER_CLIENTS, command->merge);
        ledger_free(LEDGER_CLIENTS, pipeline->relay);
        pipeline->relay = NULL;
    }
    if (UNLIKELY((command->kind == KIND_MERGE && pipeline->count == 1) || command->is_blocking))
        buffer_deinit(&pipeline->next_request);
    if (UNLIKELY(command->slots != NULL)) ledger_free(LEDGER_CLIENTS, command->slots);
    pipeline->request_bytes -= command->len;
    pipeline->first++;
    pipeline->count--;
    pipeline->head = (struct pipeline_head){.gathered_len = pipeline->gathered.len};
}

static void drop_all(struct pipeline *pipeline) {
    buffer_deinit(&pipeline->gathered);
    while (pipeline->count > 0)
        pipeline_remove_first(pipeline);
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next)
        lane_reset(lane);
}

void pipeline_destroy(struct pipeline *pipeline) {
    drop_all(pipeline);
    pipeline_leave_list(pipeline);
    while (pipeline->lanes != NULL)
        lane_destroy(&pipeline->lanes);
    buffer_deinit(&pipeline->watch.keys);
    buffer_deinit(&pipeline->steps.requests);
    ledger_free(LEDGER_CLIENTS, pipeline->ring);
    ledger_free(LEDGER_CLIENTS, pipeline);
}

/* -- taking commands -- */

static const struct cluster *cluster_of(const struct pipeline *pipeline) {
    return pipeline->worker->forward->modules->cluster;
}

bool pipeline_has_room(const struct pipeline *pipeline) {
    return pipeline->count == 0 ||
           (pipeline->count < UNANSWERED_MAX && pipeline->request_bytes < UNANSWERED_BYTES_MAX &&
            pipeline->kept_count == 0 && !pipeline->head.is_retried &&
            pipeline->owners_version == cluster_owners_version(cluster_of(pipeline)));
}

static void grow_ring(struct pipeline *pipeline) {
    uint32_t cap = pipeline->cap == 0 ? 16 : pipeline->cap * 2;
    struct forwarded *ring = ledger_alloc(LEDGER_CLIENTS, cap * sizeof(*ring));
    for (uint32_t i = 0; i < pipeline->count; i++)
        ring[i] = *pipeline_at(pipeline, i);
    ledger_free(LEDGER_CLIENTS, pipeline->ring);
    pipeline->ring = ring;
    pipeline->cap = cap;
    pipeline->first = 0;
}

void pipeline_keep(struct pipeline *pipeline, struct forwarded *command, const uint8_t *request,
                   uint64_t silent_ms) {
    if (command->is_blocking && pipeline->next_request.len > 0) {
        request = pipeline->next_request.data;
        pipeline->request_bytes += pipeline->next_request.len - command->len;
        command->len = pipeline->next_request.len;
    }
    command->kept = memcpy(ledger_alloc(LEDGER_CLIENTS, command->len), request, command->len);
    command->stage = STAGE_KEPT;
    pipeline->kept_count++;
    if (command->end_ms != 0) return;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t since_ms =
        now_ms > command->taken_ms + silent_ms ? now_ms - silent_ms : command->taken_ms;
    command->end_ms = since_ms + forward_timeout_ms(pipeline->worker->forward);
}

void pipeline_add_first(struct pipeline *pipeline, const struct forwarded *command,
                        struct bytes request) {
    if (pipeline->count == pipeline->cap) grow_ring(pipeline);
    pipeline->first--;
    pipeline->count++;
    struct forwarded *added = pipeline_at(pipeline, 0);
    *added = *command;
    added->len = request.len;
    pipeline->request_bytes += request.len;
    if (added->kind != KIND_MERGE) pipeline_keep(pipeline, added, request.data, 0);
}

void pipeline_add(struct pipeline *pipeline, const struct forwarded *command,
                  struct bytes request) {
    if (pipeline->count == 0) {
        pipeline->owners_version = cluster_owners_version(cluster_of(pipeline));
        pipeline->session->awaits_owners = true;
        pipeline->has_progress = true;
        pipeline_set_due(pipeline);
    }
    if (pipeline->count == pipeline->cap) grow_ring(pipeline);
    struct forwarded *added = pipeline_at(pipeline, pipeline->count++);
    *added = *command;
    added->len = request.len;
    pipeline->request_bytes += request.len;
    added->taken_ms = pipeline->session->active_ms;
    if (UNLIKELY(added->kind == KIND_MERGE || added->stage == STAGE_LOST)) return;
    if (added->lane == NULL) {
        const struct node_id *owner = cluster_slot_owner(cluster_of(pipeline), added->slot);
        if (UNLIKELY(owner == NULL || added->stage == STAGE_KEPT)) {
            pipeline_keep(pipeline, added, request.data, 0);
            return;
        }
        added->lane = lane_to(pipeline, owner, false);
    }
    added->stage = STAGE_SENT;
    lane_send(added->lane, request);
}

/* -- replies -- */

void pipeline_answered(struct pipeline *pipeline) {
    struct session *session = pipeline->session;
    if (UNLIKELY(pipeline->gathered.cap > 0)) buffer_deinit(&pipeline->gathered);
    pipeline->parts = PARTS_FINE;
    session->commands_run++;
    if (UNLIKELY(session->is_answering)) session_answered(session);
    pipeline_remove_first(pipeline);
}

void pipeline_close(struct pipeline *pipeline, const char *reason) {
    struct session *session = pipeline->session;
    log_verbose("Client id=%llu addr=%s closed: %s", (unsigned long long)session->id, session->peer,
                reason);
    drop_all(pipeline);
    session_host_close(pipeline_modules(pipeline)->host, session, false);
}

bool pipeline_close_if_uncertain(struct pipeline *pipeline) {
    if (pipeline->worker->forward->options->uncertain == FORWARD_UNCERTAIN_ERROR) return false;
    pipeline_close(pipeline, "a node was lost under its commands");
    return true;
}

bool pipeline_may_relay(struct pipeline *pipeline) {
    const struct buffer *out = pipeline->session->out;
    if ((out->cap > 0 && out->len < HELD_MAX) || network_takes_replies(pipeline->session))
        return true;
    pipeline->has_progress = true;
    pipeline_set_waiting(pipeline);
    return false;
}

/* -- parts -- */

struct merge *pipeline_merge_create(struct pipeline *pipeline, const struct forwarded *command,
                                    uint32_t count) {
    struct merge *merge =
        ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*merge) + count * sizeof(merge->parts[0]));
    merge->kind = command->round == ROUND_PROBE ? MERGE_FIRST : command->policy->merge;
    merge->is_write = !command->is_repeatable;
    merge->random = (uint32_t)rng_next(&pipeline->worker->rng);
    merge->key_count = count;
    return merge;
}

struct forwarded forwarded_merge_of(const struct forwarded *part) {
    return (struct forwarded){.policy = part->policy,
                              .merge = part->merge,
                              .kind = KIND_MERGE,
                              .round = part->round,
                              .is_muted = part->is_muted};
}

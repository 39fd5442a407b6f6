/* A round at the entry: sends the assignments that core/coverage.h makes, gathers the parts, and
 * decides how long to try. */
#include <stdio.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/dispatch/execution/scripted.h"
#include "server/fanout/engine.h"
#include "server/waiting/session_host.h"

enum {
    PAUSE_MAX_MS = 50,
    /* A slot that changes hands may seem to have no owner for a moment. */
    OWNERLESS_MAX_MS = 2000,
    /* So many tasks that a move has voided start the wait for a slot anew. */
    DISTURBANCES_MAX = 100,
};

struct round {
    struct round_owner *owner;
    const struct fanout_service *service;
    struct buffer payload;
    struct attempt *attempts;
    struct fanout_part *parts;
    struct buffer *part_buffers; /* The memory of each part. */
    uint32_t part_count;
    struct buffer error; /* With a NUL at its end; empty: none. */

    uint64_t resume_ms; /* Nothing is sent before this time. */
    uint64_t patience_ms;
    uint64_t progress_ms; /* When the wait for an answer began. */

    bool is_for_nodes;
    uint32_t asked_count; /* Of those nodes. */

    bool fails_in_outage;
    struct slot_set slots;
    struct coverage coverage;
    struct buffer skipped;
    struct buffer
        obstacle; /* Why the node that was last asked for a slot did not answer; or empty. */
    unsigned obstacle_slot;
    uint64_t pause_ms;
    uint64_t ownerless_ms; /* Since when a slot has had no owner; 0: all have one. */
    uint32_t disturbance_count;
    bool has_unconfirmed_part; /* This node's own part waits for its replicas. */
    uint64_t role_changes;     /* When that part was made. */
};

static struct fanout_worker *worker_of(const struct round *round) {
    return round->owner->job->worker;
}

static PRINTF_LIKE(2, 3) void fail(struct round *round, const char *format, ...) {
    if (round->error.len > 0) return;
    va_list args;
    va_start(args, format);
    buffer_append_format_list(&round->error, format, args);
    va_end(args);
    buffer_append_u8(&round->error, '\0');
}

static void blame_silence(const struct attempt *attempt, struct buffer *out) {
    if (attempt->remote != NULL)
        worker_of(attempt->round)->fanout->host->blame_silence(attempt, out);
}

static bool blame_outage(const struct round *round, struct buffer *out) {
    const struct fanout *fanout = worker_of(round)->fanout;
    if (round->pause_ms == 0) return false; // No node has declined.
    unsigned slot = round_unserved_slot(round);
    if (slot == SLOT_COUNT) slot = slot_set_next(&round->coverage.incomplete, 0);
    return slot < SLOT_COUNT && fanout->host->blame_outage(fanout, (uint16_t)slot, out);
}

static void fail_if_shard_is_lost(struct round *round) {
    struct buffer cause = {0};
    if (blame_outage(round, &cause))
        fail(round, FANOUT_CLUSTER_IS_DOWN ". %.*s", (int)cause.len, (const char *)cause.data);
    buffer_deinit(&cause);
}

void round_time_out(struct round *round, const char *error) {
    struct buffer *obstacle = &round->obstacle;
    for (struct attempt *at = round->attempts; at != NULL && obstacle->len == 0; at = at->next)
        blame_silence(at, obstacle);
    if (obstacle->len == 0) blame_outage(round, obstacle);
    if (obstacle->len == 0) return fail(round, "%s", error);
    fail(round, "%s. %.*s", error, (int)obstacle->len, (const char *)obstacle->data);
}

/* -- parts -- */

static uint32_t add_part(struct round *round, const struct node_id *node) {
    uint32_t index = round->part_count++;
    round->parts = mem_realloc(round->parts, round->part_count * sizeof(*round->parts));
    round->part_buffers =
        mem_realloc(round->part_buffers, round->part_count * sizeof(*round->part_buffers));
    round->parts[index] = (struct fanout_part){.node = *node};
    round->part_buffers[index] = (struct buffer){0};
    return index;
}

static void fill_part(struct round *round, uint32_t index, enum task_status status,
                      struct buffer *part) {
    static const enum fanout_outcome outcomes[] = {
        [TASK_ANSWERED] = FANOUT_ANSWERED,       [TASK_FAILED] = FANOUT_FAILED,
        [TASK_DECLINED] = FANOUT_UNREACHABLE,    [TASK_DISTURBED] = FANOUT_UNREACHABLE,
        [TASK_UNSUPPORTED] = FANOUT_UNSUPPORTED,
    };
    round->parts[index].outcome = outcomes[status];
    round->parts[index].bytes = buffer_view(part);
    round->part_buffers[index] = *part;
    *part = (struct buffer){0};
}

/* -- answers -- */

static void pause_before_retry(struct round *round) {
    worker_of(round)->retries++;
    round->pause_ms = min_u64(2 * round->pause_ms + 1, PAUSE_MAX_MS);
    round->resume_ms = clock_monotonic_ms() + round->pause_ms;
}

static void take_claim(struct round *round, const struct assignment *assignment,
                       const struct task_answer *answer, struct buffer *part) {
    struct coverage *coverage = &round->coverage;
    if (!coverage_accept(coverage, assignment, &answer->claim, clock_monotonic_us())) return;
    fill_part(round, add_part(round, &assignment->node), TASK_ANSWERED, part);
    buffer_append_bytes(&round->skipped, answer->listed);
    // A referral alone is no progress, since its target may be down for good.
    if (!slot_set_contains(&coverage->incomplete, &answer->claim.counted))
        round->progress_ms = clock_monotonic_ms();
}

static void take_answer_for_slots(struct round *round, const struct assignment *assignment,
                                  const struct task_answer *answer, struct buffer *part) {
    if (answer->status == TASK_FAILED || answer->status == TASK_UNSUPPORTED)
        return fail(round, "%.*s", BYTES_PRINTED(buffer_view(part)));
    if (answer->status == TASK_ANSWERED) {
        take_claim(round, assignment, answer, part);
    } else {
        coverage_abandon(&round->coverage, assignment);
    }
    if (answer->status == TASK_DISTURBED && ++round->disturbance_count <= DISTURBANCES_MAX)
        round->progress_ms = clock_monotonic_ms();
    if (slot_set_overlaps(&round->coverage.unassigned, &assignment->slots))
        pause_before_retry(round);
}

static void attempt_free(struct round *round, struct attempt *attempt) {
    struct attempt **link = &round->attempts;
    while (*link != attempt)
        link = &(*link)->next;
    *link = attempt->next;
    if (attempt->task != NULL) task_cancel(attempt->task);
    if (attempt->remote != NULL) worker_of(round)->fanout->host->withdraw(attempt);
    ledger_free(LEDGER_CLIENTS, attempt);
}

/* A node that declines by itself gives no reason. */
static void note_obstacle(struct round *round, const struct slot_set *slots, struct bytes reason) {
    if (reason.len == 0 && !slot_set_has(slots, round->obstacle_slot)) return;
    buffer_clear(&round->obstacle);
    buffer_append_bytes(&round->obstacle, reason);
    round->obstacle_slot = slot_set_next(slots, 0);
}

void attempt_end(struct attempt *attempt, const struct task_answer *answer, struct buffer *part) {
    struct round *round = attempt->round;
    if (!round->is_for_nodes)
        note_obstacle(round, &attempt->assignment.slots,
                      answer->status == TASK_DECLINED ? buffer_view(part) : BYTES_LITERAL(""));
    if (answer->status == TASK_UNSUPPORTED && part->len == 0)
        buffer_append_format(part,
                             "ERR Node %.40s can't take part in this command: it is another server "
                             "or an older version",
                             attempt->assignment.node.text);
    else if (answer->status != TASK_ANSWERED && part->len == 0)
        buffer_append_format(part, "Node %.40s is not ready", attempt->assignment.node.text);
    if (round->is_for_nodes) {
        fill_part(round, attempt->part_index, answer->status, part);
    } else {
        take_answer_for_slots(round, &attempt->assignment, answer, part);
    }
    buffer_deinit(part);
    attempt_free(round, attempt);
    job_set_due(round->owner->job);
}

void attempt_fail(struct attempt *attempt, enum task_status status, const char *error) {
    struct buffer text = {0};
    if (error != NULL) buffer_append_text(&text, error);
    attempt_end(attempt, &(struct task_answer){.status = status}, &text);
}

/* -- asking -- */

static bool deliver_here(struct task *task) {
    struct round *round = task->attempt->round;
    const struct fanout *fanout = worker_of(round)->fanout;
    struct session *client = session_host_find(fanout->modules->host, round->owner->session_id);
    if (client != NULL) task_pass_needs(task, client);
    if (!round->has_unconfirmed_part) round->role_changes = fanout->role_changes;
    round->has_unconfirmed_part |= !ack_need_is_none(&task->session.needs);
    round->owner->ticks += task->ticks;
    const struct task_answer answer = task_answer_view(task);
    attempt_end(task->attempt, &answer, &task->public.part);
    return false;
}

static void ask_here(struct attempt *attempt, struct buffer *message) {
    struct command_context *outer = attempt->round->owner->outer;
    struct task *task = attempt->task = task_create_take(worker_of(attempt->round), message);
    if (task == NULL)
        return attempt_fail(attempt, TASK_FAILED, "ERR The command has too many arguments");
    task->attempt = attempt;
    task->deliver = deliver_here;
    task->session.usage.share = attempt->round->owner->share;
    string_list_append(&task->readable,
                       BYTES_LITERAL("*")); // The request has this node's patterns.
    if (outer != NULL) {
        task_run_within(task, outer);
    } else {
        job_start(&task->job);
    }
}

static void encode_request(const struct round *round, const struct assignment *assignment,
                           struct buffer *out) {
    struct task_request request = round->owner->request;
    request.assignment = *assignment;
    request.service = bytes_of_text(round->service->name);
    request.payload = buffer_view(&round->payload);
    request.skipped = buffer_view(&round->skipped);
    if (round->owner->deadline_ms != FANOUT_NEVER)
        request.timeout_ms = sub_or_zero(round->owner->deadline_ms, clock_monotonic_ms()) + 1;
    if (round->service->is_write) {
        const struct fanout *fanout = worker_of(round)->fanout;
        request.entry = fanout->host->own_node(fanout);
        request.token = bytes_of(fanout->token, sizeof(fanout->token));
    }
    task_request_encode(&request, out);
}

static void ask(struct round *round, const struct assignment *assignment, uint32_t part_index) {
    struct fanout_worker *worker = worker_of(round);
    bool is_here = node_id_equal(&assignment->node, &worker->fanout->host->view(worker)->me);
    if (!is_here && round->owner->outer != NULL) return fail(round, QUERY_NEEDS_OTHER_NODES);
    struct attempt *attempt = ledger_alloc(LEDGER_CLIENTS, sizeof(*attempt));
    *attempt = (struct attempt){.next = round->attempts,
                                .round = round,
                                .assignment = *assignment,
                                .part_index = part_index};
    round->attempts = attempt;
    struct buffer message = {.account = LEDGER_CLIENTS};
    encode_request(round, assignment, &message);
    if (is_here) {
        ask_here(attempt, &message);
    } else {
        worker->fanout->host->send(worker, attempt, buffer_view(&message));
    }
    buffer_deinit(&message);
}

/* The next two return when the round must be advanced again, even if no answer comes. */

static uint64_t ask_nodes(struct round *round, uint64_t now_ms) {
    for (; round->asked_count < round->part_count; round->asked_count++)
        ask(round, &(struct assignment){.node = round->parts[round->asked_count].node},
            round->asked_count);
    uint64_t end_ms = round->progress_ms + round->patience_ms;
    while (now_ms >= end_ms && round->attempts != NULL) {
        struct buffer reason = {0};
        blame_silence(round->attempts, &reason);
        attempt_end(round->attempts, &(struct task_answer){.status = TASK_DECLINED}, &reason);
    }
    return end_ms;
}

static uint64_t ask_owners(struct round *round, uint64_t now_ms) {
    struct fanout_worker *worker = worker_of(round);
    const struct coverage_view *view = worker->fanout->host->view(worker);
    const struct slot_set *unassigned = &round->coverage.unassigned;
    if (round->fails_in_outage) fail_if_shard_is_lost(round);
    if (round->pause_ms > 0 && now_ms >= round->progress_ms + round->patience_ms &&
        !slot_set_is_empty(unassigned)) {
        worker->timeouts++;
        char error[100];
        snprintf(error, sizeof(error),
                 "CLUSTERDOWN No node has served slot %u within cluster-forwarding-timeout",
                 slot_set_next(unassigned, 0));
        round_time_out(round, error);
    }
    struct assignment assignment;
    while (round->error.len == 0 &&
           coverage_assign(&round->coverage, view, clock_monotonic_us(), &assignment)) {
        ask(round, &assignment, 0);
        if (round->resume_ms > now_ms) return round->resume_ms; // It has failed at once.
    }
    if (slot_set_is_empty(unassigned)) {
        round->ownerless_ms = 0;
        return FANOUT_NEVER;
    }
    if (round->ownerless_ms == 0) round->ownerless_ms = now_ms;
    if (view->owners.count == 0 || now_ms >= round->ownerless_ms + OWNERLESS_MAX_MS)
        fail(round, "CLUSTERDOWN Hash slot not served");
    pause_before_retry(round);
    return round->resume_ms;
}

/* -- life -- */

static void drop_results(struct round *round) {
    while (round->attempts != NULL)
        attempt_free(round, round->attempts);
    while (round->part_count > 0)
        buffer_deinit(&round->part_buffers[--round->part_count]);
    buffer_clear(&round->skipped);
    coverage_deinit(&round->coverage);
}

/* A primary that was deposed can't confirm its part any more, which may show writes that are lost. */
static void restart_if_deposed(struct round *round) {
    if (round->is_for_nodes || !round->has_unconfirmed_part ||
        round->role_changes == worker_of(round)->fanout->role_changes)
        return;
    drop_results(round);
    coverage_init(&round->coverage, &round->slots);
    round->has_unconfirmed_part = false;
}

static bool is_complete(const struct round *round) {
    if (!round->is_for_nodes) return slot_set_is_empty(&round->coverage.incomplete);
    return round->asked_count == round->part_count && round->attempts == NULL;
}

enum round_state round_advance(struct round *round) {
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t due_ms = round->resume_ms;
    restart_if_deposed(round);
    if (now_ms >= round->resume_ms && !is_complete(round))
        due_ms = round->is_for_nodes ? ask_nodes(round, now_ms) : ask_owners(round, now_ms);
    if (round->error.len == 0 && is_complete(round)) return ROUND_COMPLETE;
    if (round->owner->outer != NULL)
        fail(round, "TRYAGAIN This node can't answer for all slots now, and a transaction or "
                    "script can't wait");
    round->owner->job->due_ms = min_u64(round->owner->job->due_ms, due_ms);
    return round->error.len > 0 ? ROUND_FAILED : ROUND_WAITING;
}

static void slots_of_database(const struct databases *databases, uint32_t db,
                              struct slot_set *out) {
    bool is_unsharded =
        databases_is_cluster(databases) && unsharded_has(databases_unsharded(databases), db);
    memset(out, is_unsharded ? 0 : 0xff, sizeof(*out));
    if (is_unsharded) slot_set_add(out, slot_of_database(db));
}

struct round *round_create(struct round_owner *owner, const struct fanout_round *spec) {
    struct fanout *fanout = owner->job->worker->fanout;
    struct round *round = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*round));
    round->owner = owner;
    round->service = spec->service;
    ledger_charge_buffer(LEDGER_CLIENTS, &round->payload);
    ledger_charge_buffer(LEDGER_CLIENTS, &round->skipped);
    buffer_append_bytes(&round->payload, spec->request);
    round->resume_ms = round->progress_ms = clock_monotonic_ms() + spec->delay_ms;
    round->patience_ms =
        spec->patience_ms != 0 ? spec->patience_ms : fanout->host->patience_ms(fanout);
    round->fails_in_outage = spec->fails_in_outage;
    round->is_for_nodes = spec->node_count > 0;
    for (uint32_t i = 0; i < spec->node_count; i++)
        add_part(round, &spec->nodes[i]);
    if (spec->slots != NULL) {
        round->slots = *spec->slots;
    } else {
        slots_of_database(fanout->modules->databases, owner->request.db, &round->slots);
    }
    coverage_init(&round->coverage, &round->slots);
    if (!round->is_for_nodes && !fanout->has_had_query) fanout->has_had_query = true;
    worker_of(round)->rounds++;
    return round;
}

void round_destroy(struct round *round) {
    if (round == NULL) return;
    drop_results(round);
    mem_free(round->parts);
    mem_free(round->part_buffers);
    buffer_deinit(&round->payload);
    buffer_deinit(&round->skipped);
    buffer_deinit(&round->obstacle);
    buffer_deinit(&round->error);
    ledger_free(LEDGER_CLIENTS, round);
}

const struct fanout_part *round_parts(const struct round *round, uint32_t *out_count) {
    *out_count = round->part_count;
    return round->parts;
}

const char *round_error(const struct round *round) {
    return (const char *)round->error.data;
}

unsigned round_unserved_slot(const struct round *round) {
    return round->pause_ms > 0 ? slot_set_next(&round->coverage.unassigned, 0) : SLOT_COUNT;
}

bool fanout_is_local(const struct command_context *context) {
    if (!databases_is_cluster(context->databases)) return true;
    struct fanout_worker *worker = fanout_worker_of(context);
    const struct coverage_view *view = worker->fanout->host->view(worker);
    const struct slot_set *own = slot_groups_find(&view->owners, &view->me);
    struct slot_set slots;
    slots_of_database(context->databases, context->session->db, &slots);
    for (uint32_t i = 0; i < view->targets.count; i++) {
        if (slot_set_overlaps(&view->targets.items[i].slots, &slots)) return false;
    }
    return own != NULL && slot_set_contains(own, &slots);
}

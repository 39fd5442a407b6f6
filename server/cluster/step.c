/* One step of the bus: gives it the facts, and queues its effects. */
#include <stdio.h>
#include <string.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/thread.h"
#include "server/cluster/node.h"
#include "server/dispatch/readiness.h"
#include "server/pubsub/pubsub.h"
#include "server/replication/replication.h"
#include "server/sharing/sharing.h"

enum { TRANSACTION_MAX_S = 1, OUTGOING_MAX = 10000 };

/* Writes a line of the bus, with each other node's address behind its id unless the line has it already. */
static void log_with_addresses(const struct cluster *cluster, const struct bus_effect *effect) {
    struct buffer line = {0};
    for (const char *rest = effect->text; *rest != '\0';) {
        size_t len = strspn(rest, "0123456789abcdef");
        const struct bytes word = bytes_of(rest, len > 0 ? len : 1);
        struct bus_node_view node;
        buffer_append_bytes(&line, word);
        rest += word.len;
        if (bus_node_find(cluster->bus, word, &node) && (node.flags & BUS_NODE_MYSELF) == 0 &&
            node.ip[0] != '\0' && strstr(effect->text, node.ip) == NULL)
            buffer_append_format(&line, " (%s:%u)", node.ip,
                                 cluster->made_of.network->tls.encrypts_cluster ? node.tls_port
                                                                                : node.tcp_port);
    }
    log_write(effect->level, "%.*s", (int)line.len, (const char *)line.data);
    buffer_deinit(&line);
}

/* -- effects of a step; the lock is held -- */

static void queue_outgoing(struct cluster *cluster, const struct bus_effect *effect) {
    if (effect->type == BUS_EFFECT_SEND && effect->packet->is_message &&
        !cluster->drivers->admit_message(cluster, effect->link, effect->packet->len))
        return;
    struct outgoing *outgoing = mem_alloc_zero(sizeof(*outgoing));
    outgoing->type = effect->type;
    outgoing->link = effect->link;
    outgoing->promise = cluster->last_promise;
    if (effect->type == BUS_EFFECT_SEND) outgoing->packet = bus_packet_ref(effect->packet);
    if (effect->type == BUS_EFFECT_CONNECT) {
        snprintf(outgoing->ip, sizeof(outgoing->ip), "%s", effect->ip);
        outgoing->port = effect->port;
    }
    if (cluster->outgoing_last == NULL) {
        cluster->outgoing_first = outgoing;
    } else {
        cluster->outgoing_last->next = outgoing;
    }
    cluster->outgoing_last = outgoing;
    cluster->outgoing_count++;
}

void answer_init(struct bus_answer *answer, enum bus_result result,
                 const struct bus_result_args *args) {
    *answer = (struct bus_answer){.result = result, .epoch = args->epoch};
    bus_result_write(result, args, &answer->text);
    buffer_append_u8(&answer->text, '\0');
}

static void answers_note(struct cluster *cluster, const struct bus_effect *effect) {
    struct awaited_answer *awaited = cluster->awaited_answers;
    for (; awaited != NULL; awaited = awaited->next) {
        if (awaited->ticket != effect->ticket) continue;
        answer_init(&awaited->answer, effect->answer, &effect->answer_args);
        awaited->has_come = true;
        if (awaited->fn == NULL) pthread_cond_signal(&cluster->answer_came);
    }
}

static void queue_pending(struct cluster *cluster, const struct bus_effect *effect) {
    struct pending_effect *pending = mem_alloc_zero(sizeof(*pending));
    pending->type = effect->type;
    switch (effect->type) {
    case BUS_EFFECT_BECOME_REPLICA:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->primary_ip);
        pending->port = effect->primary_port;
        pending->full_resync = effect->full_resync;
        pending->follow_number = effect->follow_number;
        cluster->pending_promise = cluster->last_promise;
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
        pending->is_chosen = effect->is_chosen;
        cluster->pending_promise = cluster->last_promise;
        break;
    case BUS_EFFECT_FLUSH_DATASET:
        // From before this step, in which a reset has forgotten the primary.
        pending->has_other_copy = cluster->copy.has_other_copy;
        cluster->pending_promise = cluster->last_promise;
        break;
    case BUS_EFFECT_DELETE_KEYS:
        cluster->pending_promise = cluster->last_promise;
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->effects.deleted_keys, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_ANSWER:
        if (cluster->step_promise != 0) cluster->pending_promise = cluster->step_promise;
        answers_note(cluster, effect);
        break;
    case BUS_EFFECT_PAUSE_WRITES:
        pending->until_mono_ms = effect->until_mono_ms;
        break;
    case BUS_EFFECT_DROP_CHANNELS:
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->effects.dropped_channels, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_MET:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->ip);
        pending->port = effect->port;
        pending->result = effect->result;
        break;
    default:
        break;
    }
    if (cluster->pending_last == NULL) {
        cluster->pending_first = pending;
    } else {
        cluster->pending_last->next = pending;
    }
    cluster->pending_last = pending;
}

static void note_changed_slots(struct cluster *cluster) {
    struct slot_set changed;
    memcpy(&changed, cluster->effects.routes, sizeof(changed));
    slot_set_add_all(&cluster->changed_slots, &changed);
    cluster->has_changed_slots = true;
}

static void take_effect(struct cluster *cluster, const struct bus_effect *effect) {
    switch (effect->type) {
    case BUS_EFFECT_PERSIST:
        atomic_store(&cluster->view_expiry_ms, 0);
        promises_note_step(cluster, effect->must_fsync);
        break;
    case BUS_EFFECT_SEND:
    case BUS_EFFECT_CONNECT:
    case BUS_EFFECT_CLOSE:
        queue_outgoing(cluster, effect);
        break;
    case BUS_EFFECT_WRITE_LOG:
        async_file_write(cluster->log_file, effect->log_bytes, effect->replaces_log,
                         cluster->last_promise);
        break;
    case BUS_EFFECT_ASK_ACKS:
        break;
    case BUS_EFFECT_LOOK_UP:
        cluster->drivers->look_up(cluster, effect);
        break;
    case BUS_EFFECT_NOTE:
        sharing_take_note(cluster->sharing, effect);
        break;
    case BUS_EFFECT_ROUTES:
        note_changed_slots(cluster);
        break;
    case BUS_EFFECT_NODE_CHANGED:
        cluster->has_changed_nodes = true;
        break;
    case BUS_EFFECT_LOG:
        log_with_addresses(cluster, effect);
        break;
    case BUS_EFFECT_DELIVER:
        pubsub_publish(cluster->made_of.modules->pubsub, effect->channel, effect->message,
                       effect->is_shard);
        break;
    default:
        queue_pending(cluster, effect);
        break;
    }
}

void cluster_take_effects(struct cluster *cluster) {
    for (size_t i = 0; i < cluster->effects.count; i++)
        take_effect(cluster, &cluster->effects.list[i]);
}

struct bus_facts cluster_tell_facts(struct cluster *cluster) {
    struct replication_facts from;
    // First, so that the link is of this change of primary or of a later one.
    uint64_t follow_number = atomic_load(&cluster->follow_number);
    replication_facts_read(cluster->made_of.modules->replication, &from);
    struct bus_facts facts = {
        .repl_offset = from.offset,
        .history = {from.history.id, from.history.offset, from.parent.id, from.parent.offset},
        .idle_bytes = from.idle_bytes,
        .replicates = from.replicates,
        .follow_number = follow_number,
        .primary_link = from.primary_link_up  ? BUS_PRIMARY_LINKED
                        : from.primary_was_up ? BUS_PRIMARY_LOST
                                              : BUS_PRIMARY_NEVER_LINKED,
        .stream_number = from.stream_number,
        .has_received_stream = from.primary_heard_mono_ms != 0,
        .stream_received_mono_ms = from.primary_heard_mono_ms,
        .data_are_incomplete = from.data_are_incomplete,
        .awaits_proof_mono_ms = from.awaits_proof_mono_ms,
        .stopping_mono_ms = cluster->stopping_ms,
        .lacks_indexes = cluster->lacks_indexes,
        .shares_state = sharing_needs_log(cluster->sharing),
    };
    cluster->drivers->fill_facts(cluster->confirmation, &facts);
    bus_set_facts(cluster->bus, &facts);
    return facts;
}

/* Such a node serves no key and can have no replica. Tools give it the cluster's functions before
 * they let it join. */
static bool is_unjoined(const struct bus *bus) {
    struct bus_node_view me;
    if (bus_node_count(bus) > 1) return false;
    bus_node_view_at(bus, 0, &me);
    return me.slot_count == 0;
}

enum bus_result cluster_step(struct cluster *cluster, const struct bus_input *input) {
    if (input->type == BUS_INPUT_TICK)
        cluster->lacks_indexes =
            readiness_has(modules_readiness(cluster->made_of.modules), UNREADY_FOR_QUERIES);
    replication_begin_decision(cluster->made_of.modules->replication);
    const struct bus_facts facts = cluster_tell_facts(cluster);
    cluster->step_promise = 0;
    cluster->effects.wants_debug = log_is_enabled(LOG_LEVEL_VERBOSE);
    enum bus_result result =
        bus_step(cluster->bus, input, cluster_now(), &cluster->rng, &cluster->effects);
    replication_end_decision(cluster->made_of.modules->replication,
                             bus_epochs_view(cluster->bus).is_primary);
    cluster->drivers->publish(cluster->confirmation);
    if (bus_is_taking_over(cluster->bus)) atomic_store(&cluster->is_taking_over, true);
    if (input->type != BUS_INPUT_PUBLISH)
        cluster->as_replica = cluster_judge_replica(cluster, &facts);
    if (input->type == BUS_INPUT_TICK)
        rollout_guard_update(&cluster->rollout_guard, cluster->bus, &facts,
                             cluster_is_serving(cluster));
    cluster_take_effects(cluster);
    cluster->copy = bus_copy_view(cluster->bus);
    replication_note_copy(cluster->made_of.modules->replication, cluster->copy.has_left_shard,
                          cluster->copy.has_other_copy);
    replication_note_contained(cluster->made_of.modules->replication, cluster->copy.is_contained);
    replication_require_node_ids(cluster->made_of.modules->replication,
                                 !bus_has_foreign_replica(cluster->bus));
    sharing_note_step(cluster->sharing);
    replication_prove_primary(cluster->made_of.modules->replication,
                              bus_primary_proven_mono_ms(cluster->bus),
                              bus_primary_is_gone(cluster->bus));
    // A refusal begins at once. It ends when the new role is applied.
    if (bus_awaits_successor(cluster->bus)) cluster_set_awaits_successor(cluster, true);
    replication_waive_acks(cluster->made_of.modules->replication, is_unjoined(cluster->bus));
    return result;
}

void cluster_lock_for_bus(struct cluster *cluster) {
    cluster_lock(cluster);
    if (UNLIKELY(cluster->outgoing_count > OUTGOING_MAX)) { // The disk hangs, or nearly so.
        cluster_unlock(cluster);
        promises_wait(cluster);
        cluster_lock(cluster);
    }
    if (LIKELY(!cluster->is_in_transaction)) return;
    // A limit, because heartbeats must be sent meanwhile.
    uint64_t end_us = clock_monotonic_us() + (uint64_t)TRANSACTION_MAX_S * 1000000;
    while (cluster->is_in_transaction &&
           thread_wait_until(&cluster->transaction_over, &cluster->lock, end_us))
        continue;
}

/* One step of the bus: updates its facts about the server, runs it, and queues its effects. */
#include <stdio.h>
#include <string.h>

#include "server/aof/aof.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/thread.h"
#include "server/cluster/node.h"
#include "server/cluster/routing/losses.h"
#include "server/dispatch/readiness.h"
#include "server/pubsub/pubsub.h"
#include "server/replication/replication.h"
#include "server/sharing/sharing.h"

enum { TRANSACTION_MAX_S = 1, OUTGOING_MAX = 10000 };

/* Logs a line of the bus. Adds each other node's address after its id, unless the line has that
 * address. */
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
    outbox_add(&cluster->outbox, effect);
}

void answer_init(struct bus_answer *answer, enum bus_result result,
                 const struct bus_result_args *args) {
    *answer = (struct bus_answer){.result = result, .epoch = args->epoch};
    bus_result_write(result, args, &answer->text);
    buffer_append_u8(&answer->text, '\0');
}

static void answers_note(struct cluster *cluster, const struct bus_effect *effect) {
    struct awaited_answer *awaited = cluster->commands.answers;
    for (; awaited != NULL; awaited = awaited->next) {
        if (awaited->ticket != effect->ticket) continue;
        answer_init(&awaited->answer, effect->answer, &effect->answer_args);
        awaited->is_complete = true;
        if (awaited->fn == NULL) pthread_cond_signal(&cluster->commands.answer_ready);
    }
}

static void queue_pending(struct cluster *cluster, const struct bus_effect *effect) {
    struct pending_effect *pending = mem_alloc_zero(sizeof(*pending));
    pending->type = effect->type;
    switch (effect->type) {
    case BUS_EFFECT_BECOME_REPLICA:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->primary_ip);
        pending->port = effect->primary_port;
        pending->uses_tls = effect->primary_uses_tls;
        pending->full_resync = effect->full_resync;
        pending->follow_number = effect->follow_number;
        cluster->pending.conf_version = cluster->persist.last_version;
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
        pending->is_chosen = effect->is_chosen;
        cluster->pending.conf_version = cluster->persist.last_version;
        break;
    case BUS_EFFECT_FLUSH_DATASET:
        // This is the state before the step, since a reset forgets the primary.
        pending->has_other_copy = cluster->step.copy.has_other_copy;
        cluster->pending.conf_version = cluster->persist.last_version;
        break;
    case BUS_EFFECT_DELETE_KEYS:
        cluster->pending.conf_version = cluster->persist.last_version;
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->step.effects.deleted_keys, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_ANSWER:
        if (cluster->persist.step_version != 0)
            cluster->pending.conf_version = cluster->persist.step_version;
        answers_note(cluster, effect);
        break;
    case BUS_EFFECT_PAUSE_WRITES:
        pending->until_mono_ms = effect->until_mono_ms;
        break;
    case BUS_EFFECT_DROP_CHANNELS:
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->step.effects.dropped_channels, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_MET:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->ip);
        pending->port = effect->port;
        pending->result = effect->result;
        break;
    default:
        break;
    }
    if (cluster->pending.last == NULL) {
        cluster->pending.first = pending;
    } else {
        cluster->pending.last->next = pending;
    }
    cluster->pending.last = pending;
}

static void note_changed_slots(struct cluster *cluster) {
    struct slot_set changed;
    memcpy(&changed, cluster->step.effects.routes, sizeof(changed));
    slot_set_add_all(&cluster->pending.changed_slots, &changed);
    cluster->pending.has_changed_slots = true;
}

static void take_effect(struct cluster *cluster, const struct bus_effect *effect) {
    switch (effect->type) {
    case BUS_EFFECT_PERSIST:
        atomic_store(&cluster->view.expiry_ms, 0);
        persist_step(cluster, effect);
        break;
    case BUS_EFFECT_SEND:
    case BUS_EFFECT_CONNECT:
    case BUS_EFFECT_CLOSE:
        queue_outgoing(cluster, effect);
        break;
    case BUS_EFFECT_WRITE_LOG:
        async_file_write(cluster->log_file, effect->log_bytes, effect->replaces_log,
                         cluster->persist.barrier_version);
        break;
    case BUS_EFFECT_ASK_ACKS: // cluster_confirmation_publish has handled it.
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
        cluster->pending.has_changed_nodes = true;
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
    ASSERT_CLUSTER_LOCKED(cluster);
    for (size_t i = 0; i < cluster->step.effects.count; i++)
        take_effect(cluster, &cluster->step.effects.list[i]);
}

struct bus_facts cluster_update_facts(struct cluster *cluster) {
    ASSERT_CLUSTER_LOCKED(cluster);
    struct replication *replication = cluster->made_of.modules->replication;
    struct replication_facts from;
    // Read this first, so that the link's facts belong to this change of primary or to a later one.
    uint64_t follow_number = atomic_load(&cluster->shared.follow_number);
    replication_facts_read(replication, &from);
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
        .stream_progress = cluster->step.stream_progress,
        .has_received_stream = from.primary_heard_mono_ms != 0,
        .stream_received_mono_ms = from.primary_heard_mono_ms,
        .data_are_incomplete = from.data_are_incomplete,
        .awaits_proof_mono_ms = from.awaits_proof_mono_ms,
        .stopping_mono_ms = cluster->step.stopping_ms,
        .lacks_indexes = cluster->step.lacks_indexes,
        .refuses_writes = aof_disk_refuses_writes(cluster->made_of.modules->aof),
        .is_syncing = !nodes_file_has(cluster->nodes_file, cluster->persist.last_version),
        .shares_state = sharing_needs_log(cluster->sharing),
    };
    cluster->drivers->fill_facts(cluster->confirmation, &facts);
    bus_set_facts(cluster->bus, &facts);
    return facts;
}

/* A node without peers and slots serves no key and has no replica. Tools load the cluster's
 * functions into it before it joins. */
static bool is_unjoined(const struct bus *bus) {
    struct bus_node_view me;
    if (bus_node_count(bus) > 1) return false;
    bus_node_view_at(bus, 0, &me);
    return me.slot_count == 0;
}

enum bus_result cluster_step(struct cluster *cluster, const struct bus_input *input) {
    struct replication *replication = cluster->made_of.modules->replication;
    if (input->type == BUS_INPUT_TICK) {
        cluster->step.lacks_indexes =
            readiness_has(modules_readiness(cluster->made_of.modules), UNREADY_FOR_QUERIES);
        cluster->step.stream_progress = replication_stream_progress(replication);
    }
    replication_begin_decision(replication);
    const struct bus_facts facts = cluster_update_facts(cluster);
    cluster->persist.step_version = 0;
    cluster->step.effects.wants_debug = log_is_enabled(LOG_LEVEL_VERBOSE);
    enum bus_result result =
        bus_step(cluster->bus, input, cluster_now(), &cluster->step.rng, &cluster->step.effects);
    replication_end_decision(replication, bus_epochs_view(cluster->bus).is_primary);
    losses_note_step(cluster, input);
    cluster->drivers->publish(cluster->confirmation);
    if (bus_is_changing_primary(cluster->bus) || cluster_awaits_promotion(cluster))
        atomic_store(&cluster->shared.is_changing_primary, true);
    if (input->type != BUS_INPUT_PUBLISH)
        cluster->step.replica_readiness = cluster_judge_replica(cluster, &facts);
    if (input->type == BUS_INPUT_TICK)
        rollout_guard_update(&cluster->step.rollout_guard, cluster->bus, &facts,
                             cluster_is_serving(cluster));
    cluster_take_effects(cluster);
    cluster->step.copy = bus_copy_view(cluster->bus);
    replication_note_copy(replication, cluster->step.copy.has_left_shard,
                          cluster->step.copy.has_other_copy);
    replication_note_contained(replication, cluster->step.copy.is_contained);
    replication_require_node_ids(replication, !bus_has_foreign_replica(cluster->bus));
    sharing_note_step(cluster->sharing);
    replication_prove_primary(replication, bus_primary_proven_mono_ms(cluster->bus),
                              bus_primary_is_gone(cluster->bus) &&
                                  !cluster_apply_awaits_stream(cluster));
    // The refusal of commands begins at once, and ends only when the new role has been applied.
    if (bus_awaits_successor(cluster->bus)) cluster_set_awaits_successor(cluster, true);
    replication_waive_acks(replication, is_unjoined(cluster->bus));
    return result;
}

void cluster_lock_for_bus(struct cluster *cluster) {
    cluster_lock(cluster);
    if (UNLIKELY(cluster->outbox.count > OUTGOING_MAX)) { // The disk is very slow, or hangs.
        cluster_unlock(cluster);
        persist_wait(cluster);
        cluster_lock(cluster);
    }
    if (LIKELY(!cluster->commands.is_in_transaction)) return;
    // The wait is bounded, because heartbeats must still be sent.
    uint64_t end_us = clock_monotonic_us() + (uint64_t)TRANSACTION_MAX_S * 1000000;
    while (cluster->commands.is_in_transaction &&
           thread_wait_until(&cluster->commands.transaction_over, &cluster->lock, end_us))
        continue;
}

void cluster_step_on_bus(struct cluster *cluster, const struct bus_input *input) {
    DEBUG_ASSERT(loop_is_current(cluster->loop));
    cluster_lock_for_bus(cluster);
    cluster_step(cluster, input);
    cluster_unlock(cluster);
    cluster_after_steps(cluster, true);
}

/* Replies that wait: for the disk with appendfsync always, for replicas with confirm-writes or
 * min-replicas-to-ack, and for a worker that is late with the replication stream (feeders.c). Also the
 * replies of writes that are in doubt (dispatch/execution/fence.h).
 *
 * A client's output is one buffer. A mark divides it: what lies before `open_end` may be sent, what
 * lies between there and `held_end` needs what the session needed when the mark was set, and the
 * rest needs what the session needs now. So replies keep their order, and a client that always
 * sends further commands still gets its replies.
 */
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/test_hooks.h"
#include "server/dispatch/execution/fence.h"
#include "server/dispatch/execution/offload.h"
#include "server/net/clients/client_internal.h"

/* One error replaces all replies that wait, those of reads, too. */
#define TELLS_NOTHING                                                                              \
    "A failover may undo what the command read or wrote. Repeat a read; check a write before "     \
    "repeating it."

/* Time for a set that still answers, on a primary that is cut off from the other nodes. */
enum { CUT_OFF_WAIT_MS = 200 };

static void list_as_held(struct client *client) {
    if (client->is_held) return;
    client->is_held = true;
    client->next_held = client->worker->held;
    client->worker->held = client;
    atomic_fetch_add(&client->worker->held_count, 1);
}

void held_recheck(struct worker *worker) {
    while (worker->held != NULL) {
        struct client *client = worker->held;
        worker->held = client->next_held;
        DEBUG_ASSERT(client->is_held && client->worker == worker);
        client->is_held = false;
        atomic_fetch_sub(&worker->held_count, 1);
        client_want_write(client);
    }
}

/* -- verdicts -- */

static enum ack_verdict check_durability(struct ack_tracker *acks, unsigned durability,
                                         const struct ack_need *need) {
    if (!ack_tracker_holds(acks, durability)) return ACK_PASSES;
    uint64_t now_ms = 0; // Only the lease needs the time.
    if (need->has_read) {
        now_ms = clock_monotonic_ms();
        ack_tracker_use_lease(acks, now_ms);
    }
    return ack_tracker_check(acks, durability, need, now_ms);
}

static enum ack_verdict check_acks(const struct client *client, const struct ack_need *need) {
    struct ack_tracker *acks = client->worker->network->acks;
    if (!atomic_load_explicit(&acks->is_on, memory_order_relaxed) || ack_need_is_none(need))
        return ACK_PASSES;
    unsigned left = client->session.needs.durabilities | 1u << client->session.durability;
    enum ack_verdict verdict = ACK_PASSES;
    for (; left != 0 && verdict == ACK_PASSES; left &= left - 1)
        verdict = check_durability(acks, (unsigned)__builtin_ctz(left), need);
    return verdict;
}

static bool may_pass(const struct client *client, bool is_past_gate, uint64_t offset,
                     const struct ack_need *need) {
    return is_past_gate && check_acks(client, need) == ACK_PASSES && !awaits_feeder(client, offset);
}

/* Whether the output that waits is the reply to one command, and nothing else. */
static bool holds_one_reply(const struct client *client) {
    const struct session *session = &client->session;
    return session->commands_run == client->passed_commands + 1 &&
           session->block == SESSION_NOT_BLOCKED && session->tracking == NULL &&
           session->subscriptions == NULL && !session->is_monitor;
}

/* Replaces the replies that wait by one error. Unless `stays_open`, the connection ends after it: its
 * client can't know which of its writes will last. If this node `is_replaced`, a stream ends without the
 * error, and its client's node repeats the reads at the successor. */
static void refuse(struct client *client, const char *text, bool stays_open, bool is_replaced) {
    struct session *session = &client->session;
    bool is_silent = is_replaced && session->forwarding == FORWARDING_STREAM;
    bool is_last = !stays_open || is_silent;
    atomic_fetch_add(&client->worker->network->acks->refused_count, 1);
    log_verbose("Replacing the unconfirmed replies of client id=%llu addr=%s with an error: %s",
                (unsigned long long)session->id, session->peer, text);
    held_leave(client);
    // Within a long reply an error would be read as a part of it. The reply of an offloaded request would
    // follow the last error, and be taken for that of an earlier command.
    if (client->has_piece || session->long_reply != NULL || (is_last && client->offload != NULL)) {
        BRANCH_MARK(refused_reply_closes_client);
        client_kill(client);
        return;
    }
    client->out.len = client->open_end;
    loans_truncate(&client->loans, client->out.len);
    if (!is_silent) buffer_append_format(&client->out, "-%s\r\n", text);
    client->open_end = client->out.len;
    client->held_end = 0;
    client->is_disowned = false;
    session->needs = (struct ack_need){0};
    session->stamp = (struct write_stamp){0};
    client->passed_commands = session->commands_run;
    if (!is_last) return;
    session->write_position = 0;
    session->close_after_reply = true;
}

static const char *disowned_error(const struct dispatcher *dispatcher) {
    if (fence_covers_role(dispatcher) ||
        (dispatcher_admission(dispatcher) & ADMISSION_REPLICA) != 0)
        return "UNBLOCKED This node became a replica before enough replicas had "
               "acknowledged the data of this reply. " TELLS_NOTHING;
    if ((dispatcher_admission(dispatcher) & ADMISSION_STALLED) != 0)
        return "UNBLOCKED This primary is stalled, so another node may have replaced "
               "it. " TELLS_NOTHING;
    return "UNBLOCKED Another node took over before this reply could be sent. " TELLS_NOTHING;
}

/* Whether the replies have waited for replicas too long, or in vain. */
static bool refuse_if_over(struct client *client) {
    const struct ack_tracker *acks = client->worker->network->acks;
    if (client->is_disowned) {
        BRANCH_MARK(reply_disowned);
        refuse(client, disowned_error(client->worker->network->dispatcher), false, true);
        return true;
    }
    if (!atomic_load_explicit(&acks->is_on, memory_order_relaxed) || client->held_end == 0)
        return false;
    enum ack_verdict verdict = check_acks(client, &client->held_acks);
    if (verdict == ACK_PASSES) return false; // It may still wait for the disk.
    uint64_t timeout_ms = ack_tracker_timeout_ms(acks, verdict);
    uint64_t held_ms = clock_monotonic_ms() - client->held_since_ms;
    if (timeout_ms == 0) return false;
    if (atomic_load(&acks->is_cut_off) && held_ms >= CUT_OFF_WAIT_MS) {
        BRANCH_MARK(reply_refused_when_cut_off);
        refuse(client,
               "NOREPLICAS This primary no longer hears the majority of the cluster, so another "
               "node may have replaced it. " TELLS_NOTHING,
               holds_one_reply(client), true);
        return true;
    }
    if (held_ms < timeout_ms) return false;
    BRANCH_MARK_IF(reply_times_out_for_lease, verdict == ACK_NO_LEASE);
    BRANCH_MARK_IF(reply_times_out_for_replicas, verdict != ACK_NO_LEASE);
    refuse(client,
           verdict == ACK_NO_LEASE
               ? "NOREPLICAS This primary does not hear all its in-sync replicas, so one of "
                 "them may have replaced it. " TELLS_NOTHING
               : "NOREPLICAS Too few replicas have acknowledged the data of this reply in "
                 "time. " TELLS_NOTHING,
           false, false);
    return true;
}

static void note_needed_offset(const struct client *client) {
    struct worker *worker = client->worker;
    // Without the tracker the replies wait only for the disk.
    if (!atomic_load_explicit(&worker->network->acks->is_on, memory_order_relaxed)) return;
    uint64_t offset = ack_tracker_needed_offset(worker->network->acks, &client->session.needs);
    if (offset > worker->needs_offset) worker->needs_offset = offset;
}

NOINLINE size_t held_open_output(struct client *client) {
    struct session *session = &client->session;
    if (client->out.len == 0) return 0;
    // No held reply was sent, and the marks are in the order of the replies.
    DEBUG_ASSERT(client->is_dying ||
                 (client->out_sent <= client->open_end && client->open_end <= client->out.len));
    DEBUG_ASSERT(client->is_dying || client->held_end == 0 ||
                 (client->open_end <= client->held_end && client->held_end <= client->out.len));
    if (UNLIKELY(refuse_if_over(client)))
        return client->is_dying ? client->out_sent : client->out.len;
    const struct network *network = client->worker->network;
    uint64_t gate = atomic_load_explicit(&network->gate, memory_order_acquire);
    if (session->write_position > gate && UNLIKELY(atomic_load(&network->has_gate_failed))) {
        if (write_stamp_has_changes(&session->stamp)) {
            BRANCH_MARK(reply_refused_without_aof_base);
            refuse(client,
                   "MISCONF Errors writing to the AOF file: its first base can't be written. A "
                   "restart may undo what the command wrote. Check a write before repeating it.",
                   holds_one_reply(client), false);
            return client->is_dying ? client->out_sent : client->out.len;
        }
        gate = UINT64_MAX;
    }
    if (may_pass(client, session->write_position <= gate, acknowledged_offset(session),
                 &session->needs)) {
        client->held_end = 0;
        session->stamp.slot_groups = 0;
        // The timeout of a blocked pop says that its keys have stayed empty.
        // That is a read, and needs the lease. A replica notes no needs, and gets no lease.
        bool keeps_reading = session->waiter != NULL && !ack_need_is_none(&session->needs);
        session->needs = (struct ack_need){.has_read = keeps_reading};
        held_note_passed(client);
        return client->out.len;
    }
    if (client->held_end != 0 &&
        may_pass(client, client->held_position <= gate, client->held_offset, &client->held_acks)) {
        client->open_end = client->held_end;
        client->held_end = 0;
    }
    if (client->held_end == 0) {
        client->held_end = client->out.len;
        client->held_position = session->write_position;
        client->held_offset = acknowledged_offset(session);
        client->held_acks = session->needs;
        client->held_since_ms = clock_monotonic_ms();
    }
    note_needed_offset(client);
    list_as_held(client);
    return client->open_end;
}

void held_ask(struct worker *worker) {
    const struct ack_tracker *acks = worker->network->acks;
    uint64_t offset = worker->needs_offset;
    worker->needs_offset = 0;
    if (offset > 0 && acks->ask != NULL) acks->ask(acks->ask_state, offset);
}

void held_ask_ahead(struct worker *worker) {
    for (struct client *client = worker->pending; client != NULL; client = client->next_pending) {
        const struct ack_need *needs = &client->session.needs;
        if (client->out.len > 0 && needs->written > worker->needs_offset &&
            check_acks(client, needs) != ACK_PASSES)
            note_needed_offset(client);
    }
    held_ask(worker);
}

/* -- the append-only file -- */

static bool has_unanswered_request(const struct client *client) {
    const struct session *session = &client->session;
    return session->block != SESSION_NOT_BLOCKED || client->offload != NULL ||
           session->awaits_owners;
}

/* A confirmed read promises that its data survives, also while the primary alone is in sync. */
static bool confirms_reads(const struct ack_tracker *acks, const struct session *session) {
    if (LIKELY(!atomic_load_explicit(&acks->is_on, memory_order_relaxed))) return false;
    unsigned left = session->needs.durabilities | 1u << session->durability;
    while (left != 0 && !ack_tracker_holds(acks, (unsigned)__builtin_ctz(left)))
        left &= left - 1;
    return left != 0;
}

/* The replication stream passes through the workers with links to replicas, and through the first
 * worker of a replica. */
static bool carries_stream(const struct worker *worker) {
    return worker->replica_links != NULL ||
           (worker->index == 0 &&
            (dispatcher_admission(worker->network->dispatcher) & ADMISSION_REPLICA) != 0);
}

bool held_take_aof_need(struct worker *worker) {
    const struct network *network = worker->network;
    // With a gate the call only wakes the file's thread, so the clients keep their marks.
    if (network_is_gated(network)) return true;
    bool has_need = carries_stream(worker);
    for (struct client *client = worker->pending; client != NULL; client = client->next_pending) {
        has_need |= client->may_have_written || write_stamp_has_changes(&client->session.stamp) ||
                    confirms_reads(network->acks, &client->session);
        if (client->may_have_written) client->may_have_written = has_unanswered_request(client);
    }
    return has_need;
}

/* -- the gate or the tracker advances -- */

static void recheck_posted(void *arg) {
    held_recheck(arg);
}

void network_recheck_held(struct network *network) {
    atomic_fetch_add(&network->release_count, 1);
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        struct worker *worker = &network->workers[i];
        if (atomic_load(&worker->has_held) && atomic_exchange(&worker->has_held, false))
            loop_post(worker->loop, recheck_posted, worker);
    }
}

void network_set_gate(struct network *network, uint64_t position) {
    atomic_store(&network->gate, position);
    network_recheck_held(network);
}

void network_fail_gate(struct network *network, bool has_failed) {
    if (atomic_exchange(&network->has_gate_failed, has_failed) != has_failed)
        network_recheck_held(network);
}

bool network_is_gated(const struct network *network) {
    return atomic_load(&network->gate) != UINT64_MAX;
}

void network_disown_unfed(struct network *network) {
    uint64_t feeders = atomic_load(&network->feeders);
    uint64_t offset = feeders == 0 ? 0 : atomic_load(&network->doubted_offset);
    for (; feeders != 0; feeders &= feeders - 1) {
        const struct feeder *feeder = &network->workers[__builtin_ctzll(feeders)].feeder;
        offset = min_u64(offset, atomic_load(&feeder->fed_offset));
    }
    atomic_store(&network->doubted_offset, offset);
    network_recheck_held(network);
}

void network_end_doubt(struct network *network) {
    atomic_store(&network->doubted_offset, UINT64_MAX);
}

/* Outside a cluster, REPLICAOF may replace this primary while replies to writes wait for the disk. */
static bool awaits_disk_in_vain(const struct client *client) {
    const struct network *network = client->worker->network;
    return !network->modules->is_cluster && !dispatcher_writes_paused(network->dispatcher) &&
           !client->is_in_command && client->session.stamp.slot_groups != 0 &&
           client->session.write_position > atomic_load(&network->gate);
}

void network_disown_held(struct network *network) {
    ASSERT_WORLD_STOPPED();
    network_take_arrivals(network);
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        struct worker *worker = &network->workers[i];
        for (struct client *client = worker->clients; client != NULL; client = client->next) {
            struct session *session = &client->session;
            // A blocked client that has no reply yet is redirected instead.
            if (client->out.len > 0 &&
                (check_acks(client, &session->needs) != ACK_PASSES || awaits_disk_in_vain(client)))
                client->is_disowned = true;
            session->needs = client->held_acks = (struct ack_need){0};
            struct client *proxy =
                client->offload == NULL ? NULL : client_of(client->offload->proxy);
            if (proxy == NULL) continue;
            BRANCH_MARK(role_changes_beside_offloaded_request);
            // Its offloaded request may have ended, with a reply that is on its way to the worker.
            proxy->is_disowned |= check_acks(proxy, &proxy->session.needs) != ACK_PASSES;
            proxy->session.needs = (struct ack_need){0};
        }
        loop_post(worker->loop, recheck_posted, worker);
    }
}

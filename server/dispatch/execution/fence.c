#include "server/dispatch/execution/fence.h"

#include "server/base/slot_set.h"
#include "server/dispatch/execution/fence_internal.h"
#include "server/dispatch/session/queue_internal.h"
#include "server/waiting/session_host.h"

/* -- raising and lowering; the fence's lock is held -- */

static void update_admission(struct dispatcher *dispatcher) {
    const struct fence *fence = &dispatcher->fence;
    dispatcher_set_admission(dispatcher, ADMISSION_FENCE,
                             fence->has_slots || fence->is_role_lost || fence->request_count > 0);
}

/* Replies that were stamped before this, for these groups of slots, are in doubt. */
static void begin_epoch(struct fence *fence, uint64_t slot_groups) {
    if (slot_groups == 0) return;
    uint32_t epoch = fence->epoch + 1;
    for (unsigned group = 0; group < FENCE_SLOT_GROUPS; group++) {
        if ((slot_groups >> group & 1) != 0) fence->lost_epochs[group] = epoch;
    }
    fence->epoch = epoch;
}

static void wake_deferred(const struct dispatcher *dispatcher) {
    if (dispatcher->modules->host != NULL)
        session_host_wake(dispatcher->modules->host, WAKE(WAIT_TOPOLOGY));
}

void fence_raise(struct dispatcher *dispatcher, const struct fence_loss *loss) {
    struct fence *fence = &dispatcher->fence;
    uint64_t slot_groups = 0;
    pthread_mutex_lock(&fence->lock);
    SLOT_SET_FOR_EACH (slot, loss->slots) {
        fence->slots[slot / 64] |= UINT64_C(1) << slot % 64;
        fence->has_slots = true;
    }
    SLOT_SET_FOR_EACH (slot, loss->taken_slots)
        slot_groups |= UINT64_C(1) << slot % FENCE_SLOT_GROUPS;
    if (slot_groups != 0) fence->has_taken_slots = true;
    if (loss->is_of_role) fence->is_role_lost = true;
    update_admission(dispatcher);
    begin_epoch(fence, slot_groups);
    pthread_mutex_unlock(&fence->lock);
}

void fence_lower(struct dispatcher *dispatcher) {
    ASSERT_PARKED();
    struct fence *fence = &dispatcher->fence;
    pthread_mutex_lock(&fence->lock);
    bool was_raised = fence->has_slots || fence->is_role_lost;
    for (unsigned i = 0; fence->has_slots && i < ARRAY_COUNT(fence->slots); i++)
        fence->slots[i] = 0;
    fence->has_slots = fence->has_taken_slots = fence->is_role_lost = false;
    update_admission(dispatcher);
    pthread_mutex_unlock(&fence->lock);
    if (was_raised) wake_deferred(dispatcher);
}

/* -- orders to become a replica -- */

static enum role_order classify_command(const struct dispatcher *dispatcher,
                                        const struct command *row, const struct bytes *argv) {
    if ((row->flags & COMMAND_SETS_ROLE) == 0 || dispatcher->hooks.classify_order == NULL)
        return ROLE_ORDER_OTHER;
    return dispatcher->hooks.classify_order(dispatcher->modules->replication, argv);
}

enum role_order fence_classify_request(const struct dispatcher *dispatcher,
                                       const struct session *session,
                                       const struct command_request *request) {
    if (!transaction_is_executed_by(session, request->entry->row))
        return classify_command(dispatcher, request->entry->row, request->argv);
    const struct transaction *transaction = session->transaction;
    enum role_order order = ROLE_ORDER_OTHER;
    for (uint32_t i = 0;
         !transaction->is_failed && order == ROLE_ORDER_OTHER && i < transaction->count; i++)
        order = classify_command(dispatcher, transaction->commands[i].entry->row,
                                 transaction->commands[i].argv);
    return order;
}

void fence_hold_for_request(struct dispatcher *dispatcher, struct session *session) {
    struct fence *fence = &dispatcher->fence;
    if (session->holds_fence) return;
    session->holds_fence = true;
    session->stamp = (struct write_stamp){0}; // Its earlier writes precede its own order.
    pthread_mutex_lock(&fence->lock);
    fence->request_count++;
    update_admission(dispatcher);
    // A planned failover pauses writes first, and the successor has all of them.
    if (!dispatcher_writes_paused(dispatcher)) begin_epoch(fence, UINT64_MAX);
    pthread_mutex_unlock(&fence->lock);
}

void fence_release_request(struct dispatcher *dispatcher, struct session *session) {
    struct fence *fence = &dispatcher->fence;
    if (!session->holds_fence) return;
    session->holds_fence = false;
    pthread_mutex_lock(&fence->lock);
    ASSERT(fence->request_count > 0);
    fence->request_count--;
    update_admission(dispatcher);
    pthread_mutex_unlock(&fence->lock);
    wake_deferred(dispatcher);
}

void fence_note_busy_refusal(struct dispatcher *dispatcher, const struct session *session,
                             const struct command_request *request) {
    struct script_state *scripts = &dispatcher->scripts;
    if (fence_classify_request(dispatcher, session, request) == ROLE_ORDER_DEMOTES)
        scripts->refused_demotion_us = atomic_load(&scripts->busy_began_us);
}

/* -- checks -- */

bool fence_covers_slot(const struct dispatcher *dispatcher, uint16_t slot) {
    return (dispatcher->fence.slots[slot / 64] >> slot % 64 & 1) != 0;
}

bool fence_covers_role(const struct dispatcher *dispatcher) {
    return dispatcher->fence.is_role_lost || dispatcher->fence.request_count > 0;
}

bool fence_stops(const struct dispatcher *dispatcher, const struct session *session,
                 const struct key *keys, uint32_t key_count, bool is_write) {
    if (session->holds_fence) return false;
    for (uint32_t i = 0; i < key_count; i++) {
        if (fence_covers_slot(dispatcher, keys[i].slot)) return true;
    }
    return is_write && fence_covers_role(dispatcher);
}

NOINLINE void fence_check_running(const struct command_context *context) {
    const struct dispatch_worker *worker = context->worker;
    struct session *session = context->session;
    bool has_written = context->changes > 0 || session->has_written;
    if (!has_written || session->kind != SESSION_NORMAL) return;
    // The keys of a transaction's or script's context are no longer valid, but its slots are locked.
    bool is_fenced =
        fence_stops(worker->dispatcher, session, NULL, 0, true) ||
        (worker->guard.kind == GUARD_WORLD && worker->dispatcher->fence.has_taken_slots);
    for (uint32_t i = 0; !is_fenced && i < worker->guard.slot_count; i++)
        is_fenced = fence_covers_slot(worker->dispatcher, worker->guard.slots[i]);
    if (!is_fenced) return;
    session->stamp.slot_groups = UINT64_MAX;
    session->stamp.is_in_doubt = true;
}

bool fence_doubts_replies(const struct dispatcher *dispatcher, const struct session *session) {
    const struct fence *fence = &dispatcher->fence;
    const struct write_stamp *stamp = &session->stamp;
    if (LIKELY(stamp->slot_groups == 0 || (stamp->epoch == fence->epoch && !stamp->is_in_doubt)))
        return false;
    for (unsigned group = 0; group < FENCE_SLOT_GROUPS; group++) {
        if ((stamp->slot_groups >> group & 1) != 0 && fence->lost_epochs[group] > stamp->epoch)
            return true;
    }
    return stamp->is_in_doubt;
}

/* The parts of the fence (fence.h) that the command path calls. */
#pragma once

#include "server/dispatch/execution/fence.h"
#include "server/dispatch/worker_internal.h"

/* Whether the fence stops a command on these keys. `is_write` matters only without keys. */
bool fence_stops(const struct dispatcher *dispatcher, const struct session *session,
                 const struct key *keys, uint32_t key_count, bool is_write);

/* What the request, or the transaction that it executes, does to the role. */
enum role_order fence_classify_request(const struct dispatcher *dispatcher,
                                       const struct session *session,
                                       const struct command_request *request);

/* A request with ROLE_ORDER_DEMOTES has been deferred. It holds the fence up until fence_release_request. */
void fence_hold_for_request(struct dispatcher *dispatcher, struct session *session);

/* Such a request has been refused with BUSY. Until the script ends, every other command is, too. */
void fence_note_busy_refusal(struct dispatcher *dispatcher, const struct session *session,
                             const struct command_request *request);

/* Marks the command's reply as in doubt if the fence was raised while it wrote. */
void fence_check_running(const struct command_context *context);

/* For a command that is about to commit effects: records what its reply acknowledges. */
static inline void fence_stamp_write(const struct command_context *context) {
    const struct dispatch_worker *worker = context->worker;
    struct write_stamp *stamp = &context->session->stamp;
    // Read before the fence itself, which is raised first. So either this epoch is older than a loss,
    // or fence_check_running sees that loss.
    uint32_t epoch = atomic_load_explicit(&worker->dispatcher->fence.epoch, memory_order_acquire);
    if (stamp->slot_groups == 0) stamp->epoch = epoch;
    stamp->has_changes = (context->command->flags & COMMAND_WRITE) != 0 || context->changes > 0 ||
                         context->session->has_written || write_stamp_has_changes(stamp);
    stamp->slot_groups |= LIKELY(worker->guard.slot_count == 1)
                              ? UINT64_C(1) << worker->guard.slots[0] % FENCE_SLOT_GROUPS
                              : UINT64_MAX;
}

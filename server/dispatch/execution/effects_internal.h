/* Tells the sessions that watch a key, wait for it, track it or subscribe to its events. */
#pragma once

#include "server/dispatch/session/noted_keys_internal.h"
#include "server/dispatch/session/tracking.h"
#include "server/dispatch/worker_internal.h"

/* Whether a change only copies or moves data between nodes. */
static inline bool dispatch_is_copy(const struct command_context *context, const struct key *key,
                                    unsigned event_class) {
    if ((admission_now(context->worker->dispatcher) & ADMISSION_REPLICA) != 0 ||
        context->session->kind >= SESSION_IMPORTER ||
        databases_is_hidden(context->databases, key->slot))
        return true;
    // The two halves of MIGRATE.
    bool is_restore = context->command != NULL && (context->command->flags & COMMAND_ASKING) != 0;
    return event_class != EVENT_EXPIRED && (is_restore || context->session->hold != NULL);
}

/* A key changes, appears or goes: sessions that watch or track it learn of it, and with `wakes` the
 * clients that wait for it. The slot is locked. */
static inline void dispatch_touch_and_wake(const struct command_context *context,
                                           const struct key *key, unsigned event_class,
                                           bool wakes) {
    struct dispatch_worker *worker = context->worker;
    const struct keyspace *keyspace = context->keyspace;
    struct slot *slot = databases_slot(worker->dispatcher->databases, key->slot);
    // MIGRATE out of a slot that stays here deletes the key.
    bool is_move = slot->route != dispatcher_home_route(worker->dispatcher) &&
                   dispatch_is_copy(context, key, event_class);
    if (UNLIKELY(slot_listeners(slot).watchers != NULL))
        watches_touch(worker->dispatcher->databases, keyspace, key, is_move);
    // After the watches: a watch that is being passed on then sees the change in one of the two.
    if (UNLIKELY(recent_changes_are_wanted(&worker->dispatcher->recent_changes)) && !is_move)
        recent_changes_add(&worker->dispatcher->recent_changes, keyspace_database(keyspace), key);
    if (UNLIKELY(slot_listeners(slot).waiters != NULL) && wakes)
        blocking_note(worker, slot, keyspace, key);
    if (UNLIKELY(slot_listeners(slot).tracked != NULL ||
                 atomic_load_explicit(&worker->dispatcher->tracking.prefixes.count,
                                      memory_order_relaxed) > 0))
        tracking_touch(worker, slot, keyspace_database(keyspace), key,
                       event_class == EVENT_EXPIRED);
}

static inline void dispatch_touch(const struct command_context *context, const struct key *key,
                                  unsigned event_class) {
    dispatch_touch_and_wake(context, key, event_class, true);
}

/* Publishes a keyspace event if its class is enabled. The slot is locked. */
static inline void dispatch_notify(const struct command_context *context, const struct key *key,
                                   unsigned event_class, const char *event) {
    const struct dispatch_hooks *hooks = &context->worker->dispatcher->hooks;
    if (LIKELY(hooks->notify_events == NULL || (*hooks->notify_events & event_class) == 0)) return;
    hooks->notify(hooks->notify_state, keyspace_database(context->keyspace), key->name, event_class,
                  event, dispatch_is_copy(context, key, event_class));
}

/* False: neither dispatch_touch nor dispatch_notify would do anything. The slot is locked. */
static inline bool dispatch_has_listeners(const struct dispatcher *dispatcher,
                                          const struct key *key, unsigned event_class) {
    const struct slot *slot = databases_slot(dispatcher->databases, key->slot);
    const uint32_t *events = dispatcher->hooks.notify_events;
    return slot->listeners != NULL || recent_changes_are_wanted(&dispatcher->recent_changes) ||
           atomic_load_explicit(&dispatcher->tracking.prefixes.count, memory_order_relaxed) > 0 ||
           (events != NULL && (*events & event_class) != 0);
}

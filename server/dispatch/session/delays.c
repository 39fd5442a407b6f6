#include "server/dispatch/execution/suspension_internal.h"
#include "server/dispatch/session/blocking.h"
#include "server/dispatch/session/delays_internal.h"
#include "server/dispatch/session/long_reply.h"

bool watched_slot_is_delayed(struct dispatch_worker *worker, struct session *session) {
    struct key key;
    if (session->watches == NULL || !suspension_has_long_command(worker->dispatcher)) return false;
    for (const struct watched_key *at = NULL; watch_list_next(session->watches, &at, &key);) {
        if (suspension_delays(worker, session, key.slot)) return true;
    }
    return false;
}

bool suspension_uses_watches(const struct dispatcher *dispatcher, const struct session *session) {
    struct key key;
    for (const struct watched_key *at = NULL;
         session->watches != NULL && watch_list_next(session->watches, &at, &key);) {
        if (exclusive_holder_is_detached(dispatcher->exclusive,
                                         &databases_slot(dispatcher->databases, key.slot)->lock))
            return true;
    }
    return false;
}

bool suspension_delays_session(struct dispatch_worker *worker, struct session *session) {
    return watched_slot_is_delayed(worker, session) || blocking_is_delayed(worker, session) ||
           long_reply_is_delayed(worker, session);
}

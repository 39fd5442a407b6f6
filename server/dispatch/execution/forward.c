#include "server/dispatch/execution/admit_internal.h"
#include "server/dispatch/execution/forward_internal.h"
#include "server/dispatch/execution/keys_internal.h"
#include "server/dispatch/execution/resolve_internal.h"

static bool is_well_formed(const struct session *session, const struct command_request *request) {
    return request->entry != NULL && !needs_authentication(session, request->entry->row) &&
           command_arity_fits(request->entry->row, request->argv, request->argc);
}

/* A client must pass the rules of this node as well as those of the owner. */
static bool is_denied(const struct dispatcher *dispatcher, struct session *session,
                      const struct command_request *request) {
    return session->access == SESSION_ACCESS_LIMITED &&
           access_check_request(dispatcher, session, request, true) != ACCESS_GRANTED;
}

NOINLINE enum forward_verdict forward_offer(struct dispatch_worker *worker, struct session *session,
                                            const struct command_request *request) {
    const struct dispatcher *dispatcher = worker->dispatcher;
    struct forward_request offer = {.request = request};
    bool is_valid = session->forwarding == FORWARDING_CLIENT && is_well_formed(session, request);
    if (UNLIKELY(worker->turn == NULL) && is_valid) {
        // A stand-in forwards nothing. WATCH alone would pass its admission, and watch here in vain.
        if (request->entry->has_keys) {
            reply_error(&session->reply, dispatcher->scripts.busy_text);
            return FORWARD_REFUSED;
        }
        is_valid = false;
    }
    // The owner relies on this node to have authenticated the client.
    enum outcome outcome =
        is_valid ? admit_check_users(dispatcher, session, request->entry->row) : OUTCOME_RUN;
    if (UNLIKELY(outcome != OUTCOME_RUN))
        return outcome == OUTCOME_DEFERRED ? FORWARD_WAITS : FORWARD_REFUSED;
    offer.may_leave = is_valid && !is_denied(dispatcher, session, request);
    if (LIKELY(offer.may_leave)) {
        struct plan plan = {0};
        plan_keys(worker, session, request, &plan);
        offer.keys = plan.keys;
        offer.key_count = plan.key_count;
    }
    enum forward_verdict verdict =
        dispatcher->hooks.forward(dispatcher->modules->forward, session, &offer);
    keys_trim(worker);
    if (verdict == FORWARD_REFUSED) reply_error(&session->reply, offer.refusal);
    if (verdict == FORWARD_WAITS && session_deferral(session)->reason == WAIT_NONE)
        session_defer(session, WAIT_OWNER);
    if (!is_valid || verdict == FORWARD_WAITS) return verdict;
    session->command = request->entry->row;
    if (LIKELY(offer.may_leave)) return verdict;
    // Denied. The ordinary path may wait for a lock, and find the rules changed after that.
    access_reply_denied(dispatcher, session, session->command,
                        access_check_request(dispatcher, session, request, false), &session->reply);
    return FORWARD_REFUSED;
}

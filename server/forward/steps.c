/* A transaction without keys that has commands for several nodes, such as CLIENT LIST. Client libraries
 * wrap any pipeline in MULTI. Its commands run one by one, as they would outside of a transaction. */
#include "server/dispatch/session/transaction.h"
#include "server/forward/pipeline_internal.h"

void steps_begin(struct pipeline *pipeline) {
    struct session *session = pipeline->session;
    uint32_t count = transaction_queued(session);
    for (uint32_t i = 0; i < count; i++) {
        const struct command_request queued = transaction_command_at(session, i);
        request_append(&pipeline->steps.requests, queued.argv, queued.argc);
    }
    transaction_discard(session);
    reply_array(&session->reply, count);
    session->is_in_steps = true;
}

static enum dispatch_result run_next(struct pipeline *pipeline) {
    const struct request_limits limits = {.bulk_max = UINT64_MAX, .is_authenticated = true};
    struct dispatch_worker *dispatch =
        network_dispatch_worker(pipeline_modules(pipeline)->network, pipeline->worker->index);
    struct steps *steps = &pipeline->steps;
    struct bytes wire = bytes_from(buffer_view(&steps->requests), steps->done);
    struct request words = {0};
    struct command_request request;
    size_t need;
    enum request_result parsed = request_parse(&words, wire, &limits, &wire.len, &need);
    ASSERT(parsed == REQUEST_COMPLETE);
    dispatch_prepare(dispatch, pipeline->session, words.argv, words.argc, wire, &request);
    steps->is_running = true;
    enum dispatch_result result = dispatch_execute(dispatch, pipeline->session, &request);
    steps->is_running = false;
    if (result != DISPATCH_DEFERRED) steps->done += wire.len;
    request_deinit(&words);
    return result;
}

enum forward_verdict steps_run(struct pipeline *pipeline) {
    struct session *session = pipeline->session;
    struct steps *steps = &pipeline->steps;
    session->reply.may_repeat = false;
    while (steps->done < steps->requests.len) {
        if (run_next(pipeline) != DISPATCH_DONE) return FORWARD_WAITS;
    }
    if (session->awaits_owners) return FORWARD_WAITS;
    buffer_deinit(&steps->requests);
    steps->done = 0;
    session->is_in_steps = false;
    session_answered(session);
    return FORWARD_SENT;
}

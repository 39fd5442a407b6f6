/* A client may send EVALSHA for any key once it has sent the script, but each owner has a cache of its
 * own. So the entry caches the script too, and sends its text the first time that a lane needs it. */
#include "server/base/ledger.h"
#include "server/forward/pipeline_internal.h"
#include "server/resp/request.h"
#include "server/script/script_cache.h"

/* Few enough bits that two digests may share them, which costs only a NOSCRIPT. Never 0. */
static uint32_t short_name(struct bytes digest) {
    uint32_t name = 0;
    for (size_t i = 0; i < digest.len; i++)
        name = name * 31 + digest.data[i];
    return name | 1;
}

static bool has_script(const struct lane *lane, uint32_t name) {
    for (size_t i = 0; i < LANE_SCRIPTS; i++) {
        if (lane->scripts[i] == name) return true;
    }
    return false;
}

/* `will_run` is false within a transaction, which may be discarded. */
static bool prepare(struct lane *lane, const struct command_request *request, bool will_run,
                    struct buffer *out) {
    const struct forward_worker *worker = lane->pipeline->worker;
    const struct command_modules *modules = worker->forward->modules;
    const struct forward_policy *policy = &worker->forward->policies[request->entry->id];
    struct session *session = lane->pipeline->session;
    struct dispatch_worker *dispatch = network_dispatch_worker(modules->network, worker->index);
    if (policy->has_script) script_cache_add(dispatch, request->argv[1]);
    if (policy->with_text == NULL) return false;
    uint32_t name = short_name(request->argv[1]);
    struct bytes text;
    if (has_script(lane, name) ||
        !script_cache_find(modules->scripts, dispatch, request->argv[1], &text))
        return false;
    if (will_run) lane->scripts[lane->scripts_sent++ % LANE_SCRIPTS] = name;
    struct bytes *argv = ledger_alloc(LEDGER_CLIENTS, request->argc * sizeof(*argv));
    memcpy(argv, request->argv, request->argc * sizeof(*argv));
    argv[0] = command_table_name_now(modules->commands, bytes_of_text(policy->with_text));
    argv[1] = text;
    bool is_appended = forward_may_run(modules, session, argv, request->argc);
    if (is_appended) request_append(out, argv, request->argc);
    ledger_free(LEDGER_CLIENTS, argv);
    return is_appended;
}

bool lane_prepare_script(struct lane *lane, const struct command_request *request,
                         struct buffer *out) {
    return prepare(lane, request, lane->pipeline->session->transaction == NULL, out);
}

size_t lane_send_with_scripts(struct lane *lane, struct bytes requests) {
    const struct request_limits limits = {.bulk_max = UINT64_MAX, .is_authenticated = true};
    struct buffer out = {.account = LEDGER_CLIENTS};
    struct request words = {0};
    for (size_t at = 0, len, need; at < requests.len; at += len) {
        enum request_result parsed =
            request_parse(&words, bytes_from(requests, at), &limits, &len, &need);
        ASSERT(parsed == REQUEST_COMPLETE);
        struct command_request request = {.argv = words.argv, .argc = words.argc};
        request.entry = command_table_resolve(pipeline_modules(lane->pipeline)->commands,
                                              words.argv, words.argc, &request.container);
        if (request.entry == NULL || !prepare(lane, &request, len == requests.len, &out))
            buffer_append(&out, requests.data + at, len);
    }
    size_t sent_len = out.len;
    lane_send(lane, buffer_view(&out));
    request_deinit(&words);
    buffer_deinit(&out);
    return sent_len;
}

bool scripts_vouch_for_one(struct pipeline *pipeline, struct bytes digest) {
    const struct command_modules *modules = pipeline_modules(pipeline);
    struct dispatch_worker *dispatch =
        network_dispatch_worker(modules->network, pipeline->worker->index);
    struct bytes text;
    if (!script_cache_find(modules->scripts, dispatch, digest, &text)) return false;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next)
        memset(lane->scripts, 0, sizeof(lane->scripts));
    const struct bytes eval[] = {command_table_name_now(modules->commands, BYTES_LITERAL("eval")),
                                 BYTES_LITERAL(""), BYTES_LITERAL("0")};
    return forward_may_run(modules, pipeline->session, eval, ARRAY_COUNT(eval));
}

bool scripts_vouch_for(struct pipeline *pipeline, const struct command_request *request) {
    for (uint32_t i = 2; i < request->argc; i++) {
        if (!scripts_vouch_for_one(pipeline, request->argv[i])) return false;
    }
    return true;
}

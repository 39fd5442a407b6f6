#include "server/dispatch/execution/batch.h"

#include "server/dispatch/execution/keys_internal.h"

enum {
    /* A request with more arguments ends its batch. Cache misses are a small part of its cost, and its
     * argument vector is large. */
    LONG_REQUEST = 64,
    GUESSED_KEY_MAX = 256, /* Hashing a longer key twice costs more than its cache misses. */
    KEPT_ARGUMENTS = 4096, /* A larger vector is freed when the request has run. */
};

FLATTEN void dispatch_prepare(const struct dispatch_worker *worker, const struct session *session,
                              const struct bytes *argv, uint32_t argc, struct bytes wire,
                              struct command_request *out) {
    const struct dispatcher *dispatcher = worker->dispatcher;
    out->argv = argv;
    out->argc = argc;
    out->wire = wire;
    out->entry = command_table_resolve(dispatcher->modules->commands, argv, argc, &out->container);
    request_find_key(worker, session, out);
    if (out->has_key)
        databases_prefetch_slot(dispatcher->databases, session->db, out->key.slot,
                                (out->entry->row->flags & COMMAND_SHARES) != 0);
}

/* The first key of a script or of a command with several keys, such as DEL; NULL: it has none, or only
 * its plan can tell. The arguments are not checked yet, but a wrong guess only wastes a prefetch. */
static const struct bytes *guess_first_key(const struct command_request *request) {
    if (request->entry == NULL) return NULL;
    const struct key_spec *spec = &request->entry->row->keys[0];
    if (spec->begin != KEY_BEGIN_INDEX) return NULL;
    uint32_t at = (uint32_t)(spec->index + (spec->find == KEY_FIND_COUNT ? spec->first_index : 0));
    return at < request->argc && request->argv[at].len <= GUESSED_KEY_MAX ? &request->argv[at]
                                                                          : NULL;
}

/* Prefetches the records of the keys, and the members or fields that the requests name. */
static void prefetch(const struct command_batch *batch, const struct dispatch_worker *worker,
                     const struct session *session) {
    _Static_assert((int)BATCH_COMMANDS_MAX <= (int)KEYS_AHEAD_MAX, "all keys are prefetched");
    struct key_ahead keys[KEYS_AHEAD_MAX];
    struct key guesses[BATCH_COMMANDS_MAX];
    struct databases *databases = worker->dispatcher->databases;
    uint32_t count = 0;
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct command_request *request = &batch->commands[i];
        if (UNLIKELY(!request->has_key)) {
            const struct bytes *name = guess_first_key(request);
            if (name == NULL) continue;
            key_init(&guesses[i], databases, session->db, *name);
            databases_prefetch_slot(databases, session->db, guesses[i].slot, false);
            keys[count++] = (struct key_ahead){&guesses[i], NULL};
            continue;
        }
        keys[count++] = (struct key_ahead){&request->key, request_element(request)};
    }
    if (count > 0) databases_prefetch(databases, session->db, keys, count);
}

FLATTEN enum request_result command_batch_read(struct command_batch *batch,
                                               const struct dispatch_worker *worker,
                                               const struct session *session, struct bytes input,
                                               const struct request_limits *limits,
                                               size_t *out_need) {
    // Parse one request at a time until the client authenticates: that changes the limits.
    const struct request *end =
        batch->requests + (limits->is_authenticated ? BATCH_COMMANDS_MAX : 1);
    struct request *parsed = batch->requests;
    struct command_request *request = batch->commands;
    enum request_result result;
    size_t need = 0;
    do {
        size_t len;
        result = request_parse(parsed, input, limits, &len, &need);
        if (UNLIKELY(result != REQUEST_COMPLETE)) break;
        struct bytes wire = bytes_of(input.data, len);
        input = bytes_from(input, len);
        if (LIKELY(parsed->argc > 0)) {
            dispatch_prepare(worker, session, parsed->argv, parsed->argc, wire, request);
        } else {
            *request = (struct command_request){.wire = wire};
        }
        request++;
    } while (LIKELY(parsed++->argc <= LONG_REQUEST) && parsed < end && input.len > 0);
    batch->count = (uint32_t)(request - batch->commands);
    if (batch->count > 1) prefetch(batch, worker, session);
    if (batch->count > 0) return REQUEST_COMPLETE;
    *out_need = need;
    return result;
}

void command_batch_end(struct command_batch *batch) {
    struct request *last = &batch->requests[batch->count - 1]; // A long request is always the last.
    if (UNLIKELY(last->cap > KEPT_ARGUMENTS)) request_deinit(last);
}

void command_batch_deinit(struct command_batch *batch) {
    for (uint32_t i = 0; i < BATCH_COMMANDS_MAX; i++)
        request_deinit(&batch->requests[i]);
}

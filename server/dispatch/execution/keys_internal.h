/* Step "keys": finds and hashes the keys among a command's arguments. */
#pragma once

#include "server/dispatch/execution/plan_internal.h"
#include "server/keyspace/key.h"

/* Appends the keys of a command in database `db` to the first `count` of worker->keys, and returns the
 * new count. The array may move. */
uint32_t keys_append(struct dispatch_worker *worker, uint32_t db, const struct command_entry *entry,
                     const struct bytes *argv, uint32_t argc, uint32_t count);

void keys_free(struct dispatch_worker *worker);

/* One command with a million keys must not keep their memory forever. */
static inline void keys_trim(struct dispatch_worker *worker) {
    enum { KEPT_KEYS = 2048 };
    if (UNLIKELY(worker->key_cap > KEPT_KEYS)) keys_free(worker);
}

/* Most commands have one key at a fixed position. It is hashed early, for prefetching. */
static inline void request_find_key(const struct dispatch_worker *worker,
                                    const struct session *session,
                                    struct command_request *request) {
    const struct command_entry *entry = request->entry;
    uint32_t at = entry == NULL ? UINT32_MAX : entry->locked_key;
    if (UNLIKELY(at >= request->argc) && request->argc == 2 && entry != NULL && entry->has_key_list)
        at = 1;
    request->has_key = at < request->argc;
    if (LIKELY(request->has_key))
        key_init(&request->key, worker->dispatcher->databases, session->db, request->argv[at]);
}

/* The member or field that the request names, for struct key_ahead. */
static inline const struct bytes *request_element(const struct command_request *request) {
    static const struct bytes any = {0};
    uint32_t at = request->entry->row->element;
    if (at == 0) return NULL;
    return at != ELEMENT_ANY && at < request->argc ? &request->argv[at] : &any;
}

/* With unsharded databases, a SELECT since request_find_key may have changed the key's slot. Returns
 * `request`, or `copy` with the right slot. */
const struct command_request *request_follow_select(const struct dispatch_worker *worker,
                                                    const struct session *session,
                                                    const struct command_request *request,
                                                    struct command_request *copy);

/* The class of a request from a client. In a cluster, a command with keys is refused if it would use other
 * slots than theirs. So it needs no more there, even if it finds further keys by a pattern, as SORT does. */
static inline enum command_class request_class(const struct dispatcher *dispatcher,
                                               const struct command *row, const struct bytes *argv,
                                               uint32_t argc) {
    if (row->classify == NULL ||
        (row->class == COMMAND_CLASS_KEYS && databases_is_cluster(dispatcher->databases)))
        return row->class;
    return row->classify(argv, argc);
}

/* Completes the plan of a request without such a key. */
void plan_other_keys(struct dispatch_worker *worker, const struct session *session,
                     const struct command_request *request, struct plan *plan);

/* The plan's keys are valid until the next keys_append. */
static inline void plan_keys(struct dispatch_worker *worker, const struct session *session,
                             const struct command_request *request, struct plan *plan) {
    const struct command_entry *entry = request->entry;
    plan->flags = entry->row->flags;
    plan->checks = worker->command_checks[entry->id];
    if (UNLIKELY(!request->has_key)) {
        plan_other_keys(worker, session, request, plan);
        return;
    }
    plan->class = COMMAND_CLASS_KEYS;
    plan->keys = &request->key;
    plan->key_count = plan->lock_count = 1;
    plan->slot = request->key.slot;
}

/* Completes the plan of a script, or of an EXEC with scripts, by what they declare. That holds until
 * another thread stops the world. */
void plan_scripts(struct dispatch_worker *worker, const struct session *session,
                  const struct command_request *request, struct plan *plan);

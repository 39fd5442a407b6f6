/* The proxy of an offloaded request: what it copies from the client's session, and what goes back. */
#include <stddef.h>

#include "server/base/ledger.h"
#include "server/base/minmax.h"
#include "server/dispatch/execution/offload_internal.h"
#include "server/dispatch/session/long_reply.h"

/* Every field of struct session, in order, with what happens to it in a proxy:
 *
 *     CONSTANT, ARRAY  the request only reads it, which offload_merge asserts
 *     MERGED           offload_merge passes its change on to the origin
 *     PRIVATE          it is valid only in the proxy, or only while the request runs
 */
// clang-format off
#define SESSION_FIELDS(CONSTANT, ARRAY, MERGED, PRIVATE)                                            \
    CONSTANT(id) MERGED(reply) PRIVATE(out) PRIVATE(behind) PRIVATE(pushes) MERGED(db)             \
    CONSTANT(kind) PRIVATE(access) CONSTANT(block) CONSTANT(reply_mode) CONSTANT(debugging)        \
    CONSTANT(maintenance) CONSTANT(durability) PRIVATE(is_authenticated) MERGED(is_readonly)       \
    MERGED(is_asking) CONSTANT(is_aof_base) CONSTANT(is_of_valkey) CONSTANT(is_dry_run)            \
    CONSTANT(is_no_evict) CONSTANT(is_no_touch) CONSTANT(takes_redirects)                          \
    CONSTANT(is_import_source) CONSTANT(can_wait) CONSTANT(is_monitor) CONSTANT(is_unix_socket)    \
    CONSTANT(is_encrypted) PRIVATE(is_answering) CONSTANT(is_in_steps) PRIVATE(has_written)        \
    CONSTANT(has_blocked) CONSTANT(holds_fence) MERGED(close_after_reply) MERGED(close_now)        \
    MERGED(is_dirty) CONSTANT(name) CONSTANT(lib_name) CONSTANT(lib_version) PRIVATE(user)         \
    PRIVATE(grants) MERGED(transaction) MERGED(watches) CONSTANT(subscriptions)                    \
    ARRAY(subscribed) MERGED(kept_bytes) MERGED(tracking) CONSTANT(errors_when_blocked)             \
    CONSTANT(forwarding) CONSTANT(awaits_owners) CONSTANT(holds_output)                            \
    CONSTANT(watches_at_owner) CONSTANT(waiter) MERGED(long_reply) MERGED(waiting_write)           \
    CONSTANT(hold) PRIVATE(request_bytes) PRIVATE(reply_from) PRIVATE(input) PRIVATE(command)      \
    CONSTANT(created_ms) CONSTANT(active_ms) MERGED(write_position) MERGED(write_offset)           \
    MERGED(needs) CONSTANT(stream) MERGED(commands_run) MERGED(usage) MERGED(deferral)             \
    MERGED(stamp) ARRAY(peer) ARRAY(local) PRIVATE(forwarding_state) CONSTANT(origin_id)             \
    CONSTANT(password_tag) CONSTANT(awaits_login_since_ms) CONSTANT(is_login_overdue)              \
    CONSTANT(audit_record)
// clang-format on

#define FIELD_ZERO(field) (__typeof__((void)0, proxy->field)){0}, /* The comma drops _Atomic. */
#define ARRAY_ZERO(field) {0},
#define FIELD_IS_SAME(field)                                                                       \
    &&memcmp(&proxy->field, &before->field, sizeof(__typeof__(proxy->field))) == 0
#define FIELD_MAY_DIFFER(field)

#pragma GCC diagnostic error "-Wmissing-field-initializers"

/* This does not compile if struct session has a field that the list above lacks. */
static bool has_kept_constants(const struct session *proxy, const struct session *before) {
    const struct session listed = {SESSION_FIELDS(FIELD_ZERO, ARRAY_ZERO, FIELD_ZERO, FIELD_ZERO)};
    (void)listed;
    return true SESSION_FIELDS(FIELD_IS_SAME, FIELD_IS_SAME, FIELD_MAY_DIFFER, FIELD_MAY_DIFFER);
}

/* Other threads may set `is_dirty` at any time, so it is left out. */
static void copy_session(struct session *to, const struct session *from) {
    size_t head = offsetof(struct session, is_dirty);
    size_t tail = head + sizeof(from->is_dirty);
    memcpy(to, from, head);
    memcpy((char *)to + tail, (const char *)from + tail, sizeof(*from) - tail);
}

void offload_create_proxy(struct offload *offload, struct buffer *out, struct loans *loans) {
    struct session *origin = offload->origin;
    struct session *proxy = offload->proxy;
    ASSERT(origin->block == SESSION_NOT_BLOCKED && origin->long_reply == NULL);
    copy_session(proxy, origin);
    proxy->out = proxy->reply.out = out;
    proxy->reply.loans = loans;
    proxy->reply.lent_bytes = 0;
    proxy->reply.error_count = 0;
    proxy->reply.may_repeat = offload->grant.may_repeat;
    proxy->input = &offload->offer;
    proxy->needs = (struct ack_need){0};
    proxy->usage = (struct session_usage){0};
    proxy->stamp = (struct write_stamp){0};
    proxy->deferral = (struct deferral){.command = (uint32_t)origin->commands_run,
                                        .has_run = session_deferral(origin)->has_run};

    // The worker keeps using these, and may free them.
    proxy->behind = (struct buffer){.account = LEDGER_CLIENTS};
    proxy->pushes = NULL;
    proxy->forwarding_state = NULL;
    if (origin->tracking != NULL) {
        offload->tracking = (struct session_tracking){.mode = origin->tracking->mode,
                                                      .caching = origin->tracking->caching};
        proxy->tracking = &offload->tracking;
    }

    // The request changes these, so the origin gives them up.
    origin->waiting_write = NULL;
    offload->has_transaction = origin->transaction != NULL;
    offload->has_watches = offload->has_transaction && origin->watches != NULL;
    origin->transaction = NULL;
    *(offload->has_watches ? &origin->watches : &proxy->watches) = NULL;
    copy_session(&offload->before, proxy);
}

/* The rights of a session that runs no command change only while the world is stopped. A session that is
 * being closed no longer follows such changes, so its user may have been freed. */
bool offload_update_proxy(struct offload *offload) {
    const struct session *origin = offload->origin;
    struct session *proxy = offload->proxy;
    if (offload->is_cancelled) return false;
    proxy->user = origin->user;
    proxy->grants = origin->grants;
    proxy->access = origin->access;
    proxy->is_authenticated = origin->is_authenticated;
    proxy->is_dirty = origin->is_dirty;
    return true;
}

void offload_copy_user(struct offload *offload) {
    const struct dispatcher *dispatcher = offload->dispatcher;
    offload->has_own_user = offload->proxy->user != NULL;
    if (offload->has_own_user)
        dispatcher->hooks.copy_user(dispatcher->modules->acl, offload->proxy);
}

void offload_free_user(struct offload *offload) {
    if (offload->has_own_user) offload->dispatcher->hooks.free_user(offload->proxy);
    offload->has_own_user = false;
}

static void merge_reply_state(struct reply_writer *origin, const struct reply_writer *proxy) {
    origin->is_of_write = proxy->is_of_write;
    origin->is_muted |= proxy->is_cut;
    origin->is_cut |= proxy->is_cut;
    origin->lacking_bytes = proxy->lacking_bytes;
    origin->error_count += proxy->error_count;
}

static void merge_positions(const struct offload *offload) {
    struct session *origin = offload->origin;
    const struct session *proxy = offload->proxy;
    if (proxy->write_offset != offload->before.write_offset)
        origin->write_offset = proxy->write_offset;
    origin->write_position = max_u64(origin->write_position, proxy->write_position);
    ack_need_add(&origin->needs, &proxy->needs);
    write_stamp_add(&origin->stamp, &proxy->stamp);
}

static void merge_transaction(const struct offload *offload) {
    struct session *origin = offload->origin;
    const struct session *proxy = offload->proxy;
    origin->db = proxy->db;
    origin->is_readonly = proxy->is_readonly;
    origin->transaction = proxy->transaction;
    if (!offload->has_watches) return;
    origin->watches = proxy->watches;
    origin->kept_bytes -= offload->before.kept_bytes - proxy->kept_bytes;
    if (proxy->watches == NULL) origin->is_dirty = false;
}

/* Only the worker can rely on being woken after a state has changed, so it checks that state again. A timer
 * retries the other reasons. */
static void merge_deferral(const struct offload *offload) {
    struct deferral *origin = session_deferral(offload->origin);
    const struct deferral *proxy = &offload->proxy->deferral;
    origin->placement =
        offload->result == OFFLOAD_NEEDS_WORKER ? PLACEMENT_WORKER : PLACEMENT_ADMITTED;
    origin->has_run = proxy->has_run;
    origin->reason = proxy->reason >= WAIT_BRAKE ? proxy->reason : WAIT_NONE;
}

void offload_merge(struct offload *offload, struct dispatch_worker *worker) {
    struct session *origin = offload->origin;
    const struct session *proxy = offload->proxy;
    ASSERT(proxy->behind.len == 0 && has_kept_constants(proxy, &offload->before));
    merge_reply_state(&origin->reply, &proxy->reply);
    merge_positions(offload);
    if (offload->has_transaction) merge_transaction(offload);
    origin->close_after_reply |= proxy->close_after_reply;
    origin->close_now |= proxy->close_now && !offload->before.close_now;
    origin->waiting_write = proxy->waiting_write;
    origin->long_reply = proxy->long_reply;
    long_reply_resume(worker, origin);
    origin->usage.requests += proxy->usage.requests;
    origin->usage.ticks += proxy->usage.ticks;
    origin->usage.refusals += proxy->usage.refusals;
    origin->usage.errors += proxy->usage.errors;
    if (offload->result == OFFLOAD_DONE) {
        origin->commands_run++;
        origin->is_asking = proxy->is_asking;
        if (origin->tracking != NULL) tracking_after_command(origin);
    } else {
        merge_deferral(offload);
    }
    session_answered(origin);
}

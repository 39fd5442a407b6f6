/* Whole databases: counting, emptying, exchanging. */
#include <limits.h>

#include "server/base/archive_marks.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/modules.h"
#include "server/dispatch/session/blocking.h"
#include "server/dispatch/session/tracking.h"
#include "server/dispatch/session/transaction.h"
#include "server/journal/time_marks.h"
#include "server/keyspace/counts.h"
#include "server/types/generic/generic_internal.h"
#include "server/waiting/recent_changes.h"
#include "server/waiting/watches.h"

bool generic_refuse_if_moved(const struct command_context *context) {
    if (context->session->forwarding != FORWARDING_STREAM || context->is_exclusive) return false;
    const char *refusal =
        dispatcher_hooks(context_modules(context)->dispatcher)->refuse_moved(context->session);
    if (refusal != NULL) reply_error(context->reply, refusal);
    return refusal != NULL;
}

void generic_dbsize(struct command_context *context) {
    int64_t count = counts_read(context->databases, context->session->db).keys;
    if (!generic_refuse_if_moved(context)) reply_integer(context->reply, count);
}

/* Reads [ASYNC | SYNC]. False after an error reply. */
static bool parse_flush_mode(struct command_context *context, bool *out_lazy) {
    if (context->argc == 1) {
        *out_lazy = context->types->lazy_user_flush;
        return true;
    }
    bool is_async = context_argument_is(context, 1, "ASYNC");
    if (context->argc > 2 || (!is_async && !context_argument_is(context, 1, "SYNC"))) {
        reply_syntax_error(context->reply);
        return false;
    }
    *out_lazy = is_async;
    return true;
}

/* Tells an archive who has flushed. The mark precedes the transaction or script of the flush. */
static void mark_flusher(const struct command_context *context) {
    const struct command_modules *modules = context_modules(context);
    if (!context->is_journaled || !context->is_primary || !journal_is_dated(modules->journal))
        return;
    const struct bytes argv[ARCHIVE_MARK_ARGC] = {
        BYTES_LITERAL("REPLCONF"),
        BYTES_LITERAL("GETACK"),
        BYTES_LITERAL("*"),
        BYTES_LITERAL(MARK_FLUSHER_NAME),
        dispatcher_hooks(modules->dispatcher)->user_name(context->session),
        BYTES_LITERAL("FROM"),
        bytes_of_text(context->session->peer)};
    journal_queue_mark(modules->journal, argv, ARRAY_COUNT(argv));
}

/* Propagated even when the databases were empty: a replica may have keys that the primary does not
 * have. */
static void finish_flush(struct command_context *context, uint32_t db) {
    const struct catalog_hooks *catalog = context_modules(context)->catalog_hooks;
    mark_flusher(context);
    blocking_note_all(context->worker);
    tracking_flush(context_modules(context)->dispatcher);
    context->changes++;
    context->keyspace = databases_whole(context->databases, context->session->db);
    if (catalog != NULL) catalog->flushed(context, db);
    reply_ok(context->reply);
}

void generic_flushdb(struct command_context *context) {
    bool is_lazy;
    if (!parse_flush_mode(context, &is_lazy)) return;
    watches_touch_databases(context->databases, context->session->db, context->session->db);
    recent_changes_forget(transaction_recent_changes(context_modules(context)->dispatcher));
    context->changes += databases_flush(context->databases, context->session->db, is_lazy);
    finish_flush(context, context->session->db);
}

void generic_flushall(struct command_context *context) {
    bool is_lazy;
    if (!parse_flush_mode(context, &is_lazy)) return;
    watches_touch_all(context->databases);
    recent_changes_forget(transaction_recent_changes(context_modules(context)->dispatcher));
    DATABASES_EACH (context->databases, db)
        context->changes += databases_flush(context->databases, db, is_lazy);
    finish_flush(context, CATALOG_ALL_DATABASES);
    dispatcher_note_flushed(context_modules(context)->dispatcher, context);
}

/* Reads an index of SWAPDB, whose error texts say which one is wrong. */
static bool parse_swap_index(struct command_context *context, uint32_t argument, const char *error,
                             int64_t *out) {
    return context_integer_in(context, argument, INT_MIN, INT_MAX, out, error);
}

void generic_swapdb(struct command_context *context) {
    if (databases_is_cluster(context->databases)) {
        reply_error(context->reply, "ERR SWAPDB is not allowed in cluster mode");
        return;
    }
    int64_t a, b;
    if (!parse_swap_index(context, 1, "ERR invalid first DB index", &a)) return;
    if (!parse_swap_index(context, 2, "ERR invalid second DB index", &b)) return;
    int64_t count = context_database_count(context);
    if (a < 0 || a >= count || b < 0 || b >= count) {
        reply_error(context->reply, "ERR DB index is out of range");
        return;
    }
    if (a != b) {
        watches_touch_databases(context->databases, (unsigned)a, (unsigned)b);
        recent_changes_forget(transaction_recent_changes(context_modules(context)->dispatcher));
        tracking_flush(context_modules(context)->dispatcher);
        databases_swap(context->databases, (unsigned)a, (unsigned)b);
        blocking_note_all(context->worker);
        context->keyspace = databases_whole(context->databases, context->session->db);
    }
    context->changes++;
    reply_ok(context->reply);
}

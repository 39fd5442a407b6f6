/* RENAME, COPY, MOVE: give a value another name or another database. */
#include <limits.h>

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/modules.h"
#include "server/keyspace/large_keys.h"
#include "server/structs/body.h"
#include "server/types/generic/generic.h"
#include "server/types/generic/generic_internal.h"

#define SAME_OBJECT_ERROR "ERR source and destination objects are the same"

bool generic_database(struct command_context *context, uint32_t argument, unsigned *out) {
    int64_t db;
    if (!context_integer_in(context, argument, INT_MIN, INT_MAX, &db, NULL)) return false;
    if (db < 0 || db >= context_database_count(context)) {
        reply_error(context->reply, "ERR DB index is out of range");
        return false;
    }
    *out = (unsigned)db;
    return true;
}

static bool has_embedded_body(const struct record *record) {
    unsigned type = record_type(record);
    return type != RECORD_STRING && type <= RECORD_EMBEDDING_TYPE_MAX && body_is_embedded(record);
}

/* Removes the source, renames its record, and stores it in place of the target. Entries are looked
 * up again after each change, since a change may move other entries. */
static void rename_record(struct command_context *context, const struct key *source,
                          const struct key *target) {
    struct table_entry entry;
    bool was_there = context_find_for_write(context, target, &entry);
    unsigned old_type = was_there ? record_type(entry.record) : 0;
    if (was_there) generic_delete(context, target, &entry, context->types->lazy_server_del);
    bool is_there = context_find_for_write(context, source, &entry);
    ASSERT(is_there);
    struct record *record = context_detach(context, source, &entry);
    unsigned new_type = record_type(record);
    bool may_be_large = !has_embedded_body(record);
    record = record_with_key(record, target->name);
    context_insert_take(context, target, record);
    if (may_be_large) large_keys_rename(context->databases, source, target, record);
    context_changed(context, source, EVENT_GENERIC, "rename_from");
    context_changed(context, target, EVENT_GENERIC, "rename_to");
    if (was_there) context_overwritten(context, target, old_type, new_type);
    context->changes--; // One change, of two keys.
}

static void rename_key(struct command_context *context, bool only_if_absent) {
    struct key source = context_key(context, 0);
    struct key target = context_key(context, 1);
    if (!context_peek(context, &source)) {
        reply_error(context->reply, "ERR no such key");
        return;
    }
    bool is_same = bytes_equal(source.name, target.name);
    if (only_if_absent && (is_same || context_peek(context, &target))) {
        reply_integer(context->reply, 0);
        return;
    }
    const struct data_type_links *links =
        databases_type(context->databases, context_peek(context, &source))->links;
    if (!is_same && links != NULL && !links->rename(context, &source, &target)) return;
    if (!is_same) rename_record(context, &source, &target);
    if (only_if_absent)
        reply_integer(context->reply, 1);
    else
        reply_ok(context->reply);
}

void generic_rename(struct command_context *context) {
    rename_key(context, false);
}

void generic_renamenx(struct command_context *context) {
    rename_key(context, true);
}

/* Only the slot that a key has in the session's database is routed and locked. False after an error
 * reply. */
static bool keeps_slot(struct command_context *context, unsigned db) {
    const struct unsharded *list = databases_unsharded(context->databases);
    if (db == context->session->db ||
        (!unsharded_has(list, db) && !unsharded_has(list, context->session->db)))
        return true;
    reply_error(context->reply,
                "CROSSSLOT Keys can't be moved or copied into or out of a database of "
                "cluster-unsharded-databases. Use DUMP and RESTORE");
    return false;
}

struct copy_options {
    unsigned db;
    bool replace;
};

static bool parse_copy_options(struct command_context *context, struct copy_options *out) {
    *out = (struct copy_options){.db = context->session->db};
    for (uint32_t i = 3; i < context->argc; i++) {
        if (context_argument_is(context, i, "REPLACE")) {
            out->replace = true;
        } else if (context_argument_is(context, i, "DB") && i + 1 < context->argc) {
            i++;
            if (!generic_database(context, i, &out->db)) return false;
        } else {
            reply_syntax_error(context->reply);
            return false;
        }
    }
    return true;
}

/* A copy with the target's name and the same deadline. */
static struct record *copy_record(struct command_context *context, const struct record *record,
                                  struct bytes name) {
    const struct data_type *type = databases_type(context->databases, record);
    int64_t deadline_ms = record_deadline_ms(record);
    struct record *copy = type->copy(record, name);
    if (type->links != NULL) type->links->drop(copy);
    return deadline_ms ? record_with_deadline(copy, true, deadline_ms) : copy;
}

/* Redis can't copy a vector set, which is a module's value there. So its replicas and the
 * append-only file get a RESTORE. */
static bool is_copied_by_restore(struct command_context *context, const struct record *record) {
    if (databases_type(context->databases, record)->rdb_type(record) != RDB_TYPE_MODULE)
        return false;
    bool has_foreign_readers =
        context->is_journaled && journal_has_foreign_readers(context_modules(context)->journal);
    return has_foreign_readers || context_log_own_effects(context);
}

static void propagate_copy(struct command_context *context, const struct key *target,
                           const struct record *copy, struct bytes payload) {
    char digits[NUMBER_TEXT_MAX];
    const struct bytes words[] = {
        BYTES_LITERAL("RESTORE"),
        target->name,
        bytes_of(digits, number_format_i64(record_deadline_ms(copy), digits)),
        payload,
        BYTES_LITERAL("REPLACE"),
        BYTES_LITERAL("ABSTTL")};
    context_propagate(context, words, ARRAY_COUNT(words));
}

static bool has_room_for_copy(struct command_context *context, const struct record *record,
                              size_t payload_len) {
    if (!pressure_is_limited()) return true;
    const struct data_type *type = databases_type(context->databases, record);
    return command_room_require_effects(context, payload_len + context_arguments_len(context),
                                        mem_padded_size(type->memory_used(record)) +
                                            context->argv[2].len);
}

void generic_copy(struct command_context *context) {
    struct key source = context_key(context, 0);
    struct key target = context_key(context, 1);
    struct copy_options options;
    if (!parse_copy_options(context, &options) || !keeps_slot(context, options.db)) return;
    if (options.db == context->session->db && bytes_equal(source.name, target.name)) {
        reply_error(context->reply, SAME_OBJECT_ERROR);
        return;
    }
    struct keyspace *own = context->keyspace;
    struct keyspace *other = context_keyspace(context, options.db, &target);

    /* Deletes an expired target first: doing so later could move the source's record. */
    context->keyspace = other;
    bool is_taken = context_peek(context, &target) != NULL;
    context->keyspace = own;
    const struct record *record = context_find(context, &source);
    if (!record || (is_taken && !options.replace)) {
        reply_integer(context->reply, 0);
        return;
    }
    struct buffer payload = {0};
    if ((is_copied_by_restore(context, record) &&
         !generic_try_payload(context, record, &payload)) ||
        !has_room_for_copy(context, record, payload.len))
        return buffer_deinit(&payload);
    struct record *copy = copy_record(context, record, target.name);
    const struct data_type *type = databases_type(context->databases, copy);
    if (payload.len > 0 && type->links != NULL) { // The original's payload has its links.
        buffer_deinit(&payload);
        generic_write_payload(type, copy, context->types, &payload);
    }
    context->keyspace = other;
    struct table_entry entry;
    bool was_there = context_find_for_write(context, &target, &entry);
    unsigned old_type = was_there ? record_type(entry.record) : 0;
    if (was_there) generic_delete(context, &target, &entry, context->types->lazy_server_del);
    if (payload.len > 0) propagate_copy(context, &target, copy, buffer_view(&payload));
    buffer_deinit(&payload);
    context_insert_take(context, &target, copy);
    context_changed(context, &target, EVENT_GENERIC, "copy_to");
    if (was_there) context_overwritten(context, &target, old_type, record_type(copy));
    context->keyspace = own;
    reply_integer(context->reply, 1);
}

/* Replicas and files get MOVE with REPLACE as a deletion and a plain MOVE, which every server knows. */
static void replace_target(struct command_context *context, const struct key *key,
                           struct keyspace *other, unsigned new_type) {
    struct keyspace *own = context->keyspace;
    struct table_entry entry;
    (void)context_log_own_effects(context);
    context->keyspace = other;
    if (context_find_for_write(context, key, &entry)) {
        bool is_lazy = context->types->lazy_server_del;
        context_overwritten(context, key, record_type(entry.record), new_type);
        generic_delete(context, key, &entry, is_lazy);
        const struct bytes effect[] = {bytes_of_text(is_lazy ? "UNLINK" : "DEL"), key->name};
        context_propagate(context, effect, ARRAY_COUNT(effect));
    }
    context->keyspace = own;
    context_propagate(context, context->argv, 3);
}

void generic_move(struct command_context *context) {
    unsigned db;
    if (!generic_database(context, 2, &db) || !keeps_slot(context, db)) return;
    if (db == context->session->db) {
        reply_error(context->reply, SAME_OBJECT_ERROR);
        return;
    }
    struct key key = context_key(context, 0);
    struct keyspace *own = context->keyspace;
    struct keyspace *other = context_keyspace(context, db, &key);
    context->keyspace = other;
    bool is_taken = context_peek(context, &key) != NULL;
    context->keyspace = own;

    struct table_entry entry;
    bool replaces = context->argc > 3;
    if ((is_taken && !replaces) || !context_find_for_write(context, &key, &entry)) {
        reply_integer(context->reply, 0);
        return;
    }
    struct record *record = context_detach(context, &key, &entry);
    if (replaces) replace_target(context, &key, other, record_type(record));
    context->keyspace = other;
    context_insert_take(context, &key, record);
    context->keyspace = own;
    context_changed(context, &key, EVENT_GENERIC, "move_from");
    context->keyspace = other;
    context_changed(context, &key, EVENT_GENERIC, "move_to");
    context->changes--; // One change, of two keys.
    context->keyspace = own;
    reply_integer(context->reply, 1);
}

#include "server/script/undo.h"

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/types/generic/generic.h"

enum { SAVED_BYTES_MAX = 64 * 1024 };

struct saved_key {
    struct saved_key *next;
    struct record *copy; /* NULL: the key did not exist. */
    struct key key;
    uint32_t db;
    uint8_t name[];
};

static bool is_saved(const struct script_undo *undo, uint32_t db, const struct key *key) {
    for (const struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        if (saved->key.order == key->order && saved->db == db &&
            bytes_equal(saved->key.name, key->name))
            return true;
    }
    return false;
}

static bool save(struct script_undo *undo, struct command_context *context, const struct key *key) {
    if (is_saved(undo, context->session->db, key)) return true;
    const struct record *record = context_peek(context, key);
    const struct data_type *type =
        record == NULL ? NULL : databases_type(context->databases, record);
    undo->bytes += sizeof(struct saved_key) + key->name.len;
    if (record != NULL)
        undo->bytes += mem_usable_size(record) + data_type_save_effort(type, record);
    if (undo->bytes > SAVED_BYTES_MAX) return false;
    struct saved_key *saved = ledger_alloc(LEDGER_SCRIPTS, sizeof(*saved) + key->name.len);
    *saved = (struct saved_key){.next = undo->keys, .key = *key, .db = context->session->db};
    bytes_put(saved->name, key->name);
    saved->key.name.data = saved->name;
    undo->keys = saved;
    if (record == NULL) return true;
    saved->copy = type->copy(record, key->name);
    if (record_has_deadline(record))
        saved->copy = record_with_deadline(saved->copy, true, record_deadline_ms(record));
    return true;
}

/* A flush, MOVE, and COPY with a database change more than their keys. */
static bool keeps_to_keys(const struct command_context *context) {
    const struct command *row = context->command;
    return context->key_count > 0 && (row->databases == DATABASES_SELECTED ||
                                      (row->databases == DATABASES_OPTION && context->argc < 5));
}

void script_undo_save(struct script_undo *undo, struct command_context *context) {
    undo->is_incomplete |= !keeps_to_keys(context);
    for (uint32_t i = 0; i < context->key_count && !undo->is_incomplete; i++)
        undo->is_incomplete = !save(undo, context, &context->keys[i]);
}

static void propagate(struct command_context *context, const struct saved_key *saved) {
    const struct record *copy = saved->copy;
    if (copy == NULL) {
        context_propagate(context, (struct bytes[]){BYTES_LITERAL("DEL"), saved->key.name}, 2);
        return;
    }
    struct buffer payload = {0};
    char digits[NUMBER_TEXT_MAX];
    generic_write_payload(databases_type(context->databases, copy), copy, context->types, &payload);
    const struct bytes words[] = {
        BYTES_LITERAL("RESTORE"),
        saved->key.name,
        bytes_of(digits, number_format_i64(record_deadline_ms(copy), digits)),
        buffer_view(&payload),
        BYTES_LITERAL("REPLACE"),
        BYTES_LITERAL("ABSTTL")};
    context_propagate(context, words, ARRAY_COUNT(words));
    buffer_deinit(&payload);
}

static void put_back(struct command_context *context, struct saved_key *saved) {
    struct table_entry entry;
    bool exists = context_find_for_write(context, &saved->key, &entry);
    if (!exists && saved->copy == NULL) return;
    if (exists) context_unlink(context, &saved->key, &entry);
    propagate(context, saved);
    if (saved->copy != NULL) context_insert_take(context, &saved->key, saved->copy);
    context_changed(context, &saved->key, EVENT_GENERIC, saved->copy != NULL ? "restore" : "del");
    saved->copy = NULL;
}

bool script_undo_apply(struct script_undo *undo, struct command_context *outer) {
    if (undo->is_incomplete) return false;
    struct keyspace *own = outer->keyspace;
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        outer->keyspace = context_keyspace(outer, saved->db, &saved->key);
        put_back(outer, saved);
    }
    outer->keyspace = own;
    return true;
}

void script_undo_deinit(struct script_undo *undo, struct databases *databases) {
    while (undo->keys != NULL) {
        struct saved_key *saved = undo->keys;
        undo->keys = saved->next;
        if (saved->copy != NULL) keyspace_destroy_record(databases, saved->copy, false);
        ledger_free(LEDGER_SCRIPTS, saved);
    }
}

#include "server/script/undo.h"

#include "server/base/ledger.h"
#include "server/base/number.h"
#include "server/command/entry.h"
#include "server/dispatch/dispatch.h"
#include "server/types/generic/generic.h"
#include "server/waiting/slot_index.h"

enum {
    CHECK_STEP_BYTES = 1 << 20,
    MESSAGE_BYTES_MAX = 64 << 20, /* A script may publish without end. */
    RESTORE_COPIES = 4, /* The value, its payload, the effect, and that again in the journal. */
};

struct saved_key {
    struct slot_index_node node; /* Must be first. */
    struct saved_key *next;
    struct old_value value;
    struct key key;
    uint32_t db;
    uint8_t name[];
};

void script_undo_begin(struct script_undo *undo, struct command_context *outer) {
    undo->outer = outer;
    held_messages_begin(&undo->messages, outer);
}

void script_undo_end(struct script_undo *undo) {
    if (undo->outer == NULL) return;
    while (undo->keys != NULL) {
        struct saved_key *saved = undo->keys;
        undo->keys = saved->next;
        slot_index_remove(&undo->index, &saved->node);
        old_value_deinit(&saved->value, undo->outer->databases);
        ledger_free(LEDGER_SCRIPTS, saved);
    }
    old_values_deinit(&undo->values);
    held_messages_end(&undo->messages, false);
    undo->outer = NULL;
}

static bool has_room(size_t bytes) {
    return bytes < CHECK_STEP_BYTES || ledger_headroom(bytes) >= bytes;
}

/* Nearly all scripts stay on their node, so they must not fail for the memory of their undo. */
static bool can_go_on(struct script_undo *undo) {
    if (undo->outer == NULL) return false;
    size_t message_bytes = undo->messages.queue.len;
    size_t bytes = undo->key_bytes + old_values_memory_used(&undo->values) + message_bytes;
    if (bytes < undo->checked_bytes + CHECK_STEP_BYTES) return true;
    undo->checked_bytes = bytes;
    if (message_bytes <= MESSAGE_BYTES_MAX && has_room(bytes)) return true;
    script_undo_end(undo);
    return false;
}

/* -- saving -- */

static bool is_saved(const struct script_undo *undo, uint32_t db, const struct key *key) {
    for (const struct slot_index_node *node = slot_index_find(undo->index, key->order);
         node != NULL; node = slot_index_find_next(node)) {
        const struct saved_key *saved = (const struct saved_key *)node;
        if (saved->db == db && bytes_equal(saved->key.name, key->name)) return true;
    }
    return false;
}

/* A key of context->keyspace. `record` is NULL if it does not exist. */
static void save(struct script_undo *undo, const struct command_context *context,
                 const struct key *key, const struct record *record) {
    uint32_t db = context_database(context);
    if (!can_go_on(undo) || is_saved(undo, db, key)) return;
    struct saved_key *saved = ledger_alloc(LEDGER_SCRIPTS, sizeof(*saved) + key->name.len);
    *saved =
        (struct saved_key){.node.order = key->order, .next = undo->keys, .key = *key, .db = db};
    bytes_put(saved->name, key->name);
    saved->key.name.data = saved->name;
    undo->keys = saved;
    undo->key_bytes += sizeof(*saved) + key->name.len;
    slot_index_add(&undo->index, &saved->node);
    if (record != NULL) old_value_init(&saved->value, &undo->values, context, key->slot, record);
}

static void save_keys(struct script_undo *undo, struct command_context *context) {
    for (uint32_t i = 0; i < context->key_count; i++)
        save(undo, context, &context->keys[i], context_peek(context, &context->keys[i]));
}

/* The target database of MOVE or COPY. False: there is none, or the command will refuse it. */
static bool find_other_database(const struct command_context *context, uint32_t *out_db) {
    uint32_t at = context->command->databases == DATABASES_SECOND ? 2 : 0;
    for (uint32_t i = 3; context->command->databases == DATABASES_OPTION && i + 1 < context->argc;
         i++) {
        if (context_argument_is(context, i, "DB")) at = i + 1;
    }
    int64_t db;
    if (at == 0 || !number_parse_i64(context->argv[at], &db) || db < 0 ||
        db >= context_database_count(context))
        return false;
    const struct unsharded *list = databases_unsharded(context->databases);
    if (unsharded_has(list, (uint32_t)db) || unsharded_has(list, context->session->db))
        return false;
    *out_db = (uint32_t)db;
    return true;
}

struct database_walk {
    struct script_undo *undo;
    const struct command_context *context;
};

static void save_record(void *arg, struct record *record) {
    const struct database_walk *walk = arg;
    const struct key key = context_key_anywhere(walk->context, record_key(record));
    save(walk->undo, walk->context, &key, record);
}

static void save_before_flush(struct script_undo *undo, struct command_context *context) {
    DATABASES_EACH (context->databases, db) {
        if (db != context->session->db && context->command->databases != DATABASES_ALL) continue;
        context->keyspace = databases_whole(context->databases, db);
        for (unsigned slot = keyspace_next_slot(context->keyspace, 0); slot < SLOT_COUNT;
             slot = keyspace_next_slot(context->keyspace, slot + 1)) {
            if (databases_is_hidden(context->databases, (uint16_t)slot)) continue;
            table_walk(context_slot_table(context, slot), 0, 0,
                       databases_hasher(context->databases), save_record,
                       &(struct database_walk){undo, context});
        }
    }
}

void script_undo_prepare(struct script_undo *undo, struct command_context *context) {
    if (!can_go_on(undo) || (context->command->flags & COMMAND_WRITE) == 0) return;
    struct keyspace *own = context->keyspace;
    uint32_t db;
    if (context->request->entry->has_keys) {
        save_keys(undo, context);
        if (find_other_database(context, &db)) {
            context->keyspace = context_keyspace(context, db, &context->keys[0]);
            save_keys(undo, context);
        }
    } else if (context->is_exclusive) {
        save_before_flush(undo, context);
    } else {
        script_undo_end(undo);
    }
    context->keyspace = own;
}

/* -- putting back -- */

static void propagate(struct command_context *context, struct bytes name,
                      const struct record *record) {
    if (record == NULL) {
        context_propagate(context, (struct bytes[]){BYTES_LITERAL("DEL"), name}, 2);
        return;
    }
    struct buffer payload = {0};
    char digits[NUMBER_TEXT_MAX];
    generic_write_payload(databases_type(context->databases, record), record, context->types,
                          &payload);
    const struct bytes words[] = {
        BYTES_LITERAL("RESTORE"),
        name,
        bytes_of(digits, number_format_i64(record_deadline_ms(record), digits)),
        buffer_view(&payload),
        BYTES_LITERAL("REPLACE"),
        BYTES_LITERAL("ABSTTL")};
    context_propagate(context, words, ARRAY_COUNT(words));
    buffer_deinit(&payload);
}

/* Without keyspace events, since those of the script were dropped. */
static void put_back(struct command_context *context, struct saved_key *saved) {
    struct table_entry entry;
    bool exists = context_find_for_write(context, &saved->key, &entry);
    if (exists) context_unlink(context, &saved->key, &entry);
    struct record *record = old_value_detach(&saved->value);
    if (!exists && record == NULL) return;
    if (context->is_journaled) propagate(context, saved->key.name, record);
    if (record != NULL) keyspace_insert_take(context->keyspace, &saved->key, record);
    context_changed(context, &saved->key, EVENT_GENERIC, NULL);
}

bool script_undo_apply(struct script_undo *undo) {
    struct command_context *outer = undo->outer;
    if (outer == NULL || !has_room(RESTORE_COPIES * undo->values.whole_bytes)) return false;
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        if (!old_value_build(&saved->value, &undo->values, outer)) return false;
    }
    held_messages_end(&undo->messages, true);
    struct keyspace *own = outer->keyspace;
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        outer->keyspace = context_keyspace(outer, saved->db, &saved->key);
        put_back(outer, saved);
    }
    outer->keyspace = own;
    return true;
}

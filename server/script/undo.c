#include "server/script/undo.h"

#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/command/entry.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/linked_keys.h"
#include "server/dispatch/execution/scripted.h"
#include "server/dispatch/session/exec_undo.h"
#include "server/index/schema/definitions.h"
#include "server/resp/request.h"
#include "server/waiting/slot_index.h"

#define NO_ROOM(what)                                                                              \
    "OOM The script was undone: " what " until it ends, in case it needs another shard."
#define NO_ROOM_FOR_VALUES NO_ROOM("the memory limit is too low to keep what it overwrites")
#define NO_ROOM_FOR_MESSAGES                                                                       \
    NO_ROOM("script-memory-limit or the memory limit is too low to keep its messages")

enum key_change { KEY_UNCHANGED, KEY_DEADLINE_CHANGED, KEY_VALUE_CHANGED };

struct saved_key {
    struct slot_index_node node; /* Must be first. */
    struct saved_key *next;
    struct old_value value;
    struct key key;
    struct saved_key *next_touched;
    enum key_change change; /* Before the latest command. */
    bool is_touched;
    uint32_t db;
    uint8_t name[];
};

void script_undo_begin(struct script_undo *undo, struct command_context *outer,
                       uint64_t message_bytes_max) {
    undo->outer = outer;
    undo->message_bytes_max = message_bytes_max;
    undo->first_effect = undo->next_effect = outer->unit->count;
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
    if (undo->indexes != NULL) definitions_deinit(undo->indexes);
    mem_free(undo->indexes);
    undo->indexes = NULL;
    journal_unit_deinit(&undo->lasting);
    held_messages_end(&undo->messages, false);
    undo->outer = NULL;
}

/* A script that keeps little is never refused, however full the server is. */
static const char *check_room(struct script_undo *undo) {
    const struct buffer *messages = &undo->messages.queue;
    if (undo->key_bytes + old_values_memory_used(&undo->values) + messages->len < COMMAND_ROOM_STEP)
        return NULL;
    if (undo->message_bytes_max != 0 && messages->len > undo->message_bytes_max)
        return NO_ROOM_FOR_MESSAGES;
    int64_t bytes = mem_thread_bytes() + (int64_t)messages->len;
    if (llabs(bytes - undo->checked_bytes) < COMMAND_ROOM_STEP) return NULL;
    undo->checked_bytes = bytes;
    // Sending copies them. No key is evicted for that, since a script may publish without end.
    if (messages->len >= COMMAND_ROOM_STEP && !pressure_fits(PRESSURE_WORK, messages->len))
        return NO_ROOM_FOR_MESSAGES;
    return command_room_make(COMMAND_ROOM_STEP) ? NULL : NO_ROOM_FOR_VALUES;
}

static bool can_go_on(struct script_undo *undo) {
    if (undo->refusal == NULL) undo->refusal = check_room(undo);
    return undo->refusal == NULL;
}

static uint64_t order_of(const struct script_undo *undo, struct bytes name) {
    return XXH3_64bits_withSeed(name.data, name.len, databases_seed(undo->outer->databases));
}

static struct saved_key *find_saved(const struct script_undo *undo, uint32_t db,
                                    struct bytes name) {
    for (struct slot_index_node *node = slot_index_find(undo->index, order_of(undo, name));
         node != NULL; node = slot_index_find_next(node)) {
        struct saved_key *saved = (struct saved_key *)node;
        if (saved->db == db && bytes_equal(saved->key.name, name)) return saved;
    }
    return NULL;
}

/* -- what has changed --
 *
 * Putting a large value back takes time in proportion to its size. A producer that is refused again and again has
 * usually not changed its queue, or only the expiry time. */

static void touch(struct script_undo *undo, struct saved_key *saved) {
    if (saved->is_touched) return;
    saved->is_touched = true;
    saved->next_touched = undo->touched;
    undo->touched = saved;
}

/* After a command. */
static void note_changes(struct script_undo *undo) {
    enum key_change change = scripted_count_changes(undo->outer) == undo->touched_at ? KEY_UNCHANGED
                             : undo->sets_only_deadline ? KEY_DEADLINE_CHANGED
                                                        : KEY_VALUE_CHANGED;
    for (; undo->touched != NULL; undo->touched = undo->touched->next_touched) {
        undo->touched->is_touched = false;
        if (undo->touched->change < change) undo->touched->change = change;
    }
    undo->touched_at = scripted_count_changes(undo->outer);
}

static bool sets_only_deadline(const struct command *row) {
    return row->group == GROUP_GENERIC &&
           (strstr(row->name, "expire") != NULL || strcmp(row->name, "persist") == 0);
}

/* -- effects -- */

static size_t start_of_effect(const struct journal_unit *unit, uint32_t index) {
    return index == 0 ? 0 : unit->effects[index - 1].end;
}

/* For the effect of an expiry or a read, which names its key first. */
static bool is_on_saved_key(const struct script_undo *undo, uint32_t index) {
    const struct journal_unit *unit = undo->outer->unit;
    const struct request_limits limits = {.bulk_max = UINT64_MAX, .is_authenticated = true};
    struct bytes wire = bytes_from(buffer_view(&unit->bytes), start_of_effect(unit, index));
    struct request words = {0};
    size_t need;
    enum request_result parsed = request_parse(&words, wire, &limits, &wire.len, &need);
    ASSERT(parsed == REQUEST_COMPLETE && words.argc > 1);
    bool is_found = find_saved(undo, unit->effects[index].db, words.argv[1]) != NULL;
    request_deinit(&words);
    return is_found;
}

/* A key gets the value that it had when it was saved. Replicas need what happened to it before. */
static void note_effects(struct script_undo *undo) {
    const struct journal_unit *unit = undo->outer->unit;
    for (; undo->next_effect < unit->count; undo->next_effect++) {
        uint32_t index = undo->next_effect;
        if ((!undo->is_writing || unit->effects[index].is_servers_own) &&
            !is_on_saved_key(undo, index))
            journal_unit_add_effects(&undo->lasting, unit, index, index + 1);
    }
}

static void drop_effects(struct script_undo *undo) {
    struct journal_unit *unit = undo->outer->unit;
    note_effects(undo);
    unit->count = undo->first_effect;
    unit->bytes.len = start_of_effect(unit, unit->count);
    journal_unit_add_effects(unit, &undo->lasting, 0, undo->lasting.count);
    context_propagate_nothing(undo->outer);
}

/* -- saving -- */

/* A key of context->keyspace. `record` is NULL if it does not exist. */
static void save(struct script_undo *undo, const struct command_context *context,
                 const struct key *key, const struct record *record) {
    uint32_t db = context_database(context);
    note_effects(undo);
    if (!can_go_on(undo)) return;
    struct saved_key *saved = find_saved(undo, db, key->name);
    if (saved != NULL) return touch(undo, saved);
    saved = ledger_alloc(LEDGER_SCRIPTS, sizeof(*saved) + key->name.len);
    *saved = (struct saved_key){
        .node.order = order_of(undo, key->name), .next = undo->keys, .key = *key, .db = db};
    bytes_put(saved->name, key->name);
    saved->key.name.data = saved->name;
    undo->keys = saved;
    touch(undo, saved);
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
    struct command_context *context;
};

static void save_record(void *arg, struct record *record) {
    const struct database_walk *walk = arg;
    const struct key key = context_key_anywhere(walk->context, record_key(record));
    save(walk->undo, walk->context, &key, record);
}

static void save_linked_key(void *arg, const struct key *key) {
    const struct database_walk *walk = arg;
    save(walk->undo, walk->context, key, context_peek(walk->context, key));
}

static void save_indexes(struct script_undo *undo, const struct command_modules *modules) {
    const struct catalog_hooks *hooks = modules->catalog_hooks;
    if (undo->indexes != NULL || hooks == NULL || !hooks->has_indexes(modules->catalog)) return;
    undo->indexes = mem_alloc(sizeof(*undo->indexes));
    *undo->indexes = definitions_copy(hooks->view(modules->catalog));
}

static void save_before_flush(struct script_undo *undo, struct command_context *context) {
    save_indexes(undo, context_modules(context));
    DATABASES_EACH (context->databases, db) {
        if (db != context->session->db && context->command->databases != DATABASES_ALL) continue;
        context->keyspace = databases_whole(context->databases, db);
        for (unsigned slot = keyspace_next_slot(context->keyspace, 0); slot < SLOT_COUNT;
             slot = keyspace_next_slot(context->keyspace, slot + 1)) {
            if (databases_is_hidden(context->databases, (uint16_t)slot)) continue;
            command_room_spare_slot(context, (uint16_t)slot);
            table_walk(context_slot_table(context, slot), 0, 0,
                       databases_hasher(context->databases), save_record,
                       &(struct database_walk){undo, context});
        }
    }
}

bool script_undo_covers(const struct command_context *context) {
    const struct command *row = context->command;
    return (row->flags & COMMAND_WRITE) == 0 || context->request->entry->has_keys ||
           strcmp(row->name, "flushdb") == 0 || strcmp(row->name, "flushall") == 0;
}

/* A read may delete expired fields of a saved key. */
static void touch_read_keys(struct script_undo *undo, const struct command_context *context) {
    for (uint32_t i = 0; undo->keys != NULL && i < context->key_count; i++) {
        struct saved_key *saved = find_saved(undo, context->session->db, context->keys[i].name);
        if (saved != NULL) touch(undo, saved);
    }
}

const char *script_undo_prepare(struct script_undo *undo, struct command_context *context) {
    note_effects(undo);
    note_changes(undo);
    undo->sets_only_deadline = sets_only_deadline(context->command);
    if ((context->command->flags & COMMAND_WRITE) == 0) touch_read_keys(undo, context);
    undo->is_writing = (context->command->flags & COMMAND_WRITE) != 0;
    if (!can_go_on(undo) || !undo->is_writing) return undo->refusal;
    struct keyspace *own = context->keyspace;
    uint32_t db;
    if (context->request->entry->has_keys) {
        save_keys(undo, context);
        linked_keys_each(context, save_linked_key, &(struct database_walk){undo, context});
        if (find_other_database(context, &db)) {
            context->keyspace = context_keyspace(context, db, &context->keys[0]);
            save_keys(undo, context);
        }
    } else if (context->is_exclusive) {
        save_before_flush(undo, context);
    } else {
        undo->refusal = "ERR This command is not allowed from a script that may need another shard";
    }
    context->keyspace = own;
    return undo->refusal;
}

/* -- putting back -- */

/* Without keyspace events, since those of the script are dropped. */
static void remove_new_value(struct command_context *context, const struct saved_key *saved) {
    struct table_entry entry;
    context->keyspace = context_keyspace(context, saved->db, &saved->key);
    if (keyspace_look_up(context->keyspace, &saved->key, &entry) == NULL) return;
    keyspace_before_change(context->keyspace, &saved->key, entry.record);
    keyspace_delete(context->keyspace, &saved->key, &entry, false);
    context_changed(context, &saved->key, EVENT_GENERIC, NULL);
}

static void put_back(struct script_undo *undo, struct saved_key *saved) {
    struct command_context *context = undo->outer;
    context->keyspace = context_keyspace(context, saved->db, &saved->key);
    struct record *record =
        old_value_detach(&saved->value, &undo->values, context, saved->key.name);
    if (record == NULL) return;
    keyspace_insert_take(context->keyspace, &saved->key, record);
    context_changed(context, &saved->key, EVENT_GENERIC, NULL);
}

/* For a large value that is still in place. False: it must be put back. */
static bool restore_in_place(struct command_context *context, const struct saved_key *saved) {
    if (saved->value.image == NULL || saved->change == KEY_VALUE_CHANGED) return false;
    struct table_entry entry;
    context->keyspace = context_keyspace(context, saved->db, &saved->key);
    if (keyspace_look_up(context->keyspace, &saved->key, &entry) == NULL ||
        record_has_timed_parts(entry.record))
        return false;
    if (saved->change == KEY_UNCHANGED) return true;
    keyspace_before_change(context->keyspace, &saved->key, entry.record);
    keyspace_set_deadline(context->keyspace, &saved->key, &entry, saved->value.deadline_ms);
    context_changed(context, &saved->key, EVENT_GENERIC, NULL);
    return true;
}

/* All new values go before any old one is loaded, so that these find room. */
void script_undo_apply(struct script_undo *undo) {
    struct command_context *outer = undo->outer;
    struct keyspace *own = outer->keyspace;
    note_changes(undo);
    drop_effects(undo);
    held_messages_end(&undo->messages, true);
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        saved->change = restore_in_place(outer, saved) ? KEY_UNCHANGED : KEY_VALUE_CHANGED;
        if (saved->change != KEY_UNCHANGED) old_value_encode(&saved->value, &undo->values);
    }
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        if (saved->change != KEY_UNCHANGED) remove_new_value(outer, saved);
    }
    for (struct saved_key *saved = undo->keys; saved != NULL; saved = saved->next) {
        if (saved->change != KEY_UNCHANGED) put_back(undo, saved);
    }
    const struct command_modules *modules = context_modules(outer);
    if (undo->indexes != NULL)
        modules->catalog_hooks->restore_take(modules->catalog, undo->indexes);
    outer->keyspace = own;
}

/* -- for transactions -- */

static struct script_undo *create(struct command_context *outer) {
    struct script_undo *undo = ledger_alloc_zero(LEDGER_SCRIPTS, sizeof(*undo));
    script_undo_begin(undo, outer, 0);
    return undo;
}

/* Copies of many small values would take the memory that the transaction needs. */
static bool prepare(struct script_undo *undo, struct command_context *context) {
    return undo->key_bytes + undo->values.copied_bytes < COMMAND_ROOM_STEP &&
           script_undo_prepare(undo, context) == NULL;
}

static void destroy(struct script_undo *undo) {
    script_undo_end(undo);
    ledger_free(LEDGER_SCRIPTS, undo);
}

void script_undo_attach(struct dispatcher *dispatcher) {
    static const struct undo_hooks hooks = {create, prepare, script_undo_apply, destroy};
    exec_undo_set_hooks(dispatcher, &hooks);
}

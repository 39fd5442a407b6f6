#include "server/upkeep/deletion.h"

#include "server/base/mem.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/dispatch/execution/command_room.h"
#include "server/keyspace/key.h"
#include "server/keyspace/positions.h"

static struct databases *databases_of(const struct dispatch_worker *worker) {
    return dispatcher_databases(dispatch_worker_dispatcher(worker));
}

static void drop(struct dispatch_worker *worker, struct keyspace *keyspace,
                 const struct record *record) {
    struct session session = {.kind = SESSION_NORMAL, .db = keyspace_database(keyspace)};
    struct key key;
    key_init(&key, databases_of(worker), session.db, record_key(record));
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    (void)command_room_for_deletion(worker, key.name.len, true); // It must go in any case.
    dispatch_drop_key(worker, &session, &key, &entry, true, 0, NULL);
}

/* As the command's own DEL, which every server knows. */
static void drop_for(struct command_context *command, struct keyspace *keyspace,
                     const struct record *record) {
    struct keyspace *own = command->keyspace;
    struct buffer name = {0}; // Outlives the record.
    struct table_entry entry;
    buffer_append_bytes(&name, record_key(record));
    command->keyspace = keyspace;
    struct key key = context_key_anywhere(command, buffer_view(&name));
    if (context_find_for_write(command, &key, &entry)) {
        context_unlink(command, &key, &entry);
        context_changed(command, &key, EVENT_GENERIC, "del");
        context_propagate(command, (const struct bytes[]){BYTES_LITERAL("DEL"), key.name}, 2);
    }
    command->keyspace = own;
    buffer_deinit(&name);
}

static uint32_t delete_some(struct dispatch_worker *worker, struct command_context *command,
                            struct keyspace *keyspace, uint16_t slot, uint32_t max) {
    const struct table *table = keyspace_table(keyspace, slot);
    uint32_t count = table->count;
    struct record **records = count <= max ? table_list(table, keyspace_hasher(keyspace))
                                           : mem_alloc(max * sizeof(struct record *));
    if (count > max) count = table_sample(table, dispatch_worker_rng(worker), false, records, max);
    for (uint32_t i = 0; i < count; i++) {
        if (command != NULL)
            drop_for(command, keyspace, records[i]);
        else
            drop(worker, keyspace, records[i]);
    }
    mem_free(records);
    return count;
}

uint32_t upkeep_delete_slot(struct dispatch_worker *worker, struct command_context *command,
                            uint16_t slot, uint32_t max) {
    struct databases *databases = databases_of(worker);
    uint32_t count = 0;
    DATABASES_EACH (databases, db) {
        struct keyspace *keyspace = databases_keyspace_if_any(databases, db, slot);
        if (count < max && keyspace_slot_count(keyspace, slot) > 0)
            count += delete_some(worker, command, keyspace, slot, max - count);
    }
    if (command == NULL) dispatch_worker_stats(worker)->changes += count;
    return count;
}

bool upkeep_delete_key(struct dispatch_worker *worker, uint32_t db, struct bytes name) {
    struct databases *databases = databases_of(worker);
    struct session session = {.kind = SESSION_NORMAL, .db = db};
    struct key key;
    key_init(&key, databases, db, name);
    struct keyspace *keyspace = databases_keyspace_if_any(databases, db, key.slot);
    if (keyspace == NULL) return false;
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    if (entry.record == NULL) return false;
    if (databases_have_positions(databases))
        databases_positions(databases)[key.slot] = (struct position){0};
    (void)command_room_for_deletion(worker, key.name.len, true); // It must go in any case.
    dispatch_drop_key(worker, &session, &key, &entry, false, 0, NULL);
    dispatch_end_changes(worker);
    dispatch_worker_stats(worker)->changes++;
    return true;
}

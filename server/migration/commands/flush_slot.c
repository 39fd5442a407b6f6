/* CLUSTER FLUSHSLOT: all keys of a slot go. */
#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/migration/migration_internal.h"

enum { NAMES_AT_ONCE = 64 };

/* Deletes up to NAMES_AT_ONCE keys. They are propagated as one DEL, which every server knows. */
static void delete_some(struct command_context *context, struct record *const *records,
                        size_t count) {
    struct bytes effect[NAMES_AT_ONCE + 1] = {BYTES_LITERAL("DEL")};
    uint32_t words = 1;
    struct buffer names = {0}; // The records go, and their names with them.
    for (size_t i = 0; i < count; i++)
        buffer_append_bytes(&names, record_key(records[i]));
    const uint8_t *at = names.data;
    for (size_t i = 0; i < count; i++) {
        struct bytes name = bytes_of(at, record_key(records[i]).len);
        struct key key = context_key_anywhere(context, name);
        struct table_entry entry;
        at += name.len;
        if (!context_find_for_write(context, &key, &entry)) continue; // Its time was over.
        context_unlink(context, &key, &entry);
        context_changed(context, &key, EVENT_GENERIC, "del");
        effect[words++] = name;
    }
    if (words > 1) context_propagate(context, effect, words);
    buffer_deinit(&names);
}

static void flush_slot(struct command_context *context, struct keyspace *keyspace, uint16_t slot) {
    const struct table *table = keyspace_table(keyspace, slot);
    uint32_t count = table->count;
    struct record **records = table_list(table, keyspace_hasher(keyspace));
    context->keyspace = keyspace;
    for (uint32_t i = 0; i < count; i += NAMES_AT_ONCE) {
        uint32_t left = count - i;
        delete_some(context, records + i, left < NAMES_AT_ONCE ? left : NAMES_AT_ONCE);
    }
    mem_free(records);
}

void cluster_flush_slot(struct command_context *context, uint16_t slot) {
    ASSERT_PARKED();
    struct keyspace *own = context->keyspace;
    DATABASES_EACH (context->databases, db) {
        struct keyspace *keyspace = databases_keyspace_if_any(context->databases, db, slot);
        if (keyspace_slot_count(keyspace, slot) > 0) flush_slot(context, keyspace, slot);
    }
    context->keyspace = own;
}

/* ASYNC and SYNC are both taken: big values are freed in the background, as those of DEL are. */
void cluster_command_flushslot(struct command_context *context) {
    uint16_t slot;
    if (!cluster_is_enabled(context)) return;
    if (context->argc > 4) {
        context_misuse_error(context);
        return;
    }
    if (!cluster_parse_slot(context, 2, &slot)) return;
    if (context->argc == 4 && !context_argument_is(context, 3, "ASYNC") &&
        !context_argument_is(context, 3, "SYNC")) {
        reply_syntax_error(context->reply);
        return;
    }
    // The source would hand the slot over without sending these keys again.
    if (imports_have(context_modules(context)->cluster->moves, slot)) {
        reply_error(context->reply, "ERR Slot import in progress.");
        return;
    }
    cluster_flush_slot(context, slot);
    reply_ok(context->reply);
}

#include "server/search/indexing/changed_keys.h"

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/search/room.h"

enum {
    OLD_VALUES_BYTES_MAX = 1 << 30,
};

struct kept_value *kept_value_create(const struct data_type *type, const struct record *record) {
    size_t estimate = type->memory_used(record);
    if (estimate > COMMAND_ROOM_LONG_BYTES && !search_room_fits(estimate)) return NULL;
    // The copy may share parts with keys, so it is allocated and freed as data, and only moved.
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    struct kept_value *value = mem_alloc(sizeof(*value));
    value->references = 1;
    value->type = type;
    value->record = type->copy(record, BYTES_LITERAL(""));
    value->bytes = sizeof(*value) + record_memory_used(value->record) + estimate;
    ledger_move(LEDGER_DATA, LEDGER_CLIENTS, value->bytes);
    ledger_leave(account);
    return value;
}

void kept_value_unref(struct kept_value *value) {
    if (value == NULL || atomic_fetch_sub(&value->references, 1) > 1) return;
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    ledger_move(LEDGER_CLIENTS, LEDGER_DATA, value->bytes);
    value->type->destroy(value->record);
    record_free(value->record);
    mem_free(value);
    ledger_leave(account);
}

static uint64_t order_of(const struct changed_keys *changed, struct bytes key) {
    return changed->hasher->order(changed->hasher->state, key);
}

void changed_keys_add(struct changed_keys *changed, struct bytes key, struct kept_value *value) {
    uint64_t order = order_of(changed, key);
    if (changed->has_overflowed || table_find(&changed->keys, key, order) != NULL) return;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    struct record *entry = record_create_pointer(&(struct record_spec){.key = key}, value);
    table_insert_take(&changed->keys, entry, order, changed->hasher);
    ledger_leave(account);
    if (value != NULL) atomic_fetch_add(&value->references, 1);
    changed->bytes += record_memory_used(entry) + (value != NULL ? value->bytes : 0);
    changed->has_overflowed = changed->bytes > search_room_bound(OLD_VALUES_BYTES_MAX);
}

enum key_history changed_keys_find(const struct changed_keys *changed, struct bytes key,
                                   const struct record **out_record) {
    const struct record *entry = table_find(&changed->keys, key, order_of(changed, key));
    if (entry == NULL) return changed->has_overflowed ? KEY_LACKS_OLD_VALUE : KEY_IS_UNCHANGED;
    const struct kept_value *value = record_pointer(entry);
    if (value == NULL) return KEY_LACKS_OLD_VALUE;
    *out_record = value->record;
    return KEY_HAS_OLD_VALUE;
}

static void free_entry(void *arg, struct record *entry) {
    (void)arg;
    kept_value_unref(record_pointer(entry));
    record_free(entry);
}

void changed_keys_deinit(struct changed_keys *changed) {
    if (changed->keys.count == 0) return;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    table_walk(&changed->keys, 0, 0, changed->hasher, free_entry, NULL);
    table_deinit(&changed->keys);
    ledger_leave(account);
}

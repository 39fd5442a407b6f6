#include "server/search/indexing/old_values.h"

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"

enum {
    OLD_VALUES_BYTES_MAX = 1 << 30,
    UNASKED_BYTES = 256 << 10,
    SIZE_SAMPLES = 5,
};

struct old_value *old_value_create(const struct data_type *type, const struct record *record) {
    size_t estimate = type->memory_used(record, SIZE_SAMPLES);
    if (estimate > UNASKED_BYTES && !pressure_fits(PRESSURE_RETAIN, estimate)) return NULL;
    // The copy may share parts with keys, so it is allocated and freed as data, and only moved.
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    struct old_value *value = mem_alloc(sizeof(*value));
    value->references = 1;
    value->type = type;
    value->record = type->copy(record, BYTES_LITERAL(""));
    value->bytes = sizeof(*value) + record_memory_used(value->record) + estimate;
    ledger_move(LEDGER_DATA, LEDGER_CLIENTS, value->bytes);
    ledger_leave(account);
    return value;
}

void old_value_unref(struct old_value *value) {
    if (value == NULL || atomic_fetch_sub(&value->references, 1) > 1) return;
    enum ledger_account account = ledger_enter(LEDGER_DATA);
    ledger_move(LEDGER_CLIENTS, LEDGER_DATA, value->bytes);
    value->type->destroy(value->record);
    record_free(value->record);
    mem_free(value);
    ledger_leave(account);
}

static uint64_t order_of(const struct old_values *values, struct bytes key) {
    return values->hasher->order(values->hasher->state, key);
}

void old_values_add(struct old_values *values, struct bytes key, struct old_value *value) {
    uint64_t order = order_of(values, key);
    if (values->has_overflowed || table_find(&values->keys, key, order) != NULL) return;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    struct record *entry = record_create_pointer(&(struct record_spec){.key = key}, value);
    table_insert_take(&values->keys, entry, order, values->hasher);
    ledger_leave(account);
    if (value != NULL) atomic_fetch_add(&value->references, 1);
    values->bytes += record_memory_used(entry) + (value != NULL ? value->bytes : 0);
    values->has_overflowed = values->bytes > pressure_cap(SHARE_HEAVY_CLIENT, OLD_VALUES_BYTES_MAX);
}

enum key_history old_values_find(const struct old_values *values, struct bytes key,
                                 const struct record **out_record) {
    const struct record *entry = table_find(&values->keys, key, order_of(values, key));
    if (entry == NULL) return values->has_overflowed ? KEY_LACKS_OLD_VALUE : KEY_IS_UNCHANGED;
    const struct old_value *value = record_pointer(entry);
    if (value == NULL) return KEY_LACKS_OLD_VALUE;
    *out_record = value->record;
    return KEY_HAS_OLD_VALUE;
}

static void free_entry(void *arg, struct record *entry) {
    (void)arg;
    old_value_unref(record_pointer(entry));
    record_free(entry);
}

void old_values_deinit(struct old_values *values) {
    if (values->keys.count == 0) return;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    table_walk(&values->keys, 0, 0, values->hasher, free_entry, NULL);
    table_deinit(&values->keys);
    ledger_leave(account);
}

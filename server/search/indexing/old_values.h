/* The keys that have changed since a snapshot began, with the values that they had then. The memory
 * counts as that of clients: as data, it would make a cache evict ever more keys. */
#pragma once

#include <stdatomic.h>

#include "server/keyspace/data_type.h"
#include "server/structs/table.h"

/* A copy of a record, which snapshots share. */
struct old_value {
    _Atomic uint32_t references;
    const struct data_type *type;
    struct record *record;
    size_t bytes;
};

/* NULL if the copy is too large to keep. The record's slot is locked. */
struct old_value *old_value_create(const struct data_type *type, const struct record *record);
void old_value_unref(struct old_value *value); /* NULL is fine. */

/* All zero but the hasher: empty. It has no lock. */
struct old_values {
    const struct table_hasher *hasher;
    struct table keys;
    size_t bytes;
    bool has_overflowed; /* Further keys may have changed. */
};

/* Notes that the key has changed, unless that is known. `value` is NULL if no copy was made. */
void old_values_add(struct old_values *values, struct bytes key, struct old_value *value);

enum key_history { KEY_IS_UNCHANGED, KEY_HAS_OLD_VALUE, KEY_LACKS_OLD_VALUE };

/* Sets `*out_record` for KEY_HAS_OLD_VALUE. It is valid until old_values_deinit. */
enum key_history old_values_find(const struct old_values *values, struct bytes key,
                                 const struct record **out_record);

void old_values_deinit(struct old_values *values);

/* The keys that have changed since a snapshot began, with the values that they had then. The memory
 * counts as that of clients: as data, it would make a cache evict ever more keys. */
#pragma once

#include <stdatomic.h>

#include "server/keyspace/data_type.h"
#include "server/structs/table.h"

/* A copy of a record, which snapshots share. */
struct kept_value {
    _Atomic uint32_t references;
    const struct data_type *type;
    struct record *record;
    size_t bytes;
};

/* NULL if the copy is too large to keep. The record's slot is locked. */
struct kept_value *kept_value_create(const struct data_type *type, const struct record *record);
void kept_value_unref(struct kept_value *value); /* NULL is fine. */

/* All zero but the hasher: empty. It has no lock. */
struct changed_keys {
    const struct table_hasher *hasher;
    struct table keys;
    size_t bytes;
    bool has_overflowed; /* Further keys may have changed. */
};

/* Notes that the key has changed, unless that is known. `value` is NULL if no copy was made. */
void changed_keys_add(struct changed_keys *changed, struct bytes key, struct kept_value *value);

enum key_history { KEY_IS_UNCHANGED, KEY_HAS_OLD_VALUE, KEY_LACKS_OLD_VALUE };

/* Sets `*out_record` for KEY_HAS_OLD_VALUE. It is valid until changed_keys_deinit. */
enum key_history changed_keys_find(const struct changed_keys *changed, struct bytes key,
                                   const struct record **out_record);

void changed_keys_deinit(struct changed_keys *changed);

#include "tools/scan/key_type.h"

#include "server/rdb/rdb_module.h"

const struct key_type key_types[KEY_TYPE_COUNT] = {
    {"string", "STRLEN", "bytes"}, {"list", "LLEN", "items"},    {"set", "SCARD", "members"},
    {"hash", "HLEN", "fields"},    {"zset", "ZCARD", "members"}, {"stream", "XLEN", "entries"},
};

/* Only some servers have arrays, so reports list them only if there are any. */
static const struct key_type array_type = {"array", "ARCOUNT", "values"};

/* Documents and sketches have no length that would tell how big they are. */
static const struct key_type by_memory = {"", "MEMORY USAGE", "bytes"};

const struct key_type *key_type_find(struct bytes name) {
    for (size_t i = 0; i < KEY_TYPE_COUNT; i++) {
        if (bytes_equal_text(name, key_types[i].name)) return &key_types[i];
    }
    if ((rdb_module_feature(name) & RDB_FEATURES_OF_MODULES) != 0) return &by_memory;
    return bytes_equal_text(name, array_type.name) ? &array_type : NULL;
}

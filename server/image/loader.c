#include "server/image/loader.h"

#include <string.h>

#include "server/keyspace/keyspace.h"
#include "server/rdb/rdb_module.h"

static const struct data_type *find(const struct databases *databases, uint8_t rdb_type,
                                    const char *name) {
    for (unsigned code = 0; code < RECORD_TYPE_COUNT; code++) {
        const struct data_type *type = databases_type_of(databases, code);
        if (type != NULL && type->loads(rdb_type) &&
            (name == NULL || strcmp(type->name, name) == 0))
            return type;
    }
    return NULL;
}

const struct data_type *loader_of_rdb_type(const struct databases *databases, uint8_t rdb_type) {
    return find(databases, rdb_type, NULL);
}

const struct data_type *loader_of_value(const struct databases *databases, uint8_t rdb_type,
                                        struct rdb_reader *reader) {
    char name[RDB_MODULE_NAME_SIZE] = "";
    bool is_module = rdb_type == RDB_TYPE_MODULE;
    if (is_module && rdb_peek_module_type(reader, false, name) != STATUS_OK) return NULL;
    const struct data_type *type = find(databases, rdb_type, is_module ? name : NULL);
    if (type == NULL && is_module) {
        const char *module = rdb_module_of_type(bytes_of_text(name));
        rdb_reader_fail(reader, STATUS_UNSUPPORTED, "Dunlin lacks the type '%s' of %s", name,
                        module != NULL ? module : "a module");
    } else if (type == NULL) {
        rdb_reader_fail(reader, STATUS_UNSUPPORTED, "Unknown RDB type %u", rdb_type);
    }
    return type;
}

#include "server/types/registry.h"

#include "server/rdb/rdb_format.h"
#include "server/types/folders.h" // Written by meson.build.

const struct data_type *const registry_types[RECORD_TYPE_COUNT] = {FOLDER_TYPES};

const struct command *const registry_commands[] = {FOLDER_COMMANDS, hash_timed_commands, NULL};

void registry_add_commands(struct command_table *table) {
    for (const struct command *const *rows = registry_commands; *rows != NULL; rows++)
        command_table_add(table, *rows);
}

struct module_command registry_find_module_command(struct bytes name) {
    static const struct command *const rows[RECORD_TYPE_COUNT] = {FOLDER_TYPE_COMMANDS};
    for (unsigned code = 0; code < RECORD_TYPE_COUNT; code++) {
        if (rows[code] == NULL || registry_types[code]->module == NULL) continue;
        for (const struct command *row = rows[code]; row->name != NULL; row++) {
            if (bytes_equal_text_nocase(name, row->name))
                return (struct module_command){registry_types[code], row};
        }
    }
    return (struct module_command){0};
}

const char *registry_module_of(const struct command *row) {
    if ((row->flags & COMMAND_MODULE) == 0) return NULL;
    if ((row->categories & CATEGORY_SEARCH) != 0) return "search";
    const char *name = row->container != NULL ? row->container : row->name;
    const struct data_type *type = registry_find_module_command(bytes_of_text(name)).type;
    return type != NULL ? type->module : NULL;
}

const struct data_type *registry_find_loader(uint8_t rdb_type, const char *module_type) {
    for (unsigned code = 0; code < RECORD_TYPE_COUNT; code++) {
        const struct data_type *type = registry_types[code];
        if (type != NULL && type->loads(rdb_type) &&
            (module_type == NULL || strcmp(type->name, module_type) == 0))
            return type;
    }
    return NULL;
}

enum status registry_check_module_value(const char *name, struct rdb_reader *reader) {
    static const struct data_type_options options;
    const struct data_type *type = registry_find_loader(RDB_TYPE_MODULE, name);
    struct record *record = NULL;
    enum status status = type->load(RDB_TYPE_MODULE, reader, BYTES_LITERAL(""),
                                    &(struct data_type_load_context){.options = &options}, &record);
    if (status == STATUS_OK && record != NULL) {
        type->destroy(record);
        record_free(record);
    }
    return status;
}

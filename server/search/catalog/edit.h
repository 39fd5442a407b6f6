/* What each command does to a table of definitions. An edit knows nothing of clusters: the caller
 * chooses the table, and stores or spreads the result. After a failure it discards the table. */
#pragma once

#include "server/dispatch/context.h"
#include "server/index/schema/definitions.h"

#define CATALOG_INDEXES_MAX 10000u
#define CATALOG_BYTES_MAX (32u << 20) /* Of all schemas. */

struct edit {
    const struct command_context *context; /* For the arguments, the database and the user. */
    struct definitions *table;
    uint64_t now_us;
    bool is_lenient; /* It is no error if there is nothing to do. */

    struct buffer error;         /* After a failure: the text for the client. */
    const struct schema *purged; /* The caller deletes this index's documents first. May be NULL. */
};

typedef bool edit_function(struct edit *edit);

edit_function edit_create, edit_alter, edit_drop_index, edit_drop;
edit_function edit_add_alias, edit_update_alias, edit_delete_alias, edit_update_synonyms;
edit_function edit_restore, edit_replace;

/* Runs one of those, and checks the catalog's limits. */
MUST_USE bool edit_run(struct edit *edit, edit_function *function);
void edit_deinit(struct edit *edit);

/* Whether the user has a right (KEY_ACCESS or KEY_DELETE) to all keys that the index covers. */
bool edit_is_permitted(const struct command_context *context, const struct schema *schema,
                       uint32_t key_flags);

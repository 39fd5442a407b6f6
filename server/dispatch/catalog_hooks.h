/* What lower layers ask of the catalog of search indexes (server/search/catalog/). Everything is parked,
 * except for `view` and `has_indexes`, which need only a turn. */
#pragma once

#include "server/dispatch/modules.h"

struct definitions;

enum fork_phase { FORK_BEFORE, FORK_IN_PARENT, FORK_IN_CHILD };

struct catalog_hooks {
    const struct definitions *(*view)(const struct catalog *catalog);
    bool (*has_indexes)(const struct catalog *catalog);
    /* A loaded data set replaces the served one. Leaves `loaded` empty. */
    void (*adopt_take)(struct catalog *catalog, struct definitions *loaded);
    /* A script that has flushed is undone. `before` is the table from before that, and is left empty. */
    void (*restore_take)(struct catalog *catalog, struct definitions *before);
    /* The command has emptied a database, or with CATALOG_ALL_DATABASES all of them. */
    void (*flushed)(struct command_context *context, uint32_t db);
    /* The same has happened at the source of this standby. */
    void (*source_flushed)(struct command_context *context, uint32_t db);
    /* The command has taken this node out of its cluster. */
    void (*reset)(struct command_context *context);
    /* A node that redirected to its former cluster has met a node or has got slots. */
    void (*reused)(struct catalog *catalog);
    /* Search threads do not park, so a child could otherwise inherit a lock that one of them holds. */
    void (*at_fork)(struct catalog *catalog, enum fork_phase phase);
};

#define CATALOG_ALL_DATABASES UINT32_MAX

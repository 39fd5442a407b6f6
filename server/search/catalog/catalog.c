/* The definitions of this node. Each change installs a new table, and journals the difference. */
#include "server/search/catalog/catalog.h"

#include "server/base/clock.h"
#include "server/cluster/routing/owners.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/dispatch.h"
#include "server/index/schema/definitions_commands.h"
#include "server/keyspace/positions.h"
#include "server/search/catalog/catalog_internal.h"
#include "server/snapshot/dump_origin.h"

_Static_assert(DEFINITIONS_DATABASE_COUNT == DATABASE_MAX, "a decoded definition names a database");

const struct schema *catalog_find(const struct catalog *catalog, uint32_t db, struct bytes name) {
    const struct definition *found = definitions_resolve(&catalog->table, db, name);
    return found != NULL ? found->schema : NULL;
}

void catalog_each(const struct catalog *catalog,
                  void (*visit)(void *arg, const struct definition *definition), void *arg) {
    DEFINITIONS_EACH_INDEX (item, &catalog->table)
        visit(arg, item);
}

void catalog_listen(struct catalog *catalog, const struct catalog_listener *listener) {
    catalog->listener = *listener;
}

bool catalog_is_on_replica(const struct catalog *catalog) {
    return (dispatcher_admission(catalog->modules->dispatcher) & ADMISSION_REPLICA) != 0;
}

bool catalog_is_cache(const struct catalog *catalog) {
    return catalog->modules->cluster != NULL && cluster_is_removed(catalog->modules->cluster);
}

static bool is_unsharded(const struct catalog *catalog, uint32_t db) {
    return unsharded_has(databases_unsharded(catalog->modules->databases), db);
}

bool catalog_has_other_voters(const struct catalog *catalog, uint32_t db) {
    uint32_t slot = is_unsharded(catalog, db) ? slot_of_database(db) : SLOT_COUNT;
    return catalog->modules->is_cluster && (catalog_is_on_replica(catalog) ||
                                            !cluster_has_all_keys(catalog->modules->cluster, slot));
}

/* Even the only voter may have lost a change in a failover, or have got its slots a moment ago. */
bool catalog_may_be_behind(const struct catalog *catalog, uint32_t db) {
    struct cluster_peer other;
    return catalog->modules->is_cluster && (catalog_has_other_voters(catalog, db) ||
                                            cluster_peer_at(catalog->modules->cluster, 1, &other));
}

/* -- changes -- */

/* Invariant 9. A node that is alone may join another cluster, whose definitions must win. */
static void trim(const struct catalog *catalog, struct definitions *table) {
    struct cluster *cluster = catalog->modules->cluster;
    if (!catalog->modules->is_cluster || (cluster_is_alone(cluster) && !cluster_is_voting(cluster)))
        definitions_strip(table);
    else
        definitions_prune(table, cluster_is_alone(cluster) ? 0 : CATALOG_TOMBSTONES_MAX);
}

static void install_take(struct catalog *catalog, struct definitions *next, bool is_load,
                         const char *origin) {
    ASSERT_WORLD_STOPPED();
    change_log_write(&catalog->table, next, origin);
    struct definitions old = catalog->table;
    bool had_indexes = catalog->summary.index_count > 0;
    catalog->table = *next;
    catalog->summary = definitions_summarize(next);
    recent_tables_add(&catalog->recent, next, &catalog->summary);
    *next = (struct definitions){0};
    if (catalog->listener.changed != NULL && (had_indexes || catalog->summary.index_count > 0))
        catalog->listener.changed(catalog->listener.state, is_load);
    definitions_deinit(&old);
}

static void add_effect(void *unit, uint32_t db, const struct bytes *argv, uint32_t argc) {
    journal_unit_add(unit, db, argv, argc);
}

/* `replayed` is the table that a reader of the journal has at this point. */
static void journal_difference(struct command_context *context, const struct definitions *replayed,
                               const struct definitions *next) {
    const struct definitions_sink sink = {add_effect, context->unit,
                                          context_modules(context)->is_cluster};
    context_propagate_nothing(context);
    if (context->is_journaled) definitions_write_commands(replayed, next, &sink);
}

static void commit_from_take(struct command_context *context, const struct definitions *replayed,
                             struct definitions *next, bool is_late, const char *origin) {
    struct catalog *catalog = context_modules(context)->catalog;
    trim(catalog, next);
    journal_difference(context, replayed, next);
    uint64_t old_digest = catalog->summary.digest;
    // On a standby, the keys of one shard may be ahead of the definitions from another.
    install_take(catalog, next, is_late || databases_are_standby(context->databases), origin);
    context->changes += catalog->summary.digest != old_digest;
}

void catalog_commit_take(struct command_context *context, struct definitions *next) {
    ASSERT_WORLD_STOPPED();
    commit_from_take(context, &context_modules(context)->catalog->table, next, false,
                     change_origin_of_command(context).text);
}

/* Without a token the request has changes that this node has missed. Its keys may be newer than those, so
 * SKIPINITIALSCAN does not count. */
void catalog_store_take(struct command_context *context, struct definitions *next,
                        const struct catalog_request *request) {
    commit_from_take(context, &context_modules(context)->catalog->table, next, request->token == 0,
                     change_origin_of_request(context, request).text);
}

void catalog_cache_take(struct catalog *catalog, struct definitions *next) {
    install_take(catalog, next, true, "the cluster that this node has left");
}

void catalog_start(struct catalog *catalog) {
    struct definitions next = definitions_copy(&catalog->table);
    if (cluster_has_loaded_older_data(catalog->modules->cluster))
        catalog->restored_us = clock_wall_us();
    trim(catalog, &next);
    if (definitions_summarize(&next).digest == catalog->summary.digest)
        return definitions_deinit(&next);
    install_take(catalog, &next, true, "the start");
    // A crash in the next cluster would otherwise bring the old versions back.
    snapshot_renew_dump(catalog->modules->snapshotter);
}

/* -- flushes -- */

static bool is_flushed(const struct definition *index, uint32_t flushed_db) {
    return flushed_db == CATALOG_ALL_DATABASES || flushed_db == index->db;
}

/* Invariant 8. Emptying a spare node must not cost the cluster its indexes. Nor may a script drop them,
 * since a forwarded one can be undone. */
static bool flush_drops(const struct command_context *context, uint32_t db) {
    const struct command_modules *modules = context_modules(context);
    struct cluster_peer me;
    if (context->in_script || catalog_is_on_replica(modules->catalog)) return false;
    if (cluster_is_alone(modules->cluster)) return true;
    if (is_unsharded(modules->catalog, db))
        return cluster_owns_slot(modules->cluster, slot_of_database(db));
    return cluster_peer_at(modules->cluster, 0, &me) && me.has_slots;
}

/* A replayed flush can't tell which slots its node had, so it always removes the indexes. A node of a
 * cluster follows it with effects that bring back the tombstones, or the indexes that stay. */
static void flushed(struct command_context *context, uint32_t db) {
    struct catalog *catalog = context_modules(context)->catalog;
    if (catalog->summary.index_count == 0 || catalog_is_cache(catalog)) return;
    const struct change_origin origin = change_origin_of_command(context);
    struct definitions replayed = definitions_copy(&catalog->table);
    DEFINITIONS_EACH_INDEX (item, &catalog->table)
        if (is_flushed(item, db)) definitions_remove(&replayed, item->db, item->schema->name);
    if (!catalog->modules->is_cluster || context->is_from_primary)
        return install_take(catalog, &replayed, false, origin.text);
    struct definitions next = definitions_copy(&catalog->table);
    DEFINITIONS_EACH_INDEX (item, &catalog->table)
        if (is_flushed(item, db) && flush_drops(context, item->db))
            definitions_drop(&next, item->db, item->schema->name,
                             tombstone_version(item, clock_wall_us(), true));
    context_propagate(context, context->argv, context->argc);
    commit_from_take(context, &replayed, &next, false, origin.text);
    definitions_deinit(&replayed);
}

static void source_flushed(struct command_context *context, uint32_t db) {
    const struct definitions *table = &context_modules(context)->catalog->table;
    struct definitions next = definitions_copy(table);
    DEFINITIONS_EACH_INDEX (item, table)
        if (is_flushed(item, db))
            definitions_drop(&next, item->db, item->schema->name,
                             tombstone_version(item, clock_wall_us(), false));
    catalog_commit_take(context, &next);
}

/* -- the other hooks -- */

/* Invariant 9. No tombstone may stay, since it would drop an index of the next cluster. */
static void reset(struct command_context *context) {
    const struct catalog *catalog = context_modules(context)->catalog;
    if (catalog->table.count > 0) snapshot_renew_dump(catalog->modules->snapshotter);
    if (catalog_is_cache(catalog))
        journal_difference(context, &catalog->table, &(struct definitions){0});
    else
        catalog_commit_take(context, &(struct definitions){0});
}

static void reused(struct catalog *catalog) {
    install_take(catalog, &(struct definitions){0}, false, "this node joins a cluster anew");
}

static void adopt_take(struct catalog *catalog, struct definitions *loaded) {
    trim(catalog, loaded);
    install_take(catalog, loaded, true, "a loaded snapshot");
}

/* In a cluster, a script's flush drops no index. */
static void restore_take(struct catalog *catalog, struct definitions *before) {
    if (definitions_summarize(before).digest == catalog->summary.digest)
        return definitions_deinit(before);
    install_take(catalog, before, true, "a script that was undone");
}

static const struct definitions *view(const struct catalog *catalog) {
    static const struct definitions none;
    return catalog_is_cache(catalog) ? &none : &catalog->table;
}

static bool has_indexes(const struct catalog *catalog) {
    return catalog->summary.index_count > 0 && !catalog_is_cache(catalog);
}

static void at_fork(struct catalog *catalog, enum fork_phase phase) {
    catalog->listener.at_fork(catalog->listener.state, phase);
}

const struct catalog_hooks catalog_hooks = {
    .view = view,
    .has_indexes = has_indexes,
    .adopt_take = adopt_take,
    .restore_take = restore_take,
    .flushed = flushed,
    .source_flushed = source_flushed,
    .reset = reset,
    .reused = reused,
    .at_fork = at_fork,
};

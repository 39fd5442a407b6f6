/* The rules for versions, tombstones and aliases. definitions_table.c stores the table. */
#include "server/index/schema/definitions.h"

#include "server/base/check.h"
#include "server/base/minmax.h"
#include "server/index/schema/schema_internal.h"

static int compare_numbers(uint64_t a, uint64_t b) {
    return (a > b) - (a < b);
}

/* The order is total, so that all nodes choose the same of two definitions with one version. */
int definition_compare_age(const struct definition *a, const struct definition *b) {
    if (a == NULL || b == NULL) return (a != NULL) - (b != NULL);
    if (a->version != b->version) return compare_numbers(a->version, b->version);
    if (definition_is_live(a) != definition_is_live(b)) return definition_is_live(a) ? -1 : 1;
    return compare_numbers(a->schema->digest, b->schema->digest);
}

/* -- reading -- */

const struct definition *definitions_find_alias(const struct definitions *table, uint32_t db,
                                                struct bytes alias) {
    DEFINITIONS_EACH_INDEX (item, table)
        if (item->db == db && schema_has_alias(item->schema, alias)) return item;
    return NULL;
}

const struct definition *definitions_resolve(const struct definitions *table, uint32_t db,
                                             struct bytes name) {
    const struct definition *found = definitions_find(table, db, name);
    return definition_is_live(found) ? found : definitions_find_alias(table, db, name);
}

static bool is_news(const struct definitions *table, const struct definition *definition) {
    return definition_compare_age(
               definition, definitions_find(table, definition->db, definition->schema->name)) > 0;
}

bool definitions_cover(const struct definitions *table, const struct definitions *other) {
    struct definitions different = definitions_difference(other, table);
    bool has_news = false;
    DEFINITIONS_EACH (item, &different)
        has_news = has_news || is_news(table, item);
    definitions_deinit(&different);
    return !has_news;
}

/* -- changes -- */

void definitions_update(struct definitions *table, uint32_t db, const struct schema *schema,
                        uint64_t now_us) {
    const struct definition *old = definitions_find(table, db, schema->name);
    if (old != NULL && old->schema->digest == schema->digest) return;
    const struct definition next = {
        .db = db, .version = max_u64(old != NULL ? old->version + 1 : 1, now_us), .schema = schema};
    DEFINITIONS_INVARIANT(1, is_news(table, &next));
    definitions_put(table, next);
}

void definitions_drop(struct definitions *table, uint32_t db, struct bytes name, uint64_t now_us) {
    const struct schema *tombstone = schema_create_tombstone(name);
    definitions_update(table, db, tombstone, now_us);
    schema_unref(tombstone);
}

void definitions_set_version(struct definitions *table, uint32_t db, struct bytes name,
                             uint64_t version) {
    const struct definition *found = definitions_find(table, db, name);
    if (version == 0 && !definition_is_live(found)) return definitions_remove(table, db, name);
    const struct schema *schema =
        found != NULL ? schema_ref(found->schema) : schema_create_tombstone(name);
    definitions_put(table, (struct definition){.db = db, .version = version, .schema = schema});
    schema_unref(schema);
}

/* Invariant 3. Two writers that have not seen each other can give one alias to two indexes. */
static void settle_alias(struct definitions *table, uint32_t db, struct bytes alias) {
    const struct definition *newest = NULL;
    DEFINITIONS_EACH_INDEX (item, table)
        if (item->db == db && schema_has_alias(item->schema, alias) &&
            definition_compare_age(item, newest) > 0)
            newest = item;
    if (newest == NULL) return;
    const struct schema *holder = newest->schema;
    DEFINITIONS_EACH_INDEX (item, table) {
        if (item->schema == holder || item->db != db || !schema_has_alias(item->schema, alias))
            continue;
        const struct schema *rest =
            schema_set_alias(item->schema, alias, false, &(struct buffer){0});
        definitions_update(table, db, rest, 0);
        schema_unref(rest);
    }
    DEFINITIONS_INVARIANT(3, definitions_find_alias(table, db, alias)->schema == holder);
}

void definitions_merge(struct definitions *table, const struct definitions *other) {
    struct definitions news = {0};
    struct definitions different = definitions_difference(other, table);
    struct definitions ranked = definitions_by_rank(&different);
    definitions_deinit(&different);
    DEFINITIONS_EACH (item, &ranked) {
        if (!is_news(table, item)) continue;
        definitions_put(&news, *item);
        definitions_put(table, *item);
    }
    definitions_deinit(&ranked);
    DEFINITIONS_EACH (item, &news)
        for (size_t i = 0; i < item->schema->alias_count; i++)
            settle_alias(table, item->db, item->schema->aliases[i]);
    DEFINITIONS_INVARIANT(2, definitions_cover(table, &news));
    definitions_deinit(&news);
}

void definitions_strip(struct definitions *table) {
    struct definitions old = definitions_copy(table);
    DEFINITIONS_EACH (item, &old)
        if (item->version != 0 || !definition_is_live(item))
            definitions_set_version(table, item->db, item->schema->name, 0);
    definitions_deinit(&old);
}

/* The definitions of all search indexes of a data set, and the rule by which two nodes reconcile theirs
 * (docs/internals/index-definitions.md).
 *
 * Each name in a database has one definition. In a cluster that has a version, and a dropped index
 * leaves a *tombstone*: a definition without fields. Of two definitions of a name the newer one wins,
 * so nodes may merge their tables in any order and any number of times.
 */
#pragma once

#include "server/base/check.h"
#include "server/index/schema/schema.h"

#define DEFINITIONS_INVARIANT(number, condition) ASSERT((number) > 0 && (condition))

/* Decoders refuse more. */
#define DEFINITIONS_VERSION_MAX ((uint64_t)1 << 62)
#define DEFINITIONS_DATABASE_COUNT 0x7fffffffu

struct definition {
    uint32_t db;
    uint64_t version; /* 0 outside a cluster, and in Redis's files. */
    const struct schema *schema;
    uint64_t rank; /* Lower for an index that entered this table earlier. The table sets it. */
};

/* A table, sorted by database and name. An all-zero struct is empty.
 *
 * Copies share their pages of some dozen definitions. The functions on whole tables visit each page, but
 * read only those that are not shared, unless they say O(n). Several threads may read a table at once if
 * it has been summarized since its last change. */
struct definitions {
    struct definitions_page **pages;
    size_t page_count;
    size_t count;
    uint64_t last_rank;
};

struct definitions_cursor {
    const struct definitions *walked;
    bool skips_tombstones;
    size_t page;
    size_t position;
};
const struct definition *definitions_next(struct definitions_cursor *cursor); /* NULL at the end. */

#define DEFINITIONS_WALK(item, table, is_of_indexes)                                               \
    for (struct definitions_cursor item##_at = {(table), (is_of_indexes), 0, 0};                   \
         item##_at.walked != NULL; item##_at.walked = NULL)                                        \
        for (const struct definition *(item); ((item) = definitions_next(&item##_at)) != NULL;)

/* The loop's body may replace definitions, which ends `item`. It must not add or remove any. */
#define DEFINITIONS_EACH(item, table) DEFINITIONS_WALK(item, table, false)
/* The same without the tombstones, which it does not read. */
#define DEFINITIONS_EACH_INDEX(item, table) DEFINITIONS_WALK(item, table, true)

static inline bool definition_is_live(const struct definition *definition) {
    return definition != NULL && definition->schema->field_count > 0;
}

/* Positive if `a` is newer, and 0 if they are equal. NULL is older than any definition. */
int definition_compare_age(const struct definition *a, const struct definition *b);

struct definitions definitions_copy(const struct definitions *table);
void definitions_deinit(struct definitions *table);

/* A copy with the oldest index first, which is only good for DEFINITIONS_EACH. Files list
 * indexes in this order, so that their readers know it too. O(n log n). */
struct definitions definitions_by_rank(const struct definitions *table);

/* -- Reading. A result is NULL if there is none, and is valid until the table changes. -- */

/* By name; this may be a tombstone. O(log n). */
const struct definition *definitions_find(const struct definitions *table, uint32_t db,
                                          struct bytes name);
const struct definition *definitions_find_alias(const struct definitions *table, uint32_t db,
                                                struct bytes alias);
/* The index with this name, or else with this alias. */
const struct definition *definitions_resolve(const struct definitions *table, uint32_t db,
                                             struct bytes name);

struct definitions_summary {
    size_t index_count;
    size_t index_bytes;
    uint64_t index_digest; /* Of the indexes without their versions; 0 if there are none. */
    uint64_t digest;       /* Of everything. */
};
struct definitions_summary definitions_summarize(const struct definitions *table);
size_t definitions_index_count(const struct definitions *table);

/* The definitions of `table` that `other` lacks, or has in another version. The caller deinits the result. */
struct definitions definitions_difference(const struct definitions *table,
                                          const struct definitions *other);

/* Whether `other` has nothing newer than the table. */
bool definitions_cover(const struct definitions *table, const struct definitions *other);

/* -- Changes -- */

/* Stores a definition as it is, with a new reference to its schema. */
void definitions_put(struct definitions *table, struct definition definition);

/* Stores a schema as the next version of its name, unless it equals the present one. That version is at
 * least `now_us`, so that it also wins against an earlier change that its writer has not seen. */
void definitions_update(struct definitions *table, uint32_t db, const struct schema *schema,
                        uint64_t now_us);

/* The same with a tombstone. */
void definitions_drop(struct definitions *table, uint32_t db, struct bytes name, uint64_t now_us);

/* Sets the version of a name. Without an index that makes a tombstone, or with version 0 removes it. */
void definitions_set_version(struct definitions *table, uint32_t db, struct bytes name,
                             uint64_t version);

/* Removes a name, if the table has it, and leaves no tombstone. */
void definitions_remove(struct definitions *table, uint32_t db, struct bytes name);

/* Takes over what is newer in `other`. If two indexes then have one alias, the older one loses it. */
void definitions_merge(struct definitions *table, const struct definitions *other);

/* Removes the oldest tombstones, until at most `max` are left. */
void definitions_prune(struct definitions *table, size_t max);

/* Removes all versions and tombstones, which only a cluster needs. O(n). */
void definitions_strip(struct definitions *table);

/* How a table of definitions is stored: in sorted *pages*, which copies of the table share until they
 * change them.
 *
 * A cluster keeps thousands of tombstones, and each change of a definition copies, compares and summarizes
 * the table several times. These operations handle a page that has not changed as a whole, without reading
 * its definitions.
 */
#include <stdatomic.h>
#include <stdlib.h>

#include "server/base/crc.h"
#include "server/base/mem.h"
#include "server/index/schema/definitions.h"

enum { PAGE_CAPACITY = 64 }; /* The bits of `live_items`. */

/* The CRC of some bytes, and the factor by which they multiply the CRC of the bytes before them. */
struct crc_part {
    uint64_t crc;
    uint64_t factor;
};

struct page_summary {
    uint64_t live_items;                       /* A bit for each index. */
    const struct definition *oldest_tombstone; /* NULL: the page has none. */
    size_t index_bytes;
    struct crc_part index_digest;
    struct crc_part digest;
};

/* It is never empty. A page with several references is summarized, and does not change. */
struct definitions_page {
    _Atomic uint32_t reference_count;
    uint32_t count;
    bool is_summarized;
    struct page_summary summary;
    struct definition items[PAGE_CAPACITY];
};

/* -- Summaries. A CRC is a polynomial with its constant term in the highest bit. -- */

#define CRC_ONE (UINT64_C(1) << 63)
#define CRC_POLYNOMIAL UINT64_C(0x95ac9329ac4bc9b5) /* That of crc64, reflected. */

static struct crc_part crc_part_of(const uint64_t *facts, size_t count) {
    static const uint64_t zeros[3 * PAGE_CAPACITY];
    return (struct crc_part){crc64(0, bytes_of(facts, count * sizeof(*facts))),
                             crc64(CRC_ONE, bytes_of(zeros, count * sizeof(*zeros)))};
}

/* The same as crc64 with the part's bytes. Nodes compare digests, so these must not depend on the pages. */
static uint64_t crc_append(uint64_t crc, struct crc_part part) {
    uint64_t result = part.crc;
    for (uint64_t factor = part.factor; factor != 0; factor <<= 1) {
        result ^= crc & -(factor >> 63);
        crc = crc >> 1 ^ (CRC_POLYNOMIAL & -(crc & 1));
    }
    return result;
}

static const struct page_summary *summary_of(struct definitions_page *page) {
    if (page->is_summarized) return &page->summary;
    struct page_summary summary = {0};
    uint64_t facts[3 * PAGE_CAPACITY];
    uint64_t index_facts[2 * PAGE_CAPACITY];
    size_t fact_count = 0;
    size_t index_fact_count = 0;
    for (size_t i = 0; i < page->count; i++) {
        const struct definition *item = &page->items[i];
        facts[fact_count++] = item->db;
        facts[fact_count++] = item->schema->digest;
        facts[fact_count++] = item->version;
        if (definition_is_live(item)) {
            index_facts[index_fact_count++] = item->db;
            index_facts[index_fact_count++] = item->schema->digest;
            summary.live_items |= UINT64_C(1) << i;
            summary.index_bytes += mem_usable_size(item->schema);
        } else if (summary.oldest_tombstone == NULL ||
                   definition_compare_age(item, summary.oldest_tombstone) < 0) {
            summary.oldest_tombstone = item;
        }
    }
    summary.digest = crc_part_of(facts, fact_count);
    summary.index_digest = crc_part_of(index_facts, index_fact_count);
    page->summary = summary;
    page->is_summarized = true;
    return &page->summary;
}

size_t definitions_index_count(const struct definitions *table) {
    size_t count = 0;
    for (size_t i = 0; i < table->page_count; i++)
        count += (size_t)__builtin_popcountll(summary_of(table->pages[i])->live_items);
    return count;
}

struct definitions_summary definitions_summarize(const struct definitions *table) {
    struct definitions_summary sum = {.index_count = definitions_index_count(table)};
    for (size_t i = 0; i < table->page_count; i++) {
        const struct page_summary *summary = summary_of(table->pages[i]);
        sum.index_bytes += summary->index_bytes;
        sum.index_digest = crc_append(sum.index_digest, summary->index_digest);
        sum.digest = crc_append(sum.digest, summary->digest);
    }
    return sum;
}

/* -- pages -- */

static struct definitions_page *page_create(void) {
    struct definitions_page *page = mem_alloc_zero(sizeof(*page));
    page->reference_count = 1;
    return page;
}

static void page_unref(struct definitions_page *page) {
    if (atomic_fetch_sub(&page->reference_count, 1) > 1) return;
    for (size_t i = 0; i < page->count; i++)
        schema_unref(page->items[i].schema);
    mem_free(page);
}

static void page_append(struct definitions_page *page, const struct definition *items,
                        size_t count) {
    ASSERT(!page->is_summarized && page->count + count <= PAGE_CAPACITY);
    for (size_t i = 0; i < count; i++) {
        schema_ref(items[i].schema);
        page->items[page->count++] = items[i];
    }
}

static struct definitions_page *insert_page(struct definitions *table, size_t position) {
    const size_t size = sizeof(struct definitions_page *);
    table->pages = mem_realloc(table->pages, (table->page_count + 1) * size);
    memmove(&table->pages[position + 1], &table->pages[position],
            (table->page_count++ - position) * size);
    return table->pages[position] = page_create();
}

static void remove_page(struct definitions *table, size_t position) {
    page_unref(table->pages[position]);
    memmove(&table->pages[position], &table->pages[position + 1],
            (--table->page_count - position) * sizeof(struct definitions_page *));
}

/* Returns the page for a change, after copying it if another table has it too. */
static struct definitions_page *writable_page(struct definitions *table, size_t position) {
    struct definitions_page *page = table->pages[position];
    if (atomic_load(&page->reference_count) > 1) {
        table->pages[position] = page_create();
        page_append(table->pages[position], page->items, page->count);
        page_unref(page);
    }
    table->pages[position]->is_summarized = false;
    return table->pages[position];
}

static void split_page(struct definitions *table, size_t position) {
    struct definitions_page *lower = writable_page(table, position);
    struct definitions_page *upper = insert_page(table, position + 1);
    upper->count = lower->count / 2;
    lower->count -= upper->count;
    memcpy(upper->items, &lower->items[lower->count], upper->count * sizeof(*upper->items));
}

/* Keeps the number of pages in proportion to that of the definitions. */
static void join_with_next_if_small(struct definitions *table, size_t position) {
    if (position + 1 >= table->page_count) return;
    const struct definitions_page *next = table->pages[position + 1];
    if (table->pages[position]->count + next->count > PAGE_CAPACITY / 2) return;
    page_append(writable_page(table, position), next->items, next->count);
    remove_page(table, position + 1);
}

/* -- whole tables -- */

struct definitions definitions_copy(const struct definitions *table) {
    struct definitions copy = *table;
    copy.pages = mem_alloc((table->page_count + 1) * sizeof(struct definitions_page *));
    for (size_t i = 0; i < table->page_count; i++) {
        summary_of(table->pages[i]);
        atomic_fetch_add_explicit(&table->pages[i]->reference_count, 1, memory_order_relaxed);
        copy.pages[i] = table->pages[i];
    }
    return copy;
}

void definitions_deinit(struct definitions *table) {
    for (size_t i = 0; i < table->page_count; i++)
        page_unref(table->pages[i]);
    mem_free(table->pages);
    *table = (struct definitions){0};
}

/* The definition keeps its rank. */
static void append(struct definitions *table, const struct definition *definition) {
    if (table->page_count == 0 || table->pages[table->page_count - 1]->count == PAGE_CAPACITY)
        insert_page(table, table->page_count);
    page_append(table->pages[table->page_count - 1], definition, 1);
    table->count++;
}

static int compare_ranks(const void *a, const void *b) {
    uint64_t left = ((const struct definition *)a)->rank;
    uint64_t right = ((const struct definition *)b)->rank;
    return (left > right) - (left < right);
}

struct definitions definitions_by_rank(const struct definitions *table) {
    struct definitions ranked = {.last_rank = table->last_rank};
    struct definition *items = mem_alloc((table->count + 1) * sizeof(*items));
    size_t count = 0;
    DEFINITIONS_EACH (item, table)
        items[count++] = *item;
    qsort(items, count, sizeof(*items), compare_ranks);
    for (size_t i = 0; i < count; i++)
        append(&ranked, &items[i]);
    mem_free(items);
    return ranked;
}

/* -- reading -- */

/* The definition at the cursor, or NULL at the end. */
static const struct definition *peek(struct definitions_cursor *cursor) {
    for (; cursor->page < cursor->walked->page_count; cursor->page++, cursor->position = 0) {
        struct definitions_page *page = cursor->walked->pages[cursor->page];
        if (cursor->position == page->count) continue;
        if (cursor->skips_tombstones) {
            uint64_t ahead = summary_of(page)->live_items >> cursor->position;
            if (ahead == 0) continue;
            cursor->position += (size_t)__builtin_ctzll(ahead);
        }
        return &page->items[cursor->position];
    }
    return NULL;
}

const struct definition *definitions_next(struct definitions_cursor *cursor) {
    const struct definition *item = peek(cursor);
    cursor->position++;
    return item;
}

static int compare_name(const struct definition *item, uint32_t db, struct bytes name) {
    if (item->db != db) return item->db < db ? -1 : 1;
    return bytes_compare(item->schema->name, name);
}

struct location {
    size_t page;
    size_t position;
};

/* False: the name is missing, and belongs at `*out`. */
static bool locate(const struct definitions *table, uint32_t db, struct bytes name,
                   struct location *out) {
    *out = (struct location){0};
    if (table->page_count == 0) return false;
    for (size_t end = table->page_count; end - out->page > 1;) {
        size_t middle = out->page + (end - out->page) / 2;
        if (compare_name(&table->pages[middle]->items[0], db, name) <= 0)
            out->page = middle;
        else
            end = middle;
    }
    const struct definitions_page *page = table->pages[out->page];
    for (size_t end = page->count; out->position < end;) {
        size_t middle = out->position + (end - out->position) / 2;
        if (compare_name(&page->items[middle], db, name) < 0)
            out->position = middle + 1;
        else
            end = middle;
    }
    return out->position < page->count && compare_name(&page->items[out->position], db, name) == 0;
}

const struct definition *definitions_find(const struct definitions *table, uint32_t db,
                                          struct bytes name) {
    struct location at;
    return locate(table, db, name, &at) ? &table->pages[at.page]->items[at.position] : NULL;
}

struct definitions definitions_difference(const struct definitions *table,
                                          const struct definitions *other) {
    struct definitions difference = {.last_rank = table->last_rank};
    struct definitions_cursor ours = {.walked = table};
    struct definitions_cursor theirs = {.walked = other};
    for (const struct definition *item; (item = peek(&ours)) != NULL;) {
        const struct definition *rival = peek(&theirs);
        if (item == rival) { // Both tables have this page.
            ours.position = theirs.position = table->pages[ours.page]->count;
            continue;
        }
        int order = rival != NULL ? compare_name(item, rival->db, rival->schema->name) : -1;
        if (order < 0 || (order == 0 && definition_compare_age(item, rival) != 0))
            append(&difference, item);
        ours.position += order <= 0;
        theirs.position += order >= 0;
    }
    return difference;
}

/* -- changes -- */

/* Inserts an entry at the location, and returns it for the caller to fill. */
static struct definition *insert_at(struct definitions *table, struct location at) {
    if (table->page_count == 0) insert_page(table, 0);
    if (table->pages[at.page]->count == PAGE_CAPACITY) {
        split_page(table, at.page);
        size_t lower_count = table->pages[at.page]->count;
        if (at.position > lower_count)
            at = (struct location){at.page + 1, at.position - lower_count};
    }
    struct definitions_page *page = writable_page(table, at.page);
    memmove(&page->items[at.position + 1], &page->items[at.position],
            (page->count++ - at.position) * sizeof(*page->items));
    table->count++;
    return &page->items[at.position];
}

void definitions_put(struct definitions *table, struct definition definition) {
    struct location at;
    schema_ref(definition.schema);
    definition.rank = ++table->last_rank;
    if (!locate(table, definition.db, definition.schema->name, &at)) {
        *insert_at(table, at) = definition;
        return;
    }
    struct definition *old = &writable_page(table, at.page)->items[at.position];
    if (definition_is_live(old)) definition.rank = old->rank;
    schema_unref(old->schema);
    *old = definition;
}

void definitions_remove(struct definitions *table, uint32_t db, struct bytes name) {
    struct location at;
    if (!locate(table, db, name, &at)) return;
    struct definitions_page *page = writable_page(table, at.page);
    schema_unref(page->items[at.position].schema);
    memmove(&page->items[at.position], &page->items[at.position + 1],
            (--page->count - at.position) * sizeof(*page->items));
    table->count--;
    if (page->count == 0)
        remove_page(table, at.page);
    else
        join_with_next_if_small(table, at.page);
    if (at.page > 0) join_with_next_if_small(table, at.page - 1);
}

/* -- pruning -- */

static int compare_ages(const void *a, const void *b) {
    return definition_compare_age(a, b);
}

/* Reorders the buffer, which has at least `count` definitions, and returns the newest of the `count` oldest. */
static struct definition newest_of_oldest(struct buffer *candidates, size_t count) {
    struct definition *items = (struct definition *)candidates->data;
    size_t total = candidates->len / sizeof(*items);
    ASSERT(count > 0 && count <= total);
    if (count > 1) qsort(items, total, sizeof(*items), compare_ages);
    for (size_t i = 1; count == 1 && i < total; i++)
        if (definition_compare_age(&items[i], &items[0]) < 0) items[0] = items[i];
    return items[count - 1];
}

/* Replaces the buffer's contents by the tombstones that are not newer than `limit`; by all if that is NULL. */
static void list_tombstones(const struct definitions *table, const struct definition *limit,
                            struct buffer *out) {
    buffer_clear(out);
    for (size_t i = 0; i < table->page_count; i++) {
        struct definitions_page *page = table->pages[i];
        const struct definition *oldest = summary_of(page)->oldest_tombstone;
        if (oldest == NULL || (limit != NULL && definition_compare_age(oldest, limit) > 0))
            continue;
        for (const struct definition *item = page->items; item < page->items + page->count; item++)
            if (!definition_is_live(item) &&
                (limit == NULL || definition_compare_age(item, limit) <= 0))
                buffer_append(out, item, sizeof(*item));
    }
}

/* The newest of the `count` oldest tombstones. It is no newer than the same among the pages' oldest ones,
 * so most pages need not be read. */
static struct definition newest_to_prune(const struct definitions *table, size_t count) {
    struct buffer candidates = {0};
    for (size_t i = 0; i < table->page_count; i++) {
        const struct definition *oldest = summary_of(table->pages[i])->oldest_tombstone;
        if (oldest != NULL) buffer_append(&candidates, oldest, sizeof(*oldest));
    }
    struct definition limit = {0};
    if (candidates.len >= count * sizeof(limit)) limit = newest_of_oldest(&candidates, count);
    list_tombstones(table, limit.schema != NULL ? &limit : NULL, &candidates);
    limit = newest_of_oldest(&candidates, count);
    buffer_deinit(&candidates);
    return limit;
}

void definitions_prune(struct definitions *table, size_t max) {
    size_t tombstone_count = table->count - definitions_index_count(table);
    if (tombstone_count <= max) return;
    const struct definition limit = newest_to_prune(table, tombstone_count - max);
    struct buffer list = {0};
    list_tombstones(table, &limit, &list);
    const struct definition *pruned = (const struct definition *)list.data;
    for (size_t i = 0; i < list.len / sizeof(*pruned); i++)
        definitions_remove(table, pruned[i].db, pruned[i].schema->name);
    buffer_deinit(&list);
}

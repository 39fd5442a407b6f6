#include "server/search/catalog/recent_tables.h"

#include <endian.h>

#include "server/base/minmax.h"
#include "server/index/schema/definitions_rdb.h"
#include "server/search/catalog/survey.h"

enum {
    FEW_TOMBSTONES = 16,
    NAMED_TABLES_MAX = 4,
    DIFFERENCE_MARK = 0xff,
    DIGEST_BYTES = sizeof(uint64_t)
};

void recent_tables_add(struct recent_tables *recent, const struct definitions *table,
                       const struct definitions_summary *summary) {
    if (table->count - summary->index_count <= FEW_TOMBSTONES) return recent_tables_deinit(recent);
    if (recent->count > 0 && recent->items[0].digest == summary->digest) return;
    if (recent->count == RECENT_TABLES_MAX)
        definitions_deinit(&recent->items[--recent->count].table);
    memmove(&recent->items[1], &recent->items[0], recent->count++ * sizeof(*recent->items));
    recent->items[0] = (struct recent_table){definitions_copy(table), summary->digest};
}

void recent_tables_deinit(struct recent_tables *recent) {
    while (recent->count > 0)
        definitions_deinit(&recent->items[--recent->count].table);
}

struct recent_tables recent_tables_copy_named(const struct recent_tables *recent) {
    struct recent_tables copy = {.count = min_u64(recent->count, NAMED_TABLES_MAX)};
    for (size_t i = 0; i < copy.count; i++)
        copy.items[i] = (struct recent_table){definitions_copy(&recent->items[i].table),
                                              recent->items[i].digest};
    return copy;
}

static void write_digest(const struct recent_table *item, struct buffer *out) {
    uint64_t digest = htole64(item->digest);
    buffer_append(out, &digest, sizeof(digest));
}

void recent_tables_write_digests(const struct recent_tables *recent, struct buffer *out) {
    for (size_t i = 0; i < min_u64(recent->count, NAMED_TABLES_MAX); i++)
        write_digest(&recent->items[i], out);
}

/* The table of the first of these digests that is known, or NULL. */
static const struct recent_table *find(const struct recent_tables *recent, struct bytes digests) {
    for (; digests.len >= DIGEST_BYTES; digests = bytes_from(digests, DIGEST_BYTES)) {
        uint64_t digest;
        memcpy(&digest, digests.data, sizeof(digest));
        for (size_t i = 0; i < recent->count; i++)
            if (recent->items[i].digest == le64toh(digest)) return &recent->items[i];
    }
    return NULL;
}

bool recent_tables_decode(const struct recent_tables *recent, struct bytes answer,
                          struct definitions *out) {
    if (answer.len <= DIGEST_BYTES || answer.data[0] != DIFFERENCE_MARK)
        return definitions_decode(out, answer);
    const struct recent_table *base = find(recent, bytes_part(answer, 1, DIGEST_BYTES));
    if (base == NULL) return false;
    *out = definitions_copy(&base->table);
    if (!definitions_decode(out, bytes_from(answer, 1 + DIGEST_BYTES))) {
        definitions_deinit(out);
        return false;
    }
    definitions_prune(out, CATALOG_TOMBSTONES_MAX);
    return true;
}

/* A merge can't express every change: a load, for example, may remove definitions or bring older ones. */
static bool decodes_to_present(const struct recent_tables *recent, struct bytes answer) {
    struct definitions decoded = {0};
    bool is_same = recent_tables_decode(recent, answer, &decoded) &&
                   definitions_summarize(&decoded).digest == recent->items[0].digest;
    definitions_deinit(&decoded);
    return is_same;
}

void recent_tables_encode(const struct recent_tables *recent, const struct definitions *table,
                          struct bytes digests, struct buffer *out) {
    const struct recent_table *base = find(recent, digests);
    if (base == NULL) return definitions_encode(table, out);
    size_t start = out->len;
    struct definitions newer = definitions_difference(table, &base->table);
    buffer_append_u8(out, DIFFERENCE_MARK);
    write_digest(base, out);
    definitions_encode(&newer, out);
    definitions_deinit(&newer);
    if (decodes_to_present(recent, bytes_from(buffer_view(out), start))) return;
    out->len = start;
    definitions_encode(table, out);
}

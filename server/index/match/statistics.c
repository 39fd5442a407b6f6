/* The encoding has numbers of 8 bytes, little-endian:
 *
 *     documents, total length, { documents with the term, length of its name, name }
 */
#include "server/index/match/statistics.h"

#include "server/base/mem.h"
#include "server/index/store/name_table.h"

struct term_count {
    struct name_entry entry;
    uint64_t count;
};

struct statistics {
    struct corpus_size size;
    struct name_table terms;
};

struct statistics *statistics_create(void) {
    struct statistics *statistics = mem_alloc(sizeof(*statistics));
    // The address is a seed that clients don't know.
    *statistics = (struct statistics){
        .terms = {.entry_size = sizeof(struct term_count), .seed = (uintptr_t)statistics}};
    return statistics;
}

void statistics_destroy(struct statistics *statistics) {
    if (statistics == NULL) return;
    name_table_deinit(&statistics->terms, mem_free);
    mem_free(statistics);
}

static struct term_count *term_at(const struct statistics *statistics, uint32_t number) {
    return (struct term_count *)name_table_entry(&statistics->terms, number);
}

struct corpus_size statistics_size(const struct statistics *statistics) {
    return statistics->size;
}

void statistics_add_size(struct statistics *statistics, struct corpus_size size) {
    statistics->size.document_count += size.document_count;
    statistics->size.total_length += size.total_length;
}

uint64_t statistics_of_term(const struct statistics *statistics, struct bytes name) {
    uint32_t number =
        name_table_find(&statistics->terms, name, name_table_hash(&statistics->terms, name));
    return number != NO_NUMBER ? term_at(statistics, number)->count : 0;
}

void statistics_add_term(struct statistics *statistics, struct bytes name, uint64_t count) {
    uint32_t hash = name_table_hash(&statistics->terms, name);
    uint32_t number = name_table_find(&statistics->terms, name, hash);
    if (number == NO_NUMBER) {
        void *item = mem_alloc(varint_size(name.len) + name.len);
        varint_put_bytes(item, name);
        number = name_table_add(&statistics->terms, item, hash);
        term_at(statistics, number)->count = 0;
    }
    term_at(statistics, number)->count += count;
}

static void append_number(struct buffer *out, uint64_t number) {
    buffer_append(out, &number, sizeof(number));
}

void statistics_encode(const struct statistics *statistics, struct buffer *out) {
    append_number(out, statistics->size.document_count);
    append_number(out, statistics->size.total_length);
    NAME_TABLE_FOR_EACH (number, &statistics->terms) {
        const struct term_count *term = term_at(statistics, number);
        struct bytes name = item_name(term->entry.item);
        append_number(out, term->count);
        append_number(out, name.len);
        buffer_append_bytes(out, name);
    }
}

static bool take_number(struct bytes *rest, uint64_t *out) {
    if (rest->len < sizeof(*out)) return false;
    memcpy(out, rest->data, sizeof(*out));
    *rest = bytes_from(*rest, sizeof(*out));
    return true;
}

static bool take_term(struct bytes *rest, struct bytes *out_name, uint64_t *out_count) {
    uint64_t len;
    if (!take_number(rest, out_count) || !take_number(rest, &len) || len > rest->len) return false;
    *out_name = bytes_part(*rest, 0, len);
    *rest = bytes_from(*rest, len);
    return true;
}

bool statistics_add_encoded(struct statistics *sum, struct bytes encoded) {
    struct corpus_size size;
    if (!take_number(&encoded, &size.document_count) || !take_number(&encoded, &size.total_length))
        return false;
    struct bytes name;
    uint64_t count;
    for (struct bytes rest = encoded; rest.len > 0;)
        if (!take_term(&rest, &name, &count)) return false;

    statistics_add_size(sum, size);
    while (take_term(&encoded, &name, &count))
        statistics_add_term(sum, name, count);
    return true;
}

/* The contents of a search index on one node. This library does no IO, reads no clock and takes no lock.
 *
 *   text/analyzer.h     the values of a key become a document
 *   index.h             documents are put and removed
 *   segment.h           many new documents are put at once
 *   query/query.h       a text becomes a query
 *   match/matcher.h     a query finds and scores documents
 *   match/statistics.h  the counts that scores depend on, summed over shards
 *   match/ranking.h     the best k hits
 *
 * Each document has a small number, which it keeps until it is removed. A change edits the postings in
 * place. So there is no garbage to collect, counts are always exact, and memory returns at once.
 *
 * Any number of threads may call the functions that take a const index. The others need it alone.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/mem_mover.h"
#include "server/base/slot_set.h"
#include "server/index/schema/schema.h"
#include "server/index/text/analyzer.h"

struct hidden_documents;
struct index;
struct lapsed_keys;
struct vector_index;

/* The documents that a reader may see. All zero: every document. */
struct index_scope {
    const struct slot_set *slots; /* NULL: all slots. */

    /* NULL, or asked about each document of these slots. It makes counting O(documents). */
    bool (*admits)(void *arg, struct bytes key, uint16_t slot);
    void *arg;

    const struct hidden_documents
        *hidden; /* Only the library sets it, for the base of an overlay. */
};

/* Keeps a reference to the schema. `seed` keys the hash tables, so clients must not know it. */
struct index *index_create(const struct schema *schema, uint64_t seed);
void index_destroy(struct index *index); /* NULL is fine. O(documents + terms) */

/* An *overlay* is an index that begins as a copy of `base`, but stores only its differences from it. The
 * base is no overlay, and must not change while the overlay is used. Documents have no unique numbers
 * there, so index_vectors, index_find, index_next, index_value, index_info and index_digest see only the
 * differences. It takes a bit for each document of the base. */
struct index *index_create_overlay(const struct index *base);

/* Hides the documents of the base whose keys have expired by then. Some nanoseconds for each. */
void index_hide_expired(struct index *overlay, int64_t now_ms);

/* Takes a schema that has further fields. Each document lacks those until it is put again. */
void index_add_fields(struct index *index, const struct schema *schema);

/* -- Writing. The cost is that of the one document. -- */

/* Adds the document, or replaces the one with its key. Only terms, numbers and vectors that differ are
 * touched. If the index lacks the values that it is to keep, the document becomes a placeholder. */
void index_put(struct index *index, const struct index_document *document);

#define INDEX_PREFETCH_MAX 16u

/* Makes the puts of up to so many documents faster, if they follow at once. */
void index_prefetch(const struct index *index, struct index_document *const *documents,
                    size_t count);

bool index_remove(struct index *index, struct bytes key); /* False: there was no such document. */

/* Removes one document whose key has expired by then, and adds the key to `*lapsed`; or does as much work on
 * marked ones. False: none is left. */
bool index_remove_expired(struct index *index, int64_t now_ms, struct lapsed_keys **lapsed);

/* A cheap substitute for index_remove: the key counts as expired, whatever a reader's clock says. Every
 * overlay hides such a *marked* document. */
void index_mark_expired(struct index *index, struct bytes key);

/* The vectors of a field, or NULL. The index stores and removes them, and its owner links them into their
 * graph (vector/vector_index.h), under the same rule for threads. */
struct vector_index *index_vectors(const struct index *index, size_t field);

/* Defragments from `cursor` on (0 to begin) until the mover is spent. Returns the next cursor, or 0. */
uint64_t index_compact(struct index *index, uint64_t cursor, struct mem_mover *mover);

/* -- Reading. Views end when the index changes. -- */

struct index_entry {
    uint32_t number;
    struct bytes key;
    uint16_t slot;
    int64_t expires_at_ms; /* 0: never. */
    struct value_digests digests;
};

bool index_find(const struct index *index, struct bytes key, struct index_entry *out);

/* The document with the lowest number at or after `from`. False: there is none. */
bool index_next(const struct index *index, uint32_t from, struct index_entry *out);

/* Visits the documents whose expiry time is at or before `now_ms`, until `visit` returns false.
 * Queries find such documents until the owner removes them. */
void index_each_stale(const struct index *index, int64_t now_ms,
                      bool (*visit)(void *arg, const struct index_entry *entry), void *arg);

/* The timed_field_bit of each field that may have expired in those documents. UINT64_MAX: more than that may
 * have changed in one. Some nanoseconds for each. */
uint64_t index_stale_fields(const struct index *index, int64_t now_ms);

/* How many documents are stale, or in an overlay at most. O(log n) */
uint64_t index_count_stale(const struct index *index, int64_t now_ms);

struct index_value {
    enum { INDEX_NO_VALUE, INDEX_NUMBER, INDEX_TEXT } kind;
    bool is_folded; /* Case folding has made the text differ from the document's. */
    double number;
    struct bytes text;
};

/* Whether the index has the field's first value: it has that of NUMERIC and of SORTABLE fields. */
bool index_keeps_value(const struct schema_field *field);

/* That value of a document. A text is case-folded unless the field is UNF. */
struct index_value index_value(const struct index *index, uint32_t number, size_t field);

/* O(1), unless the scope hides documents: then a nanosecond for each. */
uint64_t index_count(const struct index *index, const struct index_scope *scope);

/* Visits the tags of a field that documents of the scope have, in ascending order, until `visit` returns
 * false. */
void index_visit_tags(const struct index *index, size_t field, const struct index_scope *scope,
                      bool (*visit)(void *arg, struct bytes tag), void *arg);

struct index_info {
    uint64_t document_count;
    uint64_t number_end;    /* All documents have lower numbers. */
    uint64_t word_count;    /* Different words and stems. */
    uint64_t posting_count; /* Pairs of a document and a term, number or point. */
    uint64_t total_length;  /* Weighted words of all documents. */

    size_t document_bytes; /* Keys, positions and sort values. */
    size_t term_bytes;     /* The dictionary and the postings. */
    size_t range_bytes;    /* Numbers and points. */
    size_t vector_bytes;
    size_t total_bytes;
};

struct index_info index_info(const struct index *index); /* O(fields) */

/* Equal for indexes with equal documents, whatever their histories and seeds. O(postings) */
uint64_t index_digest(const struct index *index);

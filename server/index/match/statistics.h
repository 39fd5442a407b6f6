/* The counts that scores depend on: the documents, their total length, and the documents with each term
 * of a query.
 *
 * The counts are integers, and those of disjoint sets of slots add up. So shards that score with the sum
 * give, bit for bit, the scores of one server with all the data.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

struct statistics;

struct statistics *statistics_create(void);
void statistics_destroy(struct statistics *statistics); /* NULL is fine. */

void statistics_encode(const struct statistics *statistics, struct buffer *out);

/* Adds encoded statistics to `sum`. False: the bytes are malformed, and nothing has changed. */
MUST_USE bool statistics_add_encoded(struct statistics *sum, struct bytes encoded);

/* -- For the matcher -- */

struct corpus_size {
    uint64_t document_count;
    uint64_t total_length;
};

struct corpus_size statistics_size(const struct statistics *statistics);
void statistics_add_size(struct statistics *statistics, struct corpus_size size);

/* The number of documents with the term of that name. */
uint64_t statistics_of_term(const struct statistics *statistics, struct bytes name);
void statistics_add_term(struct statistics *statistics, struct bytes name, uint64_t count);

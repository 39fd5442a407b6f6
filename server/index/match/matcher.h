/* Runs a query on an index, in steps of bounded work.
 *
 * A step only reads the index. Between steps the caller may release its lock, let the index change, move
 * to another thread, or give up at a timeout. Whatever changes meanwhile:
 *
 *   1. A document that exists from the first step to the last is judged exactly once, on one of its states.
 *   2. A document that is added after the first step is not seen. So no key is found twice.
 *
 * One server runs one matcher. A cluster that needs scores runs two on each shard: the first gathers
 * statistics, and the second scores with their sum.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/index/index.h"
#include "server/index/match/ranking.h"
#include "server/index/match/statistics.h"
#include "server/index/query/query.h"

#define MATCHER_EXPANSIONS_MAX 200000u /* Terms that the patterns of a query stand for, together. */

enum scorer {
    SCORER_NONE, /* All scores are 0. The fastest, for callers that neither show nor sort by them. */
    SCORER_BM25STD,
    SCORER_BM25STD_NORM, /* As BM25STD. The caller divides by the best score of all shards. */
    SCORER_BM25STD_TANH,
    SCORER_TFIDF,
    SCORER_TFIDF_DOCNORM,
    SCORER_BM25,
    SCORER_DISMAX,
    SCORER_DOCSCORE,
};

bool scorer_find(struct bytes name, enum scorer *out); /* Ignores case. */

/* False if the scores are the same with any statistics, so that a cluster can skip gathering them. */
bool scorer_needs_statistics(enum scorer scorer, const struct query *query);

/* All that the options point to is borrowed until the last step. */
struct matcher_options {
    struct index_scope scope;
    enum scorer scorer;
    const struct statistics *statistics; /* NULL: those of this index and scope. */
    uint32_t expansions_max;             /* 0: MATCHER_EXPANSIONS_MAX. */

    /* Where the result goes: at most one of the three. With none, matches are only counted. */
    struct statistics *gathered; /* Statistics are added to it, and nothing is matched. */
    struct ranking *ranking;     /* RANK_BY_VALUE needs index_keeps_value. */
    void (*visit)(void *arg, const struct hit *hit); /* Within a step, so it may read the index. */

    /* NULL, or asked now and then within work that can't be divided, such as a search for vectors. */
    bool (*should_stop)(void *arg);
    void *arg;
};

enum matcher_state {
    MATCHER_DONE,
    MATCHER_AGAIN,
    MATCHER_STOPPED, /* By `should_stop`, and for good. */
    MATCHER_TOO_MANY_EXPANSIONS,
};

struct matcher;

/* Neither of the two touches an index. The query is borrowed until the last step. */
struct matcher *matcher_create(const struct query *query, const struct matcher_options *options);
void matcher_destroy(struct matcher *matcher); /* NULL is fine. */

/* Works until about `budget` units are spent; a unit is one posting, or some 10 ns. A step ends only
 * between pages of 1,024 documents. All steps take the same index, whose schema is the query's or a later
 * one. */
MUST_USE enum matcher_state matcher_step(struct matcher *matcher, const struct index *index,
                                         uint64_t budget);

uint64_t matcher_total(const struct matcher *matcher); /* Matches so far. */
double matcher_best_score(const struct matcher *matcher);

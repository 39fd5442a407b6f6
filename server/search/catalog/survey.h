/* The decisions by which the primaries of a cluster agree on definitions, without IO
 * (docs/internals/index-definitions.md).
 *
 * The *voters* of a database are the primaries that own its slots. A node *surveys* the primaries: it
 * merges their tables, and finds what some of them lack. To make a change it also needs the locks of
 * most voters, and most voters must store the result while it holds their lock.
 */
#pragma once

#include "server/index/schema/definitions.h"

#define CATALOG_TOMBSTONES_MAX 10000u

/* The tombstone of a flush differs from that of a drop by the last bits of its version, which all formats
 * and older nodes pass on. Returns the version for the tombstone of `old`. */
uint64_t tombstone_version(const struct definition *old, uint64_t now_us, bool is_of_flush);
bool tombstone_is_of_flush(const struct definition *definition); /* False for NULL and an index. */

/* Invariant 10. Puts each index of `restored` back into `table` that a flush has dropped there before that
 * time, as a newer version. Returns how many. */
size_t tombstones_undo_flushes(struct definitions *table, const struct definitions *restored,
                               uint64_t before_us);

/* A writer that has died keeps its locks for so long. */
#define CATALOG_LOCK_MS 5000u

/* An all-zero struct is free. A token names one writer, and is never 0. */
struct catalog_lock {
    uint64_t token;
    uint64_t until_ms;
};

/* The holder may take it again, which renews it. */
bool catalog_lock_try(struct catalog_lock *lock, uint64_t token, uint64_t now_ms);
/* False: the writer does not hold it, so another one may have read this node in the meantime. */
bool catalog_lock_release(struct catalog_lock *lock, uint64_t token);

/* Begins all-zero, but for `voter_count`. */
struct survey {
    size_t voter_count; /* Also those that do not answer. */
    size_t answer_count;
    size_t vote_count; /* Answers of voters. */
    size_t lock_count; /* Locks of voters. */
    bool has_first_lock;
    struct definitions newest; /* The merge of all answers. A change edits this. */
    struct definitions common; /* What all answers have alike. */
};

/* Adds a primary's answer. All nodes add them in the same order. */
void survey_add(struct survey *survey, const struct definitions *table, bool is_voter,
                bool has_granted_lock);
void survey_deinit(struct survey *survey);

bool survey_is_majority(const struct survey *survey, size_t count);

enum survey_verdict {
    SURVEY_INCOMPLETE, /* `newest` may lack an acknowledged change. */
    /* It has them all, but other writers hold too many locks. One of the rivals keeps its locks while it
     * tries again, and the others yield theirs. Otherwise they could split the voters for ever. */
    SURVEY_YIELD,
    SURVEY_INSIST,
    SURVEY_LOCKED, /* `newest` may be changed. */
};
enum survey_verdict survey_judge(const struct survey *survey);

/* What at least one of the primaries that have answered lacks. The caller deinits it. */
struct definitions survey_news(const struct survey *survey);

/* What the files of this module share: the structure, ranges, and the handlers that the rows
 * name. */
#pragma once

#include "server/dispatch/context.h"
#include "server/dispatch/session/blocking.h"
#include "server/structs/slim.h"
#include "server/structs/table.h"
#include "server/types/element.h"
#include "server/types/small_value.h"
#include "server/types/zset/zset.h"

enum zset_encoding { ZSET_LISTPACK = 0, ZSET_TABLE = 1, ZSET_STRIP = 2 };

static inline bool zset_is_strip(const struct record *record) {
    return (record_encoding(record) & ZSET_STRIP) != 0;
}

/* What a record of encoding ZSET_TABLE points to. The table owns the members. A member is a slim
 * record with the score as its tail or, if it is too long, a record with that payload. */
struct zset_table {
    struct table table;
    uint64_t seed;          /* Seed of the members' order in the table. */
    struct leaf_tree *tree; /* Its leaves are sorted arrays of pointers to the table's records. */
    struct slim_pool pool;  /* Its `bytes` include all members and the overflow buckets. */
};

void zset_destroy(struct record *record); /* Frees what the record points to. */
void zset_prefetch(const struct record *record, struct bytes member, unsigned step);
/* See struct data_type. */
bool zset_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover);
MUST_USE struct record *zset_copy(const struct record *record, struct bytes key);

/* The table of a sorted set, or NULL for a small one. */
struct zset_table *zset_table_of(const struct record *record);
struct table_hasher zset_hasher(const struct zset_table *set);
double zset_record_score(const struct record *member); /* The score in a table's record. */

/* For the builder, whose set has no tree yet: its members' scores may change. */
void zset_record_set_score(struct record *member, double score);
struct record *zset_find_or_insert(struct zset_table *set, struct bytes member, double score,
                                   bool *out_is_new);
/* Makes the tree of all members, which are in order. */
void zset_plant_tree(struct zset_table *set, struct record *const *members, size_t count);

/* Gives a new set this block, whose pairs are in order. */
void zset_adopt_block_take(struct record *record, uint8_t *block);

/* How many members come before this one. False when there is no such member. */
bool zset_rank(const struct record *record, struct bytes member, uint64_t *out_rank,
               double *out_score);

/* Removes `count` members from a rank on; the set has that many. */
void zset_remove_range(struct record *record, uint64_t rank, uint64_t count);

/* As zset_cursor_get, without the cost of parsing the score. */
struct listpack_value zset_cursor_member(const struct zset_cursor *cursor);

/* The score in a small set as it is stored: an integer, or a text that may lie in `scratch`. */
struct listpack_value zset_cursor_stored_score(const struct zset_cursor *cursor,
                                               char scratch[static STRIP_DECIMAL_TEXT_MAX]);

/* Reads up to `cap` members of a table and moves the cursor past them. Stops before a long member
 * and before the last one of the leaf. Returns how many; 0 for a small set. */
size_t zset_cursor_read_short(struct zset_cursor *cursor, bool is_backwards,
                              struct listpack_value *out_members, size_t cap);

/* A random member; the set is not empty. */
struct zset_element zset_random(const struct record *record, struct rng *rng);

/* -- ranges -- */

enum range_kind { RANGE_RANK, RANGE_SCORE, RANGE_LEX };

struct lex_bound {
    enum { LEX_LOWEST, LEX_TEXT, LEX_HIGHEST } kind;
    bool is_exclusive;
    struct bytes text;
};

struct zset_range {
    enum range_kind kind;
    bool is_reversed;
    /* The command's purpose, which matters only for ranges by member over different scores. */
    bool is_count;
    bool is_removal;
    int64_t start; /* RANGE_RANK: as clients write them. */
    int64_t stop;
    double min; /* RANGE_SCORE */
    double max;
    bool min_is_exclusive;
    bool max_is_exclusive;
    struct lex_bound low; /* RANGE_LEX */
    struct lex_bound high;
    int64_t offset; /* LIMIT, within the range; a negative count is no limit. */
    int64_t count;
};

/* Reads two arguments as a range of the kind. False after an error reply. */
bool zset_parse_bounds(struct command_context *context, uint32_t min_argument,
                       uint32_t max_argument, struct zset_range *range);

/* The part of the set in the range: `*out_count` members. The first one, in the direction of the
 * range, has rank `*out_rank`. */
void zset_locate(const struct record *record, const struct zset_range *range, uint64_t *out_rank,
                 uint64_t *out_count);

/* -- what commands share -- */

/* False after a WRONGTYPE reply. *out is NULL when there is no key. */
bool zset_find(struct command_context *context, const struct record **out);
/* Ends the removal of members: deletes an empty set, and fits any other. */
void zset_finish_removal(struct command_context *context, const struct key *key,
                         struct table_entry *entry);
/* Writes the header of a reply of members, or of members with scores: pairs are arrays in RESP3 and
 * flat in RESP2. */
void zset_reply_header(struct reply_writer *reply, uint64_t count, bool has_scores);
void zset_reply_element(struct reply_writer *reply, const struct zset_element *element,
                        bool has_scores);

/* zset_commands.c */
void zset_zincrby(struct command_context *context);
void zset_zrem(struct command_context *context);
void zset_zcard(struct command_context *context);
void zset_zscore(struct command_context *context);
void zset_zmscore(struct command_context *context);
bool zset_rank_fits(const struct bytes *argv, uint32_t argc);
void zset_zrank(struct command_context *context);
void zset_zrevrank(struct command_context *context);
void zset_zscan(struct command_context *context);

/* zset_range.c */
void zset_zrange(struct command_context *context);
void zset_zrevrange(struct command_context *context);
void zset_zrangebyscore(struct command_context *context);
void zset_zrevrangebyscore(struct command_context *context);
void zset_zrangebylex(struct command_context *context);
void zset_zrevrangebylex(struct command_context *context);
void zset_zrangestore(struct command_context *context);
void zset_zcount(struct command_context *context);
void zset_zlexcount(struct command_context *context);
void zset_zremrangebyrank(struct command_context *context);
void zset_zremrangebyscore(struct command_context *context);
void zset_zremrangebylex(struct command_context *context);

/* zset_algebra.c */
void zset_zunion(struct command_context *context);
void zset_zunionstore(struct command_context *context);
void zset_zinter(struct command_context *context);
void zset_zinterstore(struct command_context *context);
void zset_zintercard(struct command_context *context);
void zset_zdiff(struct command_context *context);
void zset_zdiffstore(struct command_context *context);

/* zset_pop.c */
void zset_zpopmin(struct command_context *context);
void zset_zpopmax(struct command_context *context);
void zset_zmpop(struct command_context *context);
void zset_bzpopmin(struct command_context *context);
void zset_bzpopmax(struct command_context *context);
void zset_bzmpop(struct command_context *context);
void zset_zrandmember(struct command_context *context);

/* Estimates for the descriptors (dispatch/execution/cost_models.h). */
uint64_t zset_read_cost(const struct cost_query *query);
uint64_t zset_lex_count_cost(const struct cost_query *query);
uint64_t zset_removal_cost(const struct cost_query *query);

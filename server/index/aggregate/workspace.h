/* What one run of an aggregation may use: memory, time and randomness. The caller sets the first four
 * fields, and the others start as zero. */
#pragma once

#include "server/base/buffer.h"
#include "server/structs/arena.h"

#define AGGREGATE_BYTES_MAX ((size_t)1 << 30) /* Of the rows and groups of one query on one node. */

struct workspace {
    struct buffer *error; /* Gets the reason when a function returns false. */
    /* Asked for each row, with the growth of memory since the last call. To end the run, it sets the
     * error and returns false. */
    bool (*proceed)(void *arg, size_t bytes);
    void *arg;
    uint64_t seed; /* Clients must not know it, or they could make all groups collide. */

    struct arena arena;   /* Groups. It lasts until the end. */
    struct arena scratch; /* What is computed for one row. */
    size_t row_bytes;     /* Of the rows in all struct top_rows. */
    size_t part_bytes;
    size_t reported_bytes;
    uint64_t sampled_count;
    bool is_full;
};

/* Checks the limit on memory, and asks `proceed`. */
MUST_USE bool workspace_proceed(struct workspace *workspace);

/* Checks the limit before `bytes` are copied. A row can name one long text in many columns, so checking
 * afterwards would be too late. If it returns false, so does the next workspace_proceed. */
bool workspace_admits(struct workspace *workspace, size_t bytes);

struct value_reader;

/* Fails unless the reader has read all of a shard's part, and found it well-formed. */
MUST_USE bool workspace_end_part(struct workspace *workspace, const struct value_reader *reader);

void workspace_deinit(struct workspace *workspace);

/* GROUPBY: joins the rows of a group's members by position, in steps.
 *
 * Each shard reduces its members to rows of *partial results*, and the client's node reduces those.
 * Sums are kept in two doubles. So the result is rounded once, and is the same however the series are
 * spread over shards.
 */
#pragma once

#include "server/types/timeseries/core/bucket.h"
#include "server/types/timeseries/query/rows.h"

enum reduction_stage { REDUCE_MEMBERS, REDUCE_PARTIALS };

struct group_by;

/* The columns of a partial result. */
uint32_t group_by_column_count(enum aggregator reducer);

/* One serves all groups of a command. */
struct group_by *group_by_create(enum aggregator reducer, enum reduction_stage stage);
void group_by_destroy(struct group_by *reduction); /* NULL is fine. */

/* Begins a group, whose rows are appended to `out` from the first step on. */
void group_by_begin(struct group_by *reduction, struct buffer *out);
/* Before the first step. `owned` is freed when the rows have been read; it may be NULL. */
void group_by_add(struct group_by *reduction, struct rows rows, void *owned);
/* True at the end of the group. */
bool group_by_step(struct group_by *reduction);

uint64_t group_by_row_count(const struct group_by *reduction);
bool group_by_has_met_damage(const struct group_by *reduction);

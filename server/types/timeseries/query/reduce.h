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

struct reduction;

/* The columns of a partial result. */
uint32_t reduction_column_count(enum aggregator reducer);

/* One serves all groups of a command. */
struct reduction *reduction_create(enum aggregator reducer, enum reduction_stage stage);
void reduction_destroy(struct reduction *reduction); /* NULL is fine. */

/* Begins a group, whose rows are appended to `out` from the first step on. */
void reduction_begin(struct reduction *reduction, struct buffer *out);
/* Before the first step. `owned` is freed when the rows have been read; it may be NULL. */
void reduction_add(struct reduction *reduction, struct rows rows, void *owned);
/* True at the end of the group. */
bool reduction_step(struct reduction *reduction);

uint64_t reduction_row_count(const struct reduction *reduction);
bool reduction_has_met_damage(const struct reduction *reduction);

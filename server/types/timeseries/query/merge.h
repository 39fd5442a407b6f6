/* Makes the reply to a query by labels from the answers of the shards (item.h), in short steps. */
#pragma once

#include "server/resp/reply.h"
#include "server/types/timeseries/query/query.h"

struct item_merge;

/* Borrows the query. */
struct item_merge *item_merge_create(const struct series_query *query);
void item_merge_destroy(struct item_merge *merge); /* NULL is fine. */

/* Before the first step. The bytes are borrowed, and may come from anywhere. */
void item_merge_add(struct item_merge *merge, struct bytes part);

/* True once the reply is complete. */
bool item_merge_step(struct item_merge *merge, struct reply_writer *reply);

/* Until the reply begins, the merge's memory grows with each step, and it can still become an error. */
bool item_merge_is_replying(const struct item_merge *merge);
/* The buffer that grows. */
const struct buffer *item_merge_buffer(const struct item_merge *merge);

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

/* The buffer that the next steps append to; the caller may enlarge it. NULL: the reply has begun, and
 * can't become an error any more. */
struct buffer *item_merge_growing_buffer(struct item_merge *merge);

/* What the replies of all queries share: a head, the rows and a tail, in RESP2 and RESP3. */
#pragma once

#include "server/index/expression/value.h"
#include "server/resp/reply.h"

/* In RESP2, each row adds `row_width` elements to the reply's array. */
void results_reply_head(struct reply_writer *reply, uint64_t total, size_t row_count,
                        size_t row_width);
void results_reply_tail(struct reply_writer *reply, uint64_t total);

void results_reply_value(struct reply_writer *reply, struct value value);

/* Writes a list of names and values in turn as a map. */
void results_reply_pairs(struct reply_writer *reply, struct value row);

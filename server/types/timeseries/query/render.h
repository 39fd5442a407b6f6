/* Samples and rows in replies. In RESP3 a value is a double. In RESP2 it is a simple string with the
 * fewest digits that read back the same, and with an exponent below 1 and from 2^53 on: "5E-1". */
#pragma once

#include "server/resp/reply.h"
#include "server/types/timeseries/query/query.h"

void render_value(struct reply_writer *reply, double value);
/* [time, value] */
void render_sample(struct reply_writer *reply, struct sample sample);

/* Writes about 2 KB of the reader's next rows, and takes them from `*inout_left`.
 * A row that can't be read becomes an error. */
void render_rows(struct reply_writer *reply, const struct range *range, struct rows_reader *reader,
                 uint64_t *inout_left);

/* A map, or in RESP2 an array of pairs. A NULL value is a null. */
void render_labels_head(struct reply_writer *reply, size_t count);
void render_label(struct reply_writer *reply, struct bytes name, const struct bytes *value);
void render_labels(struct reply_writer *reply, struct bytes labels);

#define DAMAGED_PART_ERROR TSDB_ERROR("a shard has sent a damaged answer")

/* The result of a query for one series or group, packed as the samples are. Nodes send it as it is.
 *
 * A row has a *position* and a value in each column. Positions rise: they are times, or with
 * AGGREGATION the indexes of buckets. Rows are stored in batches: a block (block.h) for each column,
 * and then the length of these in two bytes, so that they can be read backward.
 */
#pragma once

#include "server/base/buffer.h"
#include "server/types/timeseries/core/block.h"

enum { ROWS_COLUMNS_MAX = 16 };

struct rows {
    struct bytes bytes;
    uint64_t count;
    uint32_t column_count;
};

/* -- writing -- */

struct rows_writer {
    struct buffer *out;
    uint64_t count;
    uint32_t column_count;
    bool seeks_decimals;
    struct sample batch[ROWS_COLUMNS_MAX][BLOCK_SAMPLES];
};

/* Appends to `out`. */
void rows_writer_init(struct rows_writer *writer, struct buffer *out, uint32_t column_count);
/* The slow half of the next function. */
void rows_writer_flush(const struct rows_writer *writer, uint32_t count);

static inline void rows_writer_add(struct rows_writer *writer, uint64_t position,
                                   const double *values) {
    for (uint32_t i = 0; i < writer->column_count; i++)
        writer->batch[i][writer->count % BLOCK_SAMPLES] = (struct sample){position, values[i]};
    if (++writer->count % BLOCK_SAMPLES == 0) rows_writer_flush(writer, BLOCK_SAMPLES);
}

void rows_writer_finish(struct rows_writer *writer);

/* -- reading -- */

/* The bytes may come from anywhere. Damaged rows end early, and leave `left` above 0. */
struct rows_reader {
    struct bytes rest;
    uint64_t left;            /* Rows after the current one. */
    const struct sample *row; /* Its first column; NULL before the first row and after the last. */
    struct sample *batch;
    uint32_t stride; /* From one column of the batch to the next. */
    uint32_t column_count;
    uint32_t left_in_batch;
    bool is_backward;
};

/* Borrows the bytes. */
void rows_reader_init(struct rows_reader *reader, struct rows rows, bool is_backward);
void rows_reader_deinit(struct rows_reader *reader); /* An all-zero one is fine. */

bool rows_reader_next_batch(struct rows_reader *reader); /* The slow half of the next function. */

/* Moves to the next row. False at the end. */
static inline bool rows_reader_next(struct rows_reader *reader) {
    if (reader->left_in_batch == 0) return rows_reader_next_batch(reader);
    reader->left_in_batch--;
    reader->left--;
    reader->row += reader->is_backward ? -1 : 1;
    return true;
}

static inline double rows_reader_value(const struct rows_reader *reader, size_t column) {
    return reader->row[column * reader->stride].value;
}

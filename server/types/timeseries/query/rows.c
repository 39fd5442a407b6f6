#include "server/types/timeseries/query/rows.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"

_Static_assert(BLOCK_BYTES_MAX <= UINT16_MAX / ROWS_COLUMNS_MAX, "a batch's length has two bytes");

void rows_writer_init(struct rows_writer *writer, struct buffer *out, uint32_t column_count) {
    writer->out = out;
    writer->count = 0;
    writer->column_count = column_count;
    writer->seeks_decimals = false;
}

void rows_writer_flush(const struct rows_writer *writer, uint32_t count) {
    struct buffer *out = writer->out;
    size_t begin = out->len;
    for (uint32_t i = 0; i < writer->column_count; i++) {
        uint8_t *block = buffer_reserve(out, BLOCK_BYTES_MAX);
        out->len += block_encode(writer->batch[i], count, writer->seeks_decimals, block);
    }
    uint16_t len = (uint16_t)(out->len - begin);
    buffer_append(out, &len, sizeof(len));
}

void rows_writer_finish(struct rows_writer *writer) {
    if (writer->count % BLOCK_SAMPLES != 0)
        rows_writer_flush(writer, writer->count % BLOCK_SAMPLES);
}

/* A group may have a million members of a few rows each, so a batch is no larger than it must be. */
void rows_reader_init(struct rows_reader *reader, struct rows rows, bool is_backward) {
    *reader = (struct rows_reader){
        .rest = rows.bytes,
        .left = rows.count,
        .stride = (uint32_t)min_u64(rows.count, BLOCK_SAMPLES),
        .column_count = rows.column_count,
        .is_backward = is_backward,
    };
    if (rows.count > 0)
        reader->batch = mem_alloc(sizeof(struct sample) * reader->stride * rows.column_count);
}

void rows_reader_deinit(struct rows_reader *reader) {
    mem_free(reader->batch);
    *reader = (struct rows_reader){0};
}

/* Advances `in`, and returns the number of rows; 0: the batch is damaged. */
static uint32_t decode_batch(const struct rows_reader *reader, struct bytes *in) {
    uint32_t count = 0;
    for (size_t i = 0; i < reader->column_count; i++) {
        struct sample column[BLOCK_SAMPLES];
        uint32_t found = block_decode(*in, column);
        if (found == 0 || found > reader->left || (i > 0 && found != count)) return 0;
        count = found;
        memcpy(reader->batch + i * reader->stride, column, count * sizeof(*column));
        *in = bytes_from(*in, block_len(in->data));
    }
    if (in->len < sizeof(uint16_t)) return 0;
    *in = bytes_from(*in, sizeof(uint16_t));
    return count;
}

static uint32_t decode_last_batch(struct rows_reader *reader) {
    const struct bytes all = reader->rest;
    uint16_t len = 0;
    if (all.len < sizeof(len)) return 0;
    memcpy(&len, all.data + all.len - sizeof(len), sizeof(len));
    reader->rest.len = sub_or_zero(all.len, sizeof(len) + len);
    struct bytes batch = bytes_from(all, reader->rest.len);
    return decode_batch(reader, &batch);
}

bool rows_reader_next_batch(struct rows_reader *reader) {
    reader->row = NULL;
    if (reader->left == 0) return false;
    uint32_t count =
        reader->is_backward ? decode_last_batch(reader) : decode_batch(reader, &reader->rest);
    if (count == 0) return false;
    reader->row = reader->batch + (reader->is_backward ? count - 1 : 0);
    reader->left_in_batch = count - 1;
    reader->left--;
    return true;
}

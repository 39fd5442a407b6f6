/* The fields of Raft's messages, of its file and of the topology. Numbers are little-endian.
 *
 * A read past the end, or of a value that is not allowed, marks the reader as bad and gives zeros
 * from then on. So a decoder reads all its fields and checks once.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/node_id.h"
#include "server/base/buffer.h"
#include "server/base/bytes.h"

/* The highest term, index or epoch in any encoding. Sums of two such numbers do not overflow. */
#define CODEC_COUNTER_MAX (UINT64_C(1) << 62)

struct codec_reader {
    struct bytes rest;
    bool is_bad;
};

static inline void codec_require(struct codec_reader *reader, bool condition) {
    if (!condition) reader->is_bad = true;
}

/* True when all bytes were read and all were good. */
static inline bool codec_is_done(const struct codec_reader *reader) {
    return !reader->is_bad && reader->rest.len == 0;
}

static inline struct bytes codec_read_bytes(struct codec_reader *reader, size_t len) {
    codec_require(reader, len <= reader->rest.len);
    if (reader->is_bad || len == 0) return BYTES_LITERAL("");
    struct bytes bytes = bytes_of(reader->rest.data, len);
    reader->rest = bytes_from(reader->rest, len);
    return bytes;
}

/* A number of `width` bytes, at most `max`. */
static inline uint64_t codec_read(struct codec_reader *reader, size_t width, uint64_t max) {
    struct bytes bytes = codec_read_bytes(reader, width);
    uint64_t value = 0;
    memcpy(&value, bytes.data, bytes.len);
    codec_require(reader, value <= max);
    return reader->is_bad ? 0 : value;
}

static inline uint64_t codec_read_u64(struct codec_reader *reader) {
    return codec_read(reader, 8, UINT64_MAX);
}

static inline uint64_t codec_read_counter(struct codec_reader *reader) {
    return codec_read(reader, 8, CODEC_COUNTER_MAX);
}

static inline bool codec_read_bool(struct codec_reader *reader) {
    return codec_read(reader, 1, 1) == 1;
}

/* Bytes that follow a length of four bytes. */
static inline struct bytes codec_read_string(struct codec_reader *reader, size_t max_len) {
    return codec_read_bytes(reader, codec_read(reader, 4, max_len));
}

static inline struct node_id codec_read_node(struct codec_reader *reader) {
    struct node_id node = {0};
    codec_require(reader, node_id_parse(codec_read_bytes(reader, NODE_ID_LENGTH), &node));
    return node;
}

static inline void codec_write(struct buffer *out, size_t width, uint64_t value) {
    buffer_append(out, &value, width);
}

static inline void codec_write_string(struct buffer *out, struct bytes bytes) {
    codec_write(out, 4, bytes.len);
    buffer_append_bytes(out, bytes);
}

static inline void codec_write_node(struct buffer *out, const struct node_id *node) {
    buffer_append(out, node->text, NODE_ID_LENGTH);
}

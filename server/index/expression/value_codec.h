/* Values as shards send them to the node that merges their results.
 *
 *     count   LEB128
 *     number  a double, little-endian
 *     bytes   a count, and so many bytes
 *     value   its kind as a count, then nothing, a number, bytes, or a count and so many values
 */
#pragma once

#include "server/base/buffer.h"
#include "server/index/expression/value.h"

#define VALUE_DEPTH_MAX 8u /* Of lists within lists. */

void value_write_count(struct buffer *out, uint64_t count);
void value_write_number(struct buffer *out, double number);
void value_write_bytes(struct buffer *out, struct bytes bytes);
void value_write(struct buffer *out, struct value value);

/* After malformed input, `has_failed` is set, nothing is left, and every read gives zero or nothing. */
struct value_reader {
    struct bytes rest;
    bool has_failed;
};

void value_reader_fail(struct value_reader *reader);
uint64_t value_read_count(struct value_reader *reader);
/* A count of things that follow, so at most the number of bytes that are left. */
size_t value_read_length(struct value_reader *reader);
double value_read_number(struct value_reader *reader);
struct bytes value_read_bytes(struct value_reader *reader);

/* Texts point into the input, and the items of lists lie in the arena. */
struct value value_read(struct value_reader *reader, struct arena *arena);

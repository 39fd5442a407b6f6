/* Builds values from their parts in the order of their text: for the readers of all formats. */
#pragma once

#include "server/types/json/json_value.h"

#define JSON_TOO_DEEP "ERR recursion limit exceeded"

struct json_builder {
    /* The finished values, then the entries of the open containers. The builder owns their trees. */
    struct json_buffer values;
    uint64_t seed;
    enum json_float array_format; /* FPHA: arrays of only numbers are rounded to it. */
    uint32_t depth_max;
    uint32_t depth;
    uint32_t deepest;                     /* The greatest depth so far. */
    const char *error;                    /* Why a function has returned false. */
    size_t starts[JSON_STORED_DEPTH_MAX]; /* Of the open containers in `values`. */
};

void json_builder_init(struct json_builder *builder, uint64_t seed, uint32_t depth_max);
void json_builder_deinit(struct json_builder *builder);
void json_builder_clear(struct json_builder *builder); /* Releases the values. */

void json_builder_add_tag(struct json_builder *builder, uint8_t tag); /* null, false or true */
void json_builder_add_number(struct json_builder *builder, struct json_number number);
MUST_USE bool json_builder_add_double(struct json_builder *builder, double value,
                                      enum json_float format);
void json_builder_add_string(struct json_builder *builder, struct bytes string);
void json_builder_add_name(struct json_builder *builder, struct bytes name);

/* A repeated name keeps its first position and takes its last value. */
MUST_USE bool json_builder_open(struct json_builder *builder);
MUST_USE bool json_builder_close(struct json_builder *builder, enum json_kind kind);

static inline const struct json *json_builder_first(const struct json_builder *builder) {
    return json_at(builder->values.data);
}

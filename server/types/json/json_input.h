/* The bytes that a decoder reads: all in memory, or pulled from a source in pieces of any size. */
#pragma once

#include "server/base/buffer.h"

struct json_input {
    const uint8_t *at; /* The unread bytes at hand. */
    const uint8_t *end;
    uint64_t end_offset;
    /* Returns the next piece, valid until the next call; an empty one at the end. NULL: there is none. */
    struct bytes (*pull)(void *arg);
    /* Whether the decoder may use so much memory beyond json_builder_peak_bytes. May be NULL. */
    bool (*has_room)(void *arg, size_t bytes);
    void *arg;
    struct buffer window; /* Joins the unread bytes with the next piece. Used only with `pull`. */
};

static inline struct json_input json_input_of(struct bytes bytes) {
    const uint8_t *start = bytes.len > 0 ? bytes.data : (const uint8_t *)"";
    return (struct json_input){.at = start, .end = start + bytes.len, .end_offset = bytes.len};
}

static inline void json_input_deinit(struct json_input *input) {
    if (input->window.data != NULL) buffer_deinit(&input->window);
}

static inline struct bytes json_input_view(const struct json_input *input) {
    return bytes_of(input->at, (size_t)(input->end - input->at));
}

static inline uint64_t json_input_offset(const struct json_input *input) {
    return input->end_offset - json_input_view(input).len;
}

bool json_input_pull(struct json_input *input,
                     size_t len); /* The slow half of json_input_ensure. */

/* Brings `len` unread bytes to hand, which may move them. False: the input has fewer; all are at hand. */
static inline bool json_input_ensure(struct json_input *input, size_t len) {
    return LIKELY(json_input_view(input).len >= len) ||
           (input->pull != NULL && json_input_pull(input, len));
}

/* A name lies in one piece, so a long one is copied whole on its way into a tree: up to twice. */
static inline bool json_input_admit_name(const struct json_input *input, size_t len) {
    enum { LONG_NAME_BYTES = 1 << 20 };
    return LIKELY(len < LONG_NAME_BYTES) || input->has_room == NULL ||
           input->has_room(input->arg, 2 * len);
}

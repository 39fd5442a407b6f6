/* What the fuzz targets of this folder share. */
#pragma once

#include "server/base/check.h"
#include "server/types/json/json_parse.h"
#include "server/types/json/json_print.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A value that was accepted can be saved and loaded: its text has the stated length, and stays the same. */
static inline void json_fuzz_check(const struct json *value) {
    struct json_buffer text;
    struct json_builder again;
    json_buffer_init(&text);
    json_builder_init(&again, 1, JSON_STORED_DEPTH_MAX);
    json_print(&text, value, NULL, 0);
    size_t len = text.len;
    ASSERT(len == json_text_len(value));
    struct json_input input = json_input_of(json_buffer_view(&text));
    ASSERT(json_parse(&again, &input, JSON_SYNTAX_STORED) == NULL);
    json_print(&text, json_builder_first(&again), NULL, 0);
    ASSERT(text.len == 2 * len && memcmp(text.data, text.data + len, len) == 0);
    json_builder_deinit(&again);
    json_buffer_deinit(&text);
}

static inline struct bytes json_fuzz_pull(void *arg) {
    struct bytes *rest = arg;
    struct bytes piece =
        bytes_of(rest->data, rest->len == 0 ? 0 : 1 + rest->data[0] % 23u % rest->len);
    *rest = bytes_from(*rest, piece.len);
    return piece;
}

/* Decodes the bytes whole and in pieces. Both give the same value, or the same error at the same place. */
static inline void json_fuzz_decode(struct bytes bytes,
                                    const char *(*decode)(struct json_builder *builder,
                                                          struct json_input *input, size_t size)) {
    struct bytes rest = bytes;
    struct json_input inputs[] = {json_input_of(bytes), json_input_of(BYTES_LITERAL(""))};
    inputs[1].pull = json_fuzz_pull;
    inputs[1].arg = &rest;
    struct json_buffer results[2];
    for (int i = 0; i < 2; i++) {
        struct json_builder builder;
        json_builder_init(&builder, 0, JSON_STORED_DEPTH_MAX);
        json_buffer_init(&results[i]);
        const char *error = decode(&builder, &inputs[i], bytes.len);
        if (error == NULL) {
            json_fuzz_check(json_builder_first(&builder));
            json_print(&results[i], json_builder_first(&builder), NULL, 0);
        } else {
            json_buffer_append(&results[i], bytes_of_text(error));
        }
        json_builder_deinit(&builder);
    }
    ASSERT(bytes_equal(json_buffer_view(&results[0]), json_buffer_view(&results[1])));
    ASSERT(json_input_offset(&inputs[0]) == json_input_offset(&inputs[1]));
    json_input_deinit(&inputs[1]);
    json_buffer_deinit(&results[0]);
    json_buffer_deinit(&results[1]);
}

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
    size_t offset;
    json_buffer_init(&text);
    json_builder_init(&again, 1, JSON_STORED_DEPTH_MAX);
    json_print(&text, value, NULL, 0);
    size_t len = text.len;
    ASSERT(len == json_text_len(value));
    ASSERT(json_parse(&again, json_buffer_view(&text), JSON_SYNTAX_STORED, &offset));
    json_print(&text, json_builder_first(&again), NULL, 0);
    ASSERT(text.len == 2 * len && memcmp(text.data, text.data + len, len) == 0);
    json_builder_deinit(&again);
    json_buffer_deinit(&text);
}

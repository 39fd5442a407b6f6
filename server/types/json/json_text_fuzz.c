/* JSON text from anybody. Its length chooses the syntax and the format of FPHA. */
#include "server/types/json/json_fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct json_builder builder;
    json_builder_init(&builder, 0, JSON_STORED_DEPTH_MAX);
    size_t offset;
    builder.array_format = size % (JSON_F64 + 1);
    if (json_parse(&builder, bytes_of(data, size), size % (JSON_SYNTAX_VALKEY + 1), &offset))
        json_fuzz_check(json_builder_first(&builder));
    json_builder_deinit(&builder);
    return 0;
}

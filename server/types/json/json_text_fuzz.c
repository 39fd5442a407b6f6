/* JSON text from anybody. Its length chooses the syntax and the format of FPHA. */
#include "server/types/json/json_fuzz.h"

static const char *decode(struct json_builder *builder, struct json_input *input, size_t size) {
    builder->array_format = size % (JSON_F64 + 1);
    return json_parse(builder, input, size % (JSON_SYNTAX_VALKEY + 1));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    json_fuzz_decode(bytes_of(data, size), decode);
    return 0;
}

/* The CBOR of a document from anybody. */
#include "server/types/json/json_cbor.h"
#include "server/types/json/json_fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct json_builder builder;
    json_builder_init(&builder, 0, JSON_STORED_DEPTH_MAX);
    if (json_parse_cbor(&builder, bytes_of(data, size)))
        json_fuzz_check(json_builder_first(&builder));
    json_builder_deinit(&builder);
    return 0;
}

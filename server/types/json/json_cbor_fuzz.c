/* The CBOR of a document from anybody. */
#include "server/types/json/json_cbor.h"
#include "server/types/json/json_fuzz.h"

static const char *decode(struct json_builder *builder, struct json_input *input, size_t size) {
    (void)size;
    return json_parse_cbor(builder, input) ? NULL : "invalid";
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    json_fuzz_decode(bytes_of(data, size), decode);
    return 0;
}

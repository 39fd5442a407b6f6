/* A document in any RDB encoding, from its module's id on. */
#include "server/types/json/json_fuzz.h"
#include "server/types/json/json_load.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct json_builder builder;
    json_builder_init(&builder, 0, JSON_STORED_DEPTH_MAX);
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, bytes_of(data, size));
    if (json_load(&builder, &reader) == STATUS_OK) json_fuzz_check(json_builder_first(&builder));
    rdb_reader_deinit(&reader);
    json_builder_deinit(&builder);
    return 0;
}

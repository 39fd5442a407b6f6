/* The input is a payload's content, so that the checksum is always right. */
#include "server/base/check.h"
#include "tools/payload/fingerprint.h"
#include "tools/payload/footprint.h"
#include "tools/payload/payload.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size == 0) return 0;
    struct buffer payload = {0};
    payload_append(data[0], bytes_of(data + 1, size - 1), &payload);
    const struct fingerprint first = payload_fingerprint(buffer_view(&payload), 1);
    const struct fingerprint second = payload_fingerprint(buffer_view(&payload), 1);
    ASSERT(fingerprint_equal(&first, &second));
    char room[RDB_MODULE_NAME_SIZE];
    const struct rdb_keys_item item = {.type = data[0], .value = bytes_of(data + 1, size - 1)};
    struct footprint *footprint = footprint_create();
    ASSERT(footprint_type(&item, room) != NULL && footprint_of_key(footprint, &item) > 0);
    footprint_destroy(footprint);
    buffer_deinit(&payload);
    return 0;
}

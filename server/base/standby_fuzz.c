#include "server/base/check.h"
#include "server/base/standby.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct position positions[HASH_SLOT_COUNT];
    struct slot_set slots;
    struct slot_set again;
    struct buffer text = {0};
    if (!positions_read(bytes_of(data, size), positions, &slots)) return 0;
    positions_write(positions, &slots, &text);
    ASSERT(positions_read(buffer_view(&text), positions, &again));
    ASSERT(memcmp(&slots, &again, sizeof(slots)) == 0);
    buffer_deinit(&text);
    return 0;
}

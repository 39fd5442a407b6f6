/* The verdict of the screen does not depend on how the stream is cut into pieces. */
#include <stddef.h>

#include "server/base/check.h"
#include "server/replication/primary/screen.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    for (enum replica_kind kind = 0; kind <= REPLICA_KIND_DUNLIN; kind++) {
        struct screen whole = {0};
        struct screen cut = {0};
        size_t step = 1 + size % 13;
        screen_feed(&whole, kind, bytes_of(data, size));
        for (size_t at = 0; at < size; at += step)
            screen_feed(&cut, kind, bytes_of(data + at, size - at < step ? size - at : step));
        ASSERT(whole.refused == cut.refused);
    }
    return 0;
}

/* The verdict of the screen does not depend on how the stream is cut into pieces. */
#include <stddef.h>

#include "server/base/check.h"
#include "server/replication/primary/screen.h"
#include "server/types/registry.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct command_table *commands;
    if (commands == NULL) {
        commands = command_table_create();
        registry_add_commands(commands);
    }
    for (enum replica_kind kind = 0; kind <= REPLICA_KIND_DUNLIN; kind++) {
        struct screen whole = {.commands = commands};
        struct screen cut = {.commands = commands};
        size_t step = 1 + size % 13;
        screen_feed(&whole, kind, bytes_of(data, size));
        for (size_t at = 0; at < size; at += step)
            screen_feed(&cut, kind, bytes_of(data + at, size - at < step ? size - at : step));
        ASSERT(whole.refused == cut.refused);
    }
    return 0;
}

/* The stream that a standby's follower reads. */
#include "tools/cluster/standby/core/effects.h"
#include "tools/cluster/standby/core/fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct effects effects = {.keys = fixture_command_keys()};
    size_t used = effects_read(&effects, bytes_of(data, size), 0);
    size_t listed = effects.list.len;
    ASSERT(used <= size && effects_read(&effects, bytes_of(data, used), 0) == used);
    ASSERT(effects.list.len == listed);
    command_keys_destroy(effects.keys);
    effects_deinit(&effects);
    return 0;
}

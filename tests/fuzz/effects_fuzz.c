/* The stream that a standby's follower reads. */
#include "tools/cluster/standby/core/effects.h"
#include "tools/cluster/standby/core/fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t read_clock(void *arg UNUSED, size_t stream_end) {
    return stream_end;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct stale_keys stale = {0};
    struct effects effects = {
        .keys = fixture_command_keys(), .is_of_one_server = true, .clock_ms = read_clock};
    size_t used = effects_read(&effects, bytes_of(data, size), 0);
    size_t listed = effects.list.len;
    ASSERT(used <= size && effects_read(&effects, bytes_of(data, used), 0) == used);
    ASSERT(effects.list.len == listed);
    memset(&stale.slots, 0xff, sizeof(stale.slots));
    effects.stale = &stale;
    ASSERT(effects_read(&effects, bytes_of(data, size), 0) == used);
    stale_keys_deinit(&stale);
    command_keys_destroy(effects.keys);
    effects_deinit(&effects);
    return 0;
}

/* Settings that are accepted are written as the same bytes again. */
#include "server/base/check.h"
#include "server/forward/stream_settings.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct stream_settings settings;
    if (!stream_settings_parse(bytes_of(data, size), &settings)) return 0;
    struct buffer out = {0};
    stream_settings_write(&settings, &out);
    ASSERT(bytes_equal(buffer_view(&out), bytes_of(data, size)));
    buffer_deinit(&out);
    return 0;
}

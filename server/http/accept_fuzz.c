/* Any Accept header gives one of the formats. */
#include "server/base/check.h"
#include "server/http/accept.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    ASSERT(accept_metrics_format(bytes_of(data, size)) < METRICS_FORMATS);
    return 0;
}

/* Any bytes give the same result at once as one by one. */
#include "server/base/check.h"
#include "server/forward/reply_end.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reply_end whole = {0};
    struct reply_end pieces = {0};
    size_t whole_len;
    size_t at = 0;
    enum reply_end_result expected = reply_end_find(&whole, bytes_of(data, size), &whole_len);
    enum reply_end_result result = REPLY_END_NEEDS_MORE;
    for (size_t end = 1, len; end <= size && result == REPLY_END_NEEDS_MORE; end++, at += len)
        result = reply_end_find(&pieces, bytes_of(data + at, end - at), &len);
    ASSERT(result == expected && whole_len <= size);
    ASSERT(result == REPLY_END_INVALID || at == whole_len);
    return 0;
}

/* Any annotation is refused, or is read as a link that survives being written and read again.
 *
 * Run: increment_link_fuzz CORPUS_FOLDER
 */
#include <string.h>

#include "server/aof/increment_link.h"
#include "server/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct increment_link link;
    struct increment_link again;
    if (!increment_link_parse(bytes_of(data, size), &link)) return 0;
    struct buffer text = {0};
    increment_link_write(&link, &text);
    ASSERT(increment_link_parse(bytes_of(text.data, text.len - strlen("\r\n")), &again));
    ASSERT(link.sequence == again.sequence && link.bytes == again.bytes);
    buffer_deinit(&text);
    return 0;
}

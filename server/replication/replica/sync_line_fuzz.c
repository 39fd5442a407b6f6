/* Any bytes as a line that starts a full synchronisation. */
#include <string.h>

#include "server/base/check.h"
#include "server/replication/replica/sync_line.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes text = bytes_of(data, size);
    struct sync_line line;
    if (sync_line_parse_full(text, &line) || sync_line_parse_end_offset(text, &line))
        ASSERT(strlen(line.id) == REPLICATION_ID_LEN && line.offset < INT64_MAX);
    if (sync_line_parse_rdb_channel(text, &line)) ASSERT(line.client_id < INT64_MAX);
    return 0;
}

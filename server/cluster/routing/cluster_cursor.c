#include "server/cluster/routing/cluster_cursor.h"

#include <string.h>

#include "server/base/slot_tag.h"
#include "server/keyspace/keyspace.h"
#include "server/types/generic/scan_cursor.h"

#define BY_ANOTHER_SERVER UINT64_MAX

bool cluster_cursor_parse(struct bytes text, struct cluster_cursor *out) {
    const uint8_t *first = text.len == 0 ? NULL : memchr(text.data, '-', text.len);
    if (first == NULL) return false;
    size_t maker_len = (size_t)(first - text.data);
    struct bytes rest = bytes_from(text, maker_len + 1);
    const uint8_t *second = rest.len == 0 ? NULL : memchr(rest.data, '-', rest.len);
    if (second == NULL) return false;
    uint64_t place;
    if (!scan_cursor_parse(bytes_from(rest, (size_t)(second - rest.data) + 1), &place))
        return false;
    *out = (struct cluster_cursor){
        .slot = slot_of_name(text),
        .place = place << SCAN_PLACE_CUT,
    };
    if (!scan_cursor_parse(bytes_of(text.data, maker_len), &out->maker))
        out->maker = BY_ANOTHER_SERVER;
    return true;
}

void cluster_cursor_write(const struct cluster_cursor *cursor, struct buffer *out) {
    char tag[SLOT_TAG_LENGTH + 1];
    slot_tag_write(cursor->slot, tag);
    buffer_append_format(out, "%llu-{%s}-%llu", (unsigned long long)cursor->maker, tag,
                         (unsigned long long)(cursor->place >> SCAN_PLACE_CUT));
}

#include "server/base/unsharded.h"

#include <stdio.h>
#include <string.h>

#include "server/base/number.h"

uint32_t unsharded_database_at(const struct unsharded *list, unsigned slot) {
    for (uint32_t db = 0; db < list->end; db++) {
        if (unsharded_has(list, db) && slot_of_database(db) == slot) return db;
    }
    return DATABASE_NONE;
}

bool unsharded_equal(const struct unsharded *a, const struct unsharded *b) {
    return memcmp(a->bits, b->bits, sizeof(a->bits)) == 0;
}

uint16_t unsharded_checksum(const struct unsharded *list) {
    if (unsharded_is_empty(list)) return 0;
    uint16_t checksum = crc16(bytes_of(list->bits, sizeof(list->bits)));
    return checksum != 0 ? checksum : 1;
}

bool unsharded_add_text(struct unsharded *list, struct bytes text) {
    for (size_t at = 0, end = 0; at < text.len; at = ++end) {
        while (end < text.len && text.data[end] != ' ')
            end++;
        if (end == at) continue;
        uint64_t db;
        if (!number_parse_u64(bytes_of(text.data + at, end - at), &db) || db >= UNSHARDED_MAX)
            return false;
        list->bits[db / 8] |= (uint8_t)(1u << db % 8);
        if (db >= list->end) list->end = (uint32_t)db + 1;
    }
    return true;
}

struct unsharded_text unsharded_format(const struct unsharded *list) {
    struct unsharded_text out = {""};
    size_t len = 0;
    for (uint32_t db = 0; db < list->end; db++) {
        if (!unsharded_has(list, db)) continue;
        len += (size_t)snprintf(out.text + len, sizeof(out.text) - len, "%s%u", len > 0 ? " " : "",
                                db);
    }
    return out;
}

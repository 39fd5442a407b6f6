/* A stream has the names that rename-command has given. This list lets an archive's readers undo that.
 *
 * It is a text such as "1a2b3c4d=flushall 5e6f7a8b=del ". It has only a short digest of each new name,
 * since operators keep those secret.
 */
#pragma once

#include <ctype.h>

#include "server/base/buffer.h"
#include "server/base/crc.h"

enum { RENAMES_DIGITS = 8 };

struct renames_key {
    uint8_t text[RENAMES_DIGITS + 1];
};

static inline struct renames_key renames_key_of(struct bytes name) {
    struct renames_key key = {.text[RENAMES_DIGITS] = '='};
    uint64_t digest = 0;
    for (size_t i = 0; i < name.len; i++)
        digest = crc64(digest, bytes_of(&(uint8_t){(uint8_t)tolower(name.data[i])}, 1));
    for (size_t i = RENAMES_DIGITS; i-- > 0; digest /= 16)
        key.text[i] = (uint8_t) "0123456789abcdef"[digest % 16];
    return key;
}

static inline void renames_add(struct buffer *renames, struct bytes name, const char *original) {
    const struct renames_key key = renames_key_of(name);
    buffer_append(renames, key.text, sizeof(key.text));
    buffer_append_format(renames, "%s ", original);
}

/* If `name` is listed, points it to the original name in the list and returns true. */
static inline bool renames_undo(struct bytes renames, struct bytes *name) {
    if (renames.len == 0) return false;
    const struct renames_key key = renames_key_of(*name);
    const uint8_t *found = memmem(renames.data, renames.len, key.text, sizeof(key.text));
    if (found == NULL) return false;
    *name = bytes_from(renames, (size_t)(found - renames.data) + sizeof(key.text));
    const uint8_t *end = memchr(name->data, ' ', name->len);
    if (end != NULL) name->len = (size_t)(end - name->data);
    return true;
}

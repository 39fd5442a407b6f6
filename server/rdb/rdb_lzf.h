/* LZF, the compression of strings in RDB files (spec/rdb.md 8.6; adr/0121). */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"

/* False unless `packed` is valid and gives exactly `len` bytes. */
bool rdb_lzf_decompress(struct bytes packed, uint8_t *out, size_t len);

/* Returns the size of the result, or 0: `cap` may have to be 4 bytes more than that. Up to 64 KB of
 * text, the bytes are those of liblzf. Takes 128 KB of stack. */
size_t rdb_lzf_compress(struct bytes text, uint8_t *out, size_t cap);

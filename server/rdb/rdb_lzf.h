/* Decompresses LZF (spec/rdb.md 8.6), 16 bytes at a time where liblzf copies single ones (adr/0119). */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"

/* False unless `packed` is valid and gives exactly `len` bytes. */
bool rdb_lzf_decompress(struct bytes packed, uint8_t *out, size_t len);

/* Memory for many small things that are freed together. An all-zero struct is an empty arena. */
#pragma once

#include "server/base/bytes.h"

struct arena {
    struct arena_block *block; /* The newest one. */
    size_t used_bytes;         /* Handed out since the last reset. */
};

/* Uninitialised, and aligned to 8 bytes. Never NULL, even for the size 0. */
MUST_USE void *arena_alloc(struct arena *arena, size_t size);
MUST_USE void *arena_alloc_zero(struct arena *arena, size_t size);
MUST_USE struct bytes arena_copy(struct arena *arena, struct bytes bytes);

/* Makes room for one more item in an array that has grown only by this call. Returns the array, which
 * may have moved. Begin with NULL and the count 0. */
MUST_USE void *arena_extend(struct arena *arena, void *items, size_t count, size_t item_size);

void arena_reset(struct arena *arena); /* Frees all, but keeps one block for the next use. */
void arena_deinit(struct arena *arena);

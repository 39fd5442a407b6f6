/* Small blocks that an interpreter has freed, for its next allocations. Lua makes several for each call
 * of a script, and its collector frees them in bursts. All blocks are in the scripts' account. */
#pragma once

#include <stddef.h>

enum {
    BLOCK_CACHE_STEP = 16,       /* The allocator's size classes have this distance, */
    BLOCK_CACHE_BLOCK_MAX = 128, /* up to this size. */
    BLOCK_CACHE_BYTES_MAX = 64 << 10,
};

/* All zero at first. */
struct block_cache {
    void *lists[BLOCK_CACHE_BLOCK_MAX / BLOCK_CACHE_STEP]; /* Each block points to the next. */
    size_t bytes;
};

/* As ledger_try_realloc; `size` > 0. `block` is NULL, or an earlier result. */
void *block_cache_try_realloc(struct block_cache *cache, void *block, size_t size);
/* `size` is the one that the block was last asked for with; 0 for NULL. */
void block_cache_free(struct block_cache *cache, void *block, size_t size);
/* Frees the cached blocks. */
void block_cache_clear(struct block_cache *cache);

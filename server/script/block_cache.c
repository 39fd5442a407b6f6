#include "server/script/block_cache.h"

#include "server/base/compiler.h"
#include "server/base/ledger.h"

#ifdef DUNLIN_SANITIZED
enum { BYTES_MAX = 0 }; /* A cached block would hide a use after free. */
#else
enum { BYTES_MAX = BLOCK_CACHE_BYTES_MAX };
#endif

static size_t index_of(size_t size) {
    return (size - 1) / BLOCK_CACHE_STEP;
}

static size_t rounded(size_t size) {
    return (index_of(size) + 1) * BLOCK_CACHE_STEP;
}

void *block_cache_try_realloc(struct block_cache *cache, void *block, size_t size) {
    if (size > BLOCK_CACHE_BLOCK_MAX) return ledger_try_realloc(LEDGER_SCRIPTS, block, size);
    void **cached = cache->lists[index_of(size)];
    if (block != NULL || cached == NULL)
        return ledger_try_realloc(LEDGER_SCRIPTS, block, rounded(size));
    cache->lists[index_of(size)] = *cached;
    cache->bytes -= rounded(size);
    return cached;
}

void block_cache_free(struct block_cache *cache, void *block, size_t size) {
    if (block == NULL) return;
    if (size > BLOCK_CACHE_BLOCK_MAX || cache->bytes + rounded(size) > BYTES_MAX)
        return ledger_free(LEDGER_SCRIPTS, block);
    *(void **)block = cache->lists[index_of(size)];
    cache->lists[index_of(size)] = block;
    cache->bytes += rounded(size);
}

void block_cache_clear(struct block_cache *cache) {
    for (size_t i = 0; i < ARRAY_COUNT(cache->lists); i++) {
        for (void **block; (block = cache->lists[i]) != NULL;) {
            cache->lists[i] = *block;
            ledger_free(LEDGER_SCRIPTS, block);
        }
    }
    cache->bytes = 0;
}

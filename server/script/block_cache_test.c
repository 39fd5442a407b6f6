#include <criterion/criterion.h>

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/script/block_cache.h"

Test(block_cache, a_reused_block_fits_its_new_size) {
    struct block_cache cache = {0};
    for (size_t size = 1; size <= 2 * (size_t)BLOCK_CACHE_BLOCK_MAX; size++) {
        void *block = block_cache_try_realloc(&cache, NULL, size);
        cr_assert_geq(mem_usable_size(block), size);
        block_cache_free(&cache, block, size);
        void *large = block_cache_try_realloc(&cache, NULL, 1000);
        block_cache_free(&cache, block_cache_try_realloc(&cache, large, size), size);
    }
    block_cache_clear(&cache);
}

Test(block_cache, it_keeps_a_bounded_amount_until_it_is_cleared) {
    enum { COUNT = 4000, SIZE = 56 };
    struct block_cache cache = {0};
    void *blocks[COUNT];
    mem_count_thread();
    int64_t before = mem_thread_bytes();
    for (size_t i = 0; i < COUNT; i++)
        blocks[i] = block_cache_try_realloc(&cache, NULL, SIZE);
    for (size_t i = 0; i < COUNT; i++)
        block_cache_free(&cache, blocks[i], SIZE);
    int64_t kept = mem_thread_bytes() - before;
    block_cache_clear(&cache);
    cr_assert_eq(mem_thread_bytes(), before);
    cr_assert_leq(kept, BLOCK_CACHE_BYTES_MAX);
}

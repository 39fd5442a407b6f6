#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/mem_reuse.h"

#ifdef DUNLIN_JEMALLOC

enum { BLOCK_BYTES = 16 << 20, LOW_LIMIT_BYTES = 1 << 20 };

TestSuite(mem_reuse, .init = mem_count_thread, .timeout = 60);

static bool does_freed_block_stay(void) {
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    uint8_t *block = mem_alloc_aligned(BLOCK_BYTES, page);
    memset(block, 1, BLOCK_BYTES);
    mem_free(block);
    unsigned char is_resident = 0;
    return mincore(block + BLOCK_BYTES / 2, 1, &is_resident) == 0 && (is_resident & 1) != 0;
}

Test(mem_reuse, a_freed_block_stays_resident_only_below_the_limit) {
    mem_reuse_set_limit(LOW_LIMIT_BYTES);
    cr_expect_not(does_freed_block_stay());
    mem_reuse_set_limit(MEM_REUSE_MAX_BYTES);
    cr_expect(does_freed_block_stay());
}

Test(mem_reuse, small_blocks_reuse_the_pages_of_a_large_one) {
    enum { SMALL_BYTES = 16 << 10, COUNT = BLOCK_BYTES / SMALL_BYTES / 2 };
    static void *blocks[COUNT];
    mem_reuse_set_limit(MEM_REUSE_MAX_BYTES);
    void *large = mem_alloc(BLOCK_BYTES);
    uintptr_t start = (uintptr_t)large;
    mem_free(large);
    size_t inside = 0;
    for (size_t i = 0; i < COUNT; i++) {
        blocks[i] = mem_alloc(SMALL_BYTES);
        inside += (uintptr_t)blocks[i] - start < BLOCK_BYTES;
    }
    cr_expect_gt(inside, COUNT / 2);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(blocks[i]);
}

Test(mem_reuse, a_block_that_grows_in_steps_leaves_little_behind) {
    if (getenv("QEMU_PAGESIZE") != NULL)
        cr_skip_test("under qemu-user, /proc counts pages of another size than the process sees");
    mem_reuse_set_limit(MEM_REUSE_MAX_BYTES);
    size_t before = mem_resident_bytes();
    size_t size = BLOCK_BYTES / 2;
    uint8_t *block = memset(mem_alloc(size), 1, size);
    for (; size < MEM_REUSE_MAX_BYTES / 2; size += size / 4) {
        block = mem_realloc(block, size + size / 4);
        cr_assert(block[0] == 1 && block[size - 1] == 1);
        memset(block + size, 1, size / 4);
    }
    cr_expect_lt(mem_resident_bytes(), before + size + size / 2);
    mem_free(block);
}

static void *try_in_thread(void *out_stays) {
    mem_count_thread();
    *(bool *)out_stays = does_freed_block_stay();
    return NULL;
}

static bool does_it_stay_in_a_new_thread(void) {
    bool stays = false;
    pthread_t thread;
    cr_assert_eq(pthread_create(&thread, NULL, try_in_thread, &stays), 0);
    cr_assert_eq(pthread_join(thread, NULL), 0);
    return stays;
}

Test(mem_reuse, the_limit_holds_for_later_threads) {
    mem_reuse_set_limit(LOW_LIMIT_BYTES);
    cr_expect_not(does_it_stay_in_a_new_thread());
    mem_reuse_set_limit(MEM_REUSE_MAX_BYTES);
    cr_expect(does_it_stay_in_a_new_thread());
}

#endif

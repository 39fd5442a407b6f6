#include <stdlib.h>
#include <string.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/mem_mover.h"
#include "server/base/rng.h"

/* Each size class keeps a run that is partly filled: some 3 MB together where pages have 64 KB. */
enum { BLOCKS = 160000 };

static void *blocks[BLOCKS];

static size_t size_of(size_t i) {
    return 16 + i % 400;
}

static uint64_t wasted_bytes(void) {
    struct mem_stats stats;
    mem_give_back_cache();
    mem_stats_read(&stats);
    return stats.active_bytes - stats.allocated_bytes;
}

/* Seven in ten go. */
static void make_holes(void) {
    struct rng rng;
    rng_seed(&rng, 3);
    for (size_t i = 0; i < BLOCKS; i++) {
        blocks[i] = mem_alloc(size_of(i));
        memset(blocks[i], (int)i, size_of(i));
    }
    for (size_t i = 0; i < BLOCKS; i++) {
        if (rng_below(&rng, 10) >= 7) continue;
        mem_free(blocks[i]);
        blocks[i] = NULL;
    }
}

static void expect_bytes(void) {
    for (size_t i = 0; i < BLOCKS; i++) {
        const uint8_t *bytes = blocks[i];
        for (size_t k = 0; bytes != NULL && k < size_of(i); k += 15)
            cr_assert_eq(bytes[k], (uint8_t)i);
    }
}

Test(mem_mover, frees_most_of_what_is_wasted) {
    struct mem_mover mover;
    if (!mem_mover_init(&mover)) cr_skip_test("this allocator can't tell");
    make_holes();
    uint64_t before = wasted_bytes();
    cr_assert_gt(before, 4 << 20);
    for (int walk = 0; walk < 3; walk++) {
        for (size_t i = 0; i < BLOCKS; i++) // 7919 is prime: in no order of the allocator's.
            blocks[i * 7919 % BLOCKS] = mem_mover_compact(&mover, blocks[i * 7919 % BLOCKS]);
    }
    cr_assert_lt(wasted_bytes(), before / 5, "%llu bytes are still wasted, of %llu",
                 (unsigned long long)wasted_bytes(), (unsigned long long)before);
    cr_assert_gt(mover.moved, 0);
    expect_bytes();
}

Test(mem_mover, moves_everything_when_asked_to) {
    struct mem_mover mover;
    (void)mem_mover_init(&mover);
    mover.moves_all = true;
    make_holes();
    for (size_t i = 0; i < BLOCKS; i++) {
        void *old = blocks[i];
        size_t size = mem_usable_size(old);
        blocks[i] = mem_mover_compact(&mover, old);
        if (old == NULL) continue;
        cr_assert_neq(blocks[i], old);
        cr_assert_eq(mem_usable_size(blocks[i]), size);
    }
    expect_bytes();
}

Test(mem_mover, is_spent_after_a_while) {
    struct mem_mover mover;
    (void)mem_mover_init(&mover);
    mover.moves_all = true;
    void *block = mem_alloc(100);
    int moves = 0;
    for (mem_mover_begin_step(&mover); !mem_mover_is_spent(&mover); moves++)
        block = mem_mover_compact(&mover, block);
    cr_assert(moves > 10 && moves < 500);
    mem_free(block);
}

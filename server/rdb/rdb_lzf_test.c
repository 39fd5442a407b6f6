#include <liblzf/lzf.h>
#include <string.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/rdb/rdb_lzf.h"

enum { TEXT_MAX = 3000 };

/* Blocks of the exact sizes, so that a sanitizer sees one byte too many. */
static bool decompress_with_both(const uint8_t *packed, unsigned packed_len, unsigned len) {
    uint8_t expected[TEXT_MAX + 1];
    uint8_t *in = mem_alloc(packed_len);
    uint8_t *out = mem_alloc(len);
    memcpy(in, packed, packed_len);
    bool is_valid = rdb_lzf_decompress(bytes_of(in, packed_len), out, len);
    bool is_same = is_valid == (lzf_decompress(packed, packed_len, expected, len) == len) &&
                   (!is_valid || memcmp(out, expected, len) == 0);
    mem_free(in);
    mem_free(out);
    cr_assert(is_same);
    return is_valid;
}

static void fill(struct rng *rng, uint8_t *text, unsigned len, uint64_t period_max,
                 uint64_t run_max) {
    uint64_t period = 1 + rng_below(rng, period_max);
    uint64_t run = 1 + rng_below(rng, run_max);
    for (unsigned i = 0; i < len; i++)
        text[i] = i >= period && rng_below(rng, run) != 0 ? text[i - period]
                                                          : (uint8_t)rng_below(rng, 256);
}

Test(rdb_lzf, agrees_with_liblzf_on_whole_and_damaged_input) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (int round = 0; round < 2000; round++) {
        uint8_t text[TEXT_MAX] = {0};
        uint8_t packed[2 * TEXT_MAX] = {0};
        unsigned len = 2 + (unsigned)rng_below(&rng, round % 2 == 0 ? 100 : TEXT_MAX - 2);
        fill(&rng, text, len, 70, round % 3 == 0 ? 400 : 8);
        unsigned size = lzf_compress(text, len, packed, sizeof(packed));
        cr_assert(decompress_with_both(packed, size, len));
        cr_assert_not(decompress_with_both(packed, size, len - 1));
        cr_assert_not(decompress_with_both(packed, size, len + 1));
        cr_assert_not(decompress_with_both(packed, 1 + (unsigned)rng_below(&rng, size - 1), len));
        packed[rng_below(&rng, size)] ^= (uint8_t)(1u << rng_below(&rng, 8));
        decompress_with_both(packed, size, len);
    }
}

Test(rdb_lzf, compresses_as_liblzf_does) {
    enum { SAME_MAX = 65536, LONG_MAX_BYTES = 300000 };
    struct rng rng;
    rng_seed(&rng, 2);
    for (int round = 0; round < 5000; round++) {
        unsigned most = round % 200 == 0 ? LONG_MAX_BYTES : round % 4 == 0 ? TEXT_MAX : 80;
        unsigned len = 5 + (unsigned)rng_below(&rng, most);
        unsigned cap = round % 3 == 0 ? 2 * len + 4 : len - 4;
        uint8_t *text = mem_alloc(len);
        uint8_t *ours = mem_alloc(cap);
        uint8_t *other = mem_alloc(len + cap);
        fill(&rng, text, len, len > TEXT_MAX ? 9000 : 40, round % 7 == 0 ? 400 : 12);
        size_t size = rdb_lzf_compress(bytes_of(text, len), ours, cap);
        if (len <= SAME_MAX)
            cr_assert(size == lzf_compress(text, len, other, cap) &&
                      memcmp(ours, other, size) == 0);
        if (size > 0 || cap > len)
            cr_assert(lzf_decompress(ours, (unsigned)size, other, len) == len &&
                      memcmp(text, other, len) == 0);
        mem_free(text);
        mem_free(ours);
        mem_free(other);
    }
}

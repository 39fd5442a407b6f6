#include <criterion/criterion.h>

#include "server/base/rng.h"
#include "server/index/store/postings.h"

enum { PLACES = 2000 };

static void expect_postings(const struct term *term, const struct posting *model, struct rng *rng) {
    struct posting_cursor walker = posting_cursor_open(term);
    struct posting_cursor seeker = walker;
    uint32_t count = 0;
    for (size_t i = 0; i < PLACES; i++) {
        if (rng_below(rng, 100) == 0) {
            posting_cursor_seek(&seeker, model[i].document);
            cr_assert_eq(seeker.posting.document, walker.posting.document);
        }
        if (model[i].frequency == 0) continue;
        cr_assert_arr_eq(&walker.posting, &model[i], sizeof(model[i]));
        posting_cursor_next(&walker);
        count++;
    }
    cr_assert_eq(walker.posting.document, NO_NUMBER);
    cr_assert_eq(term_head(term)->count, count);
}

static uint32_t draw_small_or_huge(struct rng *rng) {
    return rng_below(rng, 8) > 0 ? 1 : 1 + (uint32_t)(rng_next(rng) >> (33 + rng_below(rng, 31)));
}

Test(postings, follow_an_array_while_they_grow_and_shrink) {
    const uint32_t gaps[] = {1, 3, 40, 2000000};
    const unsigned percents_set[] = {1, 100, 50, 95, 2, 0};
    for (size_t g = 0; g < ARRAY_COUNT(gaps); g++) {
        struct rng rng;
        rng_seed(&rng, g);
        struct posting model[PLACES];
        for (uint32_t i = 0; i < PLACES; i++)
            model[i] = (struct posting){.document = i * gaps[g]};
        size_t bytes = 0;
        struct term *term = term_create(BYTES_LITERAL("word"), &bytes);
        const size_t empty_bytes = bytes;
        for (size_t round = 0; round < ARRAY_COUNT(percents_set); round++) {
            for (size_t i = 0; i < PLACES; i++) {
                struct posting *posting = &model[i * (round == g ? 1 : 617) % PLACES];
                posting->frequency =
                    rng_below(&rng, 100) < percents_set[round] ? draw_small_or_huge(&rng) : 0;
                posting->fields = draw_small_or_huge(&rng);
                term = term_set_posting(term, *posting, &bytes);
                if (i % 500 == 499) expect_postings(term, model, &rng);
            }
        }
        cr_assert_eq(bytes, empty_bytes);
        term_destroy(term, &bytes);
        cr_assert_eq(bytes, 0);
    }
}

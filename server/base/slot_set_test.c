#include <string.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/base/slot_set.h"

static void fill(struct slot_set *out, const struct slot_range *runs, unsigned count) {
    *out = (struct slot_set){0};
    for (unsigned i = 0; i < count; i++)
        for (unsigned slot = runs[i].first; slot <= runs[i].last; slot++)
            slot_set_add(out, slot);
}

Test(slot_set, runs_reach_to_both_ends) {
    static const struct slot_range runs[] = {{0, 0}, {7, 9}, {16383, 16383}};
    struct slot_set slots;
    struct slot_range *found;
    fill(&slots, runs, 3);
    cr_assert_eq(slot_set_ranges(&slots, &found), 3);
    cr_expect_arr_eq(found, runs, sizeof(runs));
    mem_free(found);
}

Test(slot_set, text_and_words_are_read_back) {
    struct rng rng;
    rng_seed(&rng, 7);
    for (unsigned round = 0; round < 300; round++) {
        struct slot_set slots = {0};
        struct slot_set again;
        for (uint64_t i = rng_below(&rng, 5); i > 0; i--) {
            unsigned first = (unsigned)rng_below(&rng, HASH_SLOT_COUNT);
            for (unsigned len = (unsigned)rng_below(&rng, 2000); len > 0; len--)
                slot_set_add(&slots, (first + len) % HASH_SLOT_COUNT);
        }
        struct buffer text = {0};
        struct slot_words words;
        slot_set_write(&slots, &text);
        cr_assert(slot_set_read(buffer_view(&text), &again));
        cr_assert_arr_eq(&slots, &again, sizeof(slots));
        slot_words_init(&words, (const char *const[]){"A", "B", NULL}, &slots);
        cr_assert(slot_set_read_words(words.argv, words.argc, 2, &again));
        cr_assert_arr_eq(&slots, &again, sizeof(slots));
        slot_words_deinit(&words);
        buffer_deinit(&text);
    }
}

Test(slot_set, other_texts_are_refused) {
    static const char *const texts[] = {"1",     "1-",        "-1",  "2-1",   "0-16384", "1-2  3-4",
                                        "1-2-3", "1-2 3-4 x", "a-b", "1 - 2", " 1-2"};
    struct slot_set slots;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        cr_expect_not(slot_set_read(bytes_of_text(texts[i]), &slots), "%s", texts[i]);
    const struct bytes odd[] = {BYTES_LITERAL("1")};
    cr_expect_not(slot_set_read_words(odd, 1, 0, &slots));
    cr_expect_not(slot_set_read_words(odd, 1, 2, &slots));
}

/* Any text is a set, which is written back as it came, or is refused. */
Test(slot_set, random_texts) {
    static const char letters[] = "0123456789999- --  \n";
    struct rng rng;
    rng_seed(&rng, 8);
    for (unsigned round = 0; round < 100000; round++) {
        char text[24];
        struct slot_set slots;
        struct slot_set again;
        unsigned len = (unsigned)rng_below(&rng, sizeof(text));
        for (unsigned i = 0; i < len; i++)
            text[i] = letters[rng_below(&rng, sizeof(letters) - 1)];
        if (!slot_set_read(bytes_of(text, len), &slots)) continue;
        struct buffer written = {0};
        slot_set_write(&slots, &written);
        cr_assert(slot_set_read(buffer_view(&written), &again));
        cr_assert_eq(memcmp(&slots, &again, sizeof(slots)), 0);
        buffer_deinit(&written);
    }
}

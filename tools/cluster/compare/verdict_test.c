#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "tools/cluster/compare/verdict.h"

enum { SETTLE_MS = 400, LOOK_MS = 100 };

/* A character for each look: a value, '-' for no key, or '!' for an error. The last one stays. */
static enum verdict play(const char *source, const char *target) {
    struct looks looks = {0};
    const char *at[] = {source, target};
    enum verdict verdict = VERDICT_OPEN;
    for (uint64_t now_ms = 1; verdict == VERDICT_OPEN && now_ms < 9999; now_ms += LOOK_MS) {
        struct sight sights[SIDE_COUNT];
        for (unsigned side = 0; side < SIDE_COUNT; side++) {
            char value = *at[side];
            sights[side] =
                (struct sight){.state = SIGHT_PRESENT, .fingerprint.hash = (uint64_t)value};
            if (value == '-') sights[side].state = SIGHT_ABSENT;
            if (value == '!') sights[side].state = SIGHT_FAILED;
            at[side] += at[side][1] != '\0';
        }
        verdict = looks_add(&looks, sights, now_ms, SETTLE_MS);
    }
    return verdict;
}

Test(verdict, a_key_differs_only_if_one_side_has_stood_still) {
    static const struct {
        const char *source, *target;
        enum verdict verdict;
    } cases[] = {
        {"a", "b", VERDICT_VALUE},
        {"a", "-", VERDICT_MISSING},
        {"-", "a", VERDICT_EXTRA},
        {"a", "---a", VERDICT_EQUAL},
        {"bcdefghijk", "abcdefghij", VERDICT_BUSY},
        {"bcdefghijk", "a", VERDICT_VALUE},
        {"bcdefghijk", "-", VERDICT_MISSING},
        {"a", "!!!!!!a", VERDICT_EQUAL},
        {"!", "!", VERDICT_UNREADABLE},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        cr_expect_eq(play(cases[i].source, cases[i].target), cases[i].verdict, "case %zu", i);
}

Test(verdict, deadlines_less_than_a_second_apart_are_equal) {
    static const int64_t cases[][3] = {
        {5000, 5999, VERDICT_EQUAL}, {6000, 5000, VERDICT_DEADLINE}, {0, 1, VERDICT_DEADLINE}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const struct sight sights[] = {{SIGHT_PRESENT, {.hash = 1}, cases[i][0]},
                                       {SIGHT_PRESENT, {.hash = 1}, cases[i][1]}};
        cr_expect_eq(verdict_of(sights), cases[i][2], "case %zu", i);
    }
}

#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "server/script/source_text.h"

Test(source_text, only_literal_calls_count) {
    static const struct {
        const char *text;
        enum source_reach reach;
    } cases[] = {
        {"redis.call('GET', 'keys')", SOURCE_NAMES_KEYS},
        {"redis.pcall ( \"FlushDB\")", SOURCE_USES_ALL_KEYS},
        {"local t = {} rcall('scan', 0)", SOURCE_MATCHES_KEYS},
        {"redis.call('KEYS', '{a}*')", SOURCE_NAMES_KEYS},
        {"-- redis.call('KEYS')\n--[[\nredis.call('DBSIZE')]]", SOURCE_NAMES_KEYS},
        {"-- it's\nredis.call'dbsize'", SOURCE_USES_ALL_KEYS},
        {"return \"call('keys')\", '\\", SOURCE_NAMES_KEYS},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        cr_assert_eq(source_find_reach(bytes_of_text(cases[i].text)), cases[i].reach, "case %zu",
                     i);
}

Test(source_text, lines_beyond_the_text_are_empty) {
    const struct bytes text = BYTES_LITERAL("a\nb\nc");
    cr_assert(bytes_equal_text(source_lines(text, 2, 2), "b\n"));
    cr_assert(bytes_equal_text(source_lines(text, 2, 9), "b\nc"));
    cr_assert_eq(source_lines(text, 7, 9).len + source_lines(text, -1, -1).len, 0);
}

#include <criterion/criterion.h>

#include "server/forward/reply_end.h"

Test(reply_end, a_reply_ends_at_the_same_byte_however_it_is_cut) {
    static const char *const inputs[] = {
        "+OK\r\n^",
        "-ERR a\r\n^",
        ":-1\r\n^",
        "$-1\r\n^",
        "*-1\r\n^",
        "*0\r\n^",
        "_\r\n^",
        "$0\r\n\r\n^",
        "$4\r\n\r\n\r\n\r\n^",
        "=5\r\ntxt:a\r\n^",
        "*2\r\n*1\r\n*0\r\n$-1\r\n^",
        "%2\r\n+a\r\n~1\r\n,1.5\r\n#t\r\n(12\r\n^",
    };
    for (size_t i = 0; i < ARRAY_COUNT(inputs); i++) {
        struct bytes input = bytes_of_text(inputs[i]);
        for (size_t cut = 0; cut < input.len - 1; cut++) {
            struct reply_end state = {0};
            size_t first;
            size_t second;
            cr_assert_eq(reply_end_find(&state, bytes_of(input.data, cut), &first),
                         REPLY_END_NEEDS_MORE, "input %zu", i);
            cr_assert_eq(reply_end_find(&state, bytes_from(input, first), &second),
                         REPLY_END_FOUND);
            cr_assert_eq(first + second, input.len - 1);
        }
    }
}

Test(reply_end, other_bytes_are_invalid) {
    static const char *const inputs[] = {
        "^-MOVED\r\n",        "*1\r\n^",      "$\r\n", "$-2\r\n", "$1x\r\n",
        "*9999999999999\r\n", ">1\r\n+a\r\n",
    };
    for (size_t i = 0; i < ARRAY_COUNT(inputs); i++) {
        struct reply_end state = {0};
        size_t len;
        cr_assert_eq(reply_end_find(&state, bytes_of_text(inputs[i]), &len), REPLY_END_INVALID,
                     "input %zu", i);
    }
}

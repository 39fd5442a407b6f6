#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/forward/merge.h"

#define MISFIT "-ERR The replies of the shards do not fit together\r\n"

Test(merge, two_replies_become_one) {
    static const struct {
        enum merge_kind kind;
        bool is_write;
        const char *replies;
        const char *merged;
    } cases[] = {
        {MERGE_FIRST, true, "+OK\r\n+OK\r\n", "+OK\r\n"},
        {MERGE_SUM, true, ":2\r\n:3\r\n", ":5\r\n"},
        {MERGE_LEAST, false, ":2\r\n:1\r\n", ":1\r\n"},
        {MERGE_LEAST, false, "*2\r\n:1\r\n:0\r\n*2\r\n:1\r\n:1\r\n", "*2\r\n:1\r\n:0\r\n"},
        {MERGE_JOIN, false, "*1\r\n$1\r\na\r\n*1\r\n$1\r\nb\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"},
        {MERGE_ANY, false, "$-1\r\n$1\r\nb\r\n", "$1\r\nb\r\n"},
        {MERGE_ANY, false, "_\r\n_\r\n", "_\r\n"},
        {MERGE_BY_KEY, false, "*1\r\n:0\r\n*2\r\n_\r\n:2\r\n", "*3\r\n_\r\n:0\r\n:2\r\n"},
        {MERGE_SUM, false, ":2\r\n-NOPERM no\r\n", "-NOPERM no\r\n"},
        {MERGE_FIRST, true, "-OOM a\r\n-OOM b\r\n", "-OOM a\r\n"},
        {MERGE_FIRST, true, "+OK\r\n-OOM b\r\n",
         "-UNCERTAIN The command may have run in part. One part got: OOM b\r\n"},
        {MERGE_FIRST, true, "-OOM a\r\n-UNCERTAIN b\r\n",
         "-UNCERTAIN The command may have run in part. One part got: OOM a\r\n"},
        {MERGE_SUM, false, ":9223372036854775807\r\n:1\r\n", MISFIT},
        {MERGE_SUM, false, ":1\r\n", MISFIT},
        {MERGE_BY_KEY, false, "*2\r\n:0\r\n:1\r\n*1\r\n:2\r\n", MISFIT},
    };
    struct merge *merge = mem_alloc(sizeof(*merge) + 3 * sizeof(merge->parts[0]));
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        *merge = (struct merge){cases[i].kind, cases[i].is_write, .part_count = 2, .key_count = 3};
        memcpy(merge->parts, (uint32_t[]){1, 0, 1}, 3 * sizeof(merge->parts[0]));
        merge_replies(merge, bytes_of_text(cases[i].replies),
                      &(struct reply_writer){.out = &out, .resp = 2});
        cr_assert(bytes_equal_text(buffer_view(&out), cases[i].merged), "case %zu", i);
        buffer_deinit(&out);
    }
    mem_free(merge);
}

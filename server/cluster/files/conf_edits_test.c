/* Which parts of nodes.conf an edit changes. */
#include <criterion/criterion.h>

#include "server/cluster/files/conf_edits.h"

#define OTHER " 10.0.0.2:2@12,host master - 0 0 2 connected 1\n"
#define ME " 10.0.0.1:1@11 slave,myself b 0 0 0 connected\n"

static bool is_same(const char *a, const char *b, uint64_t mask) {
    return ((conf_checksum(bytes_of_text(a)) ^ conf_checksum(bytes_of_text(b))) & mask) == 0;
}

Test(conf_edits, addresses_have_a_checksum_of_their_own) {
    static const char text[] = "a" ME "b" OTHER "vars currentEpoch 1 lastVoteEpoch 0\n";
    cr_assert(is_same(text, text, CONF_CHECKSUM_ALL));
    static const char moved[] = "a 10.0.0.77:1@11 slave,myself b 0 0 0 connected\nb" OTHER
                                "vars currentEpoch 1 lastVoteEpoch 0\n";
    cr_assert_not(is_same(text, moved, CONF_CHECKSUM_ALL));
    cr_assert(is_same(text, moved, CONF_CHECKSUM_BUT_ADDRESSES));
    static const char voted[] = "a" ME "b" OTHER "vars currentEpoch 2 lastVoteEpoch 0\n";
    cr_assert_not(is_same(text, voted, CONF_CHECKSUM_BUT_ADDRESSES));
    cr_assert_not(is_same(text, "", CONF_CHECKSUM_BUT_ADDRESSES));
}

static void expect_taken(const char *state, const char *conf, const char *wanted) {
    struct buffer out = {0};
    conf_take_addresses(bytes_of_text(state), bytes_of_text(conf), &out);
    cr_assert(bytes_equal_text(buffer_view(&out), wanted), "%.*s", (int)out.len,
              (const char *)out.data);
    buffer_deinit(&out);
}

Test(conf_edits, addresses_go_by_the_nodes_names) {
    expect_taken("a 1:1,x 1\nb 2:2 2\nc 3:3 3\nvars d 4:4", "c [::1]:9@9,y 8\na 5:5 5\nz 7:7\n",
                 "a 5:5,x 1\nb 2:2 2\nc [::1]:9@9 3\nvars d 4:4");
    expect_taken("a 1:1", "", "a 1:1");
    expect_taken("", "a 1:1", "");
    expect_taken("a", "a", "a");
    expect_taken("\n \n:", " :\n", "\n \n:");
}

static void expect_kept(const char *state, const char *conf, const char *added) {
    struct buffer text = {0};
    size_t len = strlen(conf);
    buffer_append_text(&text, conf);
    cr_assert_eq(conf_keep_epochs(bytes_of_text(state), &text), added[0] != '\0');
    cr_assert(bytes_equal_text(bytes_from(buffer_view(&text), len), added), "%.*s", (int)text.len,
              (const char *)text.data);
    buffer_deinit(&text);
}

Test(conf_edits, epochs_only_rise) {
    static const char state[] = "b" OTHER "a" ME "vars currentEpoch 9 lastVoteEpoch 8\n";
    expect_kept(state, "a" ME "vars currentEpoch 9 lastVoteEpoch 7\r\n",
                "\nvars lastVoteEpoch 8\n");
    expect_kept(state, "a" ME "vars  lastVoteEpoch 8  currentEpoch 10\r\n", "");
    expect_kept(state, "a" ME, "\nvars currentEpoch 9\n\nvars lastVoteEpoch 8\n");
    expect_kept(state, "c" ME "vars currentEpoch 1 lastVoteEpoch 1\n", "");
    expect_kept(state, "", "");
    expect_kept("", state, "");
}

#include <criterion/criterion.h>

#include "server/base/buffer.h"
#include "server/resp/reply.h"
#include "server/resp/request.h"

static const struct request_limits limits = {512u << 20, true};

static enum request_result parse(struct request *request, const char *text, size_t *consumed) {
    size_t need = 0;
    return request_parse(request, bytes_of_text(text), &limits, consumed, &need);
}

Test(request, slices_an_array_in_place) {
    struct request request = {0};
    size_t consumed = 0;
    const char *text = "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$11\r\nhello world\r\n*1";
    cr_assert_eq(parse(&request, text, &consumed), REQUEST_COMPLETE);
    cr_assert_eq(request.argc, 3);
    cr_assert(bytes_equal_text(request.argv[0], "SET"));
    cr_assert_eq(request.argv[1].len, 0);
    cr_assert(bytes_equal_text(request.argv[2], "hello world"));
    cr_assert_eq(consumed, strlen(text) - 2);
    request_deinit(&request);
}

Test(request, asks_for_at_least_what_is_missing_at_every_cut) {
    struct request request = {0};
    const char *text = "*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$11\r\nhello world\r\n";
    for (size_t len = 1; len < strlen(text); len++) {
        size_t consumed = 0;
        size_t need = 0;
        cr_assert_eq(request_parse(&request, bytes_of(text, len), &limits, &consumed, &need),
                     REQUEST_INCOMPLETE);
        cr_assert(need > len && need <= strlen(text), "%zu at %zu", need, len);
    }
    request_deinit(&request);
}

/* Lengths of one to four digits, on the short way and on the long one. */
Test(request, a_string_of_any_length_is_written_and_read_back) {
    static uint8_t text[1100];
    struct request request = {0};
    struct buffer out = {0};
    struct reply_writer reply = {.out = &out, .resp = 2};
    for (size_t i = 0; i < sizeof(text); i++)
        text[i] = (uint8_t)(i * 7 + 1);
    for (size_t len = 0; len <= sizeof(text); len++) {
        size_t consumed = 0;
        size_t need = 0;
        buffer_clear(&out);
        reply_array(&reply, 1);
        reply_bulk(&reply, bytes_of(text, len));
        cr_assert_eq(
            request_parse(&request, bytes_of(out.data, out.len - 1), &limits, &consumed, &need),
            REQUEST_INCOMPLETE);
        cr_assert_eq(request_parse(&request, buffer_view(&out), &limits, &consumed, &need),
                     REQUEST_COMPLETE);
        cr_assert(consumed == out.len && request.argc == 1, "%zu", len);
        cr_assert(bytes_equal(request.argv[0], bytes_of(text, len)), "%zu", len);
        cr_assert(memcmp(out.data + out.len - 2, "\r\n", 2) == 0);
    }
    size_t consumed = 0;
    cr_assert_eq(parse(&request, "*1\r\n$01\r\na\r\n", &consumed), REQUEST_INVALID);
    request_deinit(&request);
    buffer_deinit(&out);
}

Test(request, refuses_what_the_protocol_refuses) {
    static const struct {
        const char *text;
        const char *error;
    } cases[] = {
        {"*x\r\n", "invalid multibulk length"},
        {"*2147483648\r\n", "invalid multibulk length"},
        {"*1\r\n+3\r\n", "expected '$', got '+'"},
        {"*1\r\n$-1\r\n", "invalid bulk length"},
        {"*1\r\n$abc\r\n", "invalid bulk length"},
        {"*1\r\n$2000000000\r\n", "invalid bulk length"},
        {"SET \"a\r\n", "unbalanced quotes in request"},
    };
    struct request request = {0};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        size_t consumed = 0;
        cr_assert_eq(parse(&request, cases[i].text, &consumed), REQUEST_INVALID, "%s",
                     cases[i].text);
        cr_assert_str_eq(request.error, cases[i].error);
    }
    request_deinit(&request);
}

Test(request, takes_as_many_words_as_come) {
    enum { WORDS = 1100000 };
    struct request request = {0};
    struct buffer text = {0};
    buffer_append_format(&text, "*%d\r\n", WORDS);
    for (int i = 0; i < WORDS; i++)
        request_append_word(&text, BYTES_LITERAL("w"));
    size_t consumed = 0;
    size_t need = 0;
    cr_assert_eq(request_parse(&request, buffer_view(&text), &limits, &consumed, &need),
                 REQUEST_COMPLETE);
    cr_assert_eq(request.argc, WORDS);
    cr_assert_eq(consumed, text.len);
    request_deinit(&request);
    buffer_deinit(&text);
}

Test(request, makes_no_room_for_words_that_are_only_announced) {
    struct request request = {0};
    size_t consumed = 0;
    cr_assert_eq(parse(&request, "*2147483647\r\n$1\r\na\r\n", &consumed), REQUEST_INCOMPLETE);
    cr_assert(request.cap < 100);
    request_deinit(&request);
}

Test(request, reads_inline_commands) {
    struct request request = {0};
    size_t consumed = 0;
    cr_assert_eq(parse(&request, "set  key \"a b\\x41\"\r\nnext", &consumed), REQUEST_COMPLETE);
    cr_assert_eq(request.argc, 3);
    cr_assert(bytes_equal_text(request.argv[2], "a bA"));
    cr_assert_eq(consumed, 20);
    cr_assert_eq(parse(&request, "\r\n", &consumed), REQUEST_COMPLETE);
    cr_assert_eq(request.argc, 0);
    request_deinit(&request);
}

Test(reply, differs_between_protocols_only_where_it_should) {
    struct buffer out = {0};
    struct reply_writer reply = {.out = &out, .resp = 2};
    size_t mark = reply_begin(&reply);
    reply_bulk_text(&reply, "a");
    reply_integer(&reply, -12);
    reply_end_map(&reply, mark, 1);
    reply_null(&reply);
    cr_assert(bytes_equal_text(buffer_view(&out), "*2\r\n$1\r\na\r\n:-12\r\n$-1\r\n"));
    buffer_clear(&out);
    reply.resp = 3;
    mark = reply_begin(&reply);
    reply_bulk_text(&reply, "a");
    reply_double(&reply, 0.5);
    reply_end_map(&reply, mark, 1);
    reply_null(&reply);
    cr_assert(bytes_equal_text(buffer_view(&out), "%1\r\n$1\r\na\r\n,0.5\r\n_\r\n"));
    buffer_deinit(&out);
}

Test(request, a_skipped_one_ends_at_the_same_byte_however_it_arrives) {
    const char text[] = "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$12\r\n*1\r\n$2\r\nno\r\n\r\nPING\r\n";
    for (size_t step = 1; step < sizeof(text); step++) {
        struct request_skip skip = {.arguments_left = REQUEST_SKIP_ALL};
        size_t at = 0;
        for (size_t end = step; request_is_skipping(&skip); end += step) {
            size_t len = (end < sizeof(text) ? end : sizeof(text)) - at;
            cr_assert_neq(request_skip(&skip, bytes_of(text + at, len), &len), REQUEST_INVALID);
            at += len;
        }
        cr_expect_str_eq(text + at, "PING\r\n");
    }
    struct request_skip skip = {.arguments_left = 1};
    size_t len = 0;
    cr_expect_eq(request_skip(&skip, BYTES_LITERAL("$-2\r\n"), &len), REQUEST_INVALID);
}

Test(request, an_outline_has_the_name_once_it_has_arrived) {
    struct request_outline outline =
        request_outline(BYTES_LITERAL("*103\r\n$3\r\nDEL\r\n$1\r\na\r\n$1\r\nb"));
    cr_expect(bytes_equal_text(outline.name, "DEL") && outline.argc == 103);
    cr_expect_eq(request_outline(BYTES_LITERAL("*2\r\n$3\r\nDE")).name.len, 0);
}

#include <string.h>

#include <criterion/criterion.h>

#include "server/base/text.h"

#define MARK "\xef\xbb\xbf"

static const struct {
    enum text_syntax syntax;
    const char *text;
    const char *lines; /* Each is followed by '|'. */
} cases[] = {
    {TEXT_WORDS, "", ""},
    {TEXT_WORDS, "a\nb\r\nc\rd", "a|b|c|d|"},
    {TEXT_WORDS, "a\r\r\n\n\rb\r\n", "a||||b|"},
    {TEXT_WORDS, MARK "one\n" MARK MARK "two " MARK "\n", "one|two " MARK "|"},
    {TEXT_WORDS, MARK " # don't\rx 'y'\r", " # don't|x 'y'|"},
    {TEXT_WORDS, "x \"1\r2\" '3\r4'\r\ny \"\\\"\r\"\rz", "x \"1\r2\" '3\r4'|y \"\\\"\r\"|z|"},
    {TEXT_WORDS, "x \"\\\\\"\ry", "x \"\\\\\"|y|"},
    {TEXT_WORDS, "x '\\\\'\r'\ry", "x '\\\\'\r'|y|"},
    {TEXT_WORDS, "x\ry \"open\rz\r", "x|y \"open|z|"},
    {TEXT_PLAIN, "user x >it's\ruser y >it's\r", "user x >it's|user y >it's|"},
};

Test(text, lines_are_the_same_however_the_text_arrives) {
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct bytes text = bytes_of_text(cases[i].text);
        for (size_t step = 1; step <= text.len + 1; step++) {
            struct text_splitter splitter = {.syntax = cases[i].syntax};
            struct buffer lines = {0};
            struct bytes rest = bytes_of(text.data, 0);
            for (size_t left = text.len; left > 0;) {
                size_t more = left < step ? left : step;
                rest.len += more;
                left -= more;
                for (struct bytes line; text_take_line(&splitter, &rest, left == 0, &line);)
                    buffer_append_format(&lines, "%.*s|", BYTES_PRINTED(line));
            }
            cr_expect(bytes_equal_text(buffer_view(&lines), cases[i].lines), "case %zu", i);
            buffer_deinit(&lines);
        }
    }
}

Test(text, normalizing_adds_no_last_line_end) {
    struct buffer text = {0};
    buffer_append_text(&text, MARK "one\r\ntwo\rthree");
    cr_expect_null(text_normalize(&text, TEXT_PLAIN));
    cr_expect(bytes_equal_text(buffer_view(&text), "one\ntwo\nthree"));
    buffer_deinit(&text);
}

Test(text, wide_encodings_are_named_and_other_bytes_are_not) {
    const struct {
        struct bytes text;
        const char *name;
    } texts[] = {
        {BYTES_LITERAL("\xff\xfe#\0"), "UTF-16"},
        {BYTES_LITERAL("\xfe\xff\0#"), "UTF-16"},
        {BYTES_LITERAL("h\0z\0"), "UTF-16"},
        {BYTES_LITERAL("\0\n\0h\0z"), "UTF-16"},
        {BYTES_LITERAL("hz 10\r\nh\0z\0"), "UTF-16"},
        {BYTES_LITERAL("\xff\xfe\0\0#\0\0\0"), "UTF-32"},
        {BYTES_LITERAL("\0\0\0h\0\0\0z"), "UTF-32"},
        {BYTES_LITERAL("#\0\0\0\0\0\0\0\n\0\0\0\0\0\0\0\0"), NULL},
        {BYTES_LITERAL("# caf\xe9\n\xff"), NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        struct buffer text = {0};
        buffer_append_bytes(&text, texts[i].text);
        const char *error = text_normalize(&text, TEXT_WORDS);
        cr_expect_eq(error == NULL, texts[i].name == NULL, "text %zu", i);
        if (error != NULL && texts[i].name != NULL)
            cr_expect_not_null(strstr(error, texts[i].name));
        buffer_deinit(&text);
    }
}

#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "server/base/utf8.h"

Test(utf8, only_printable_characters_stay) {
    static const struct {
        const char *text;
        const char *on_one_line;
        const char *in_lines;
    } cases[] = {
        {"caf\xc3\xa9 \xf0\x9f\x90\xa6", "caf\xc3\xa9 \xf0\x9f\x90\xa6", NULL},
        {"caf\xe9", "caf\\xe9", NULL},
        {"\x1b[31m\x7f", "\\x1b[31m\\x7f", NULL},
        {"\xc2\x9b", "\\xc2\\x9b", NULL},                            // A C1 control.
        {"\xe2\x80\xa8", "\\xe2\\x80\\xa8", NULL},                   // A line separator.
        {"\xc0\xaf\xed\xa0\x80", "\\xc0\\xaf\\xed\\xa0\\x80", NULL}, // Overlong; a surrogate.
        {"\xe2\x82", "\\xe2\\x82", NULL},                            // Cut short.
        // An override, an isolate and two marks of direction; then a Hebrew letter and a joiner.
        {"a\xe2\x80\xaez\xe2\x80\xac", "a\\xe2\\x80\\xaez\\xe2\\x80\\xac", NULL},
        {"\xe2\x81\xa7z\xe2\x81\xa9", "\\xe2\\x81\\xa7z\\xe2\\x81\\xa9", NULL},
        {"\xe2\x80\x8f\xd8\x9c", "\\xe2\\x80\\x8f\\xd8\\x9c", NULL},
        {"\xd7\x90\xe2\x80\x8d", "\xd7\x90\xe2\x80\x8d", NULL},
        {"x\r\ny\rz\t", "x\\x0d\\x0ay\\x0dz\\x09", "x\r\ny\\x0dz\t"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        utf8_append_printable(&out, bytes_of_text(cases[i].text));
        cr_expect(bytes_equal_text(buffer_view(&out), cases[i].on_one_line), "case %zu", i);
        buffer_clear(&out);
        utf8_append_printable_lines(&out, bytes_of_text(cases[i].text));
        const char *wanted = cases[i].in_lines != NULL ? cases[i].in_lines : cases[i].on_one_line;
        cr_expect(bytes_equal_text(buffer_view(&out), wanted), "case %zu", i);
        buffer_deinit(&out);
    }
}

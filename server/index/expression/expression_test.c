#include <criterion/criterion.h>

#include "server/index/expression/expression.h"
#include "server/structs/arena.h"

/* Expects a result, or the beginning of a message. The first field is 7, and the second is missing. */
static void expect_bytes(struct bytes text, const char *expected) {
    const struct value fields[] = {value_of_number(7), {0}};
    struct arena scratch = {0};
    struct buffer error = {0};
    struct value result;
    struct expression *expression = expression_parse(text, &error);
    if (expression != NULL && expression_evaluate(expression, fields, &scratch, &error, &result)) {
        char digits[VALUE_NUMBER_TEXT_MAX];
        struct bytes shown = result.kind == VALUE_NUMBER
                                 ? value_format_number(result.number, digits)
                                 : value_text(result);
        cr_expect(bytes_equal_text(shown, expected), "%.*s is %.*s", BYTES_PRINTED(text),
                  BYTES_PRINTED(shown));
    } else {
        cr_expect(bytes_start_with(buffer_view(&error), expected), "%.*s", BYTES_PRINTED(error));
    }
    expression_destroy(expression);
    arena_deinit(&scratch);
    buffer_deinit(&error);
}

static void expect(const char *text, const char *expected) {
    expect_bytes(bytes_of_text(text), expected);
}

static void expect_repeated(const char *before, const char *after, unsigned count,
                            const char *expected) {
    struct buffer text = {0};
    for (unsigned i = 0; i <= 2 * count; i++)
        buffer_append_text(&text, i < count ? before : i == count ? "1" : after);
    expect_bytes(buffer_view(&text), expected);
    buffer_deinit(&text);
}

Test(expression, operators_need_no_blanks) {
    expect("1+2*3", "7");
    expect("@n-1--@n", "13");
    expect("2^-1+1e+2", "100.5");
    expect("@n>=7&&!@n<7", "1");
}

Test(expression, a_missing_field_fails_only_where_it_is_read) {
    expect("@n + @gone", "Could not find the value of `gone`");
    expect("@n || @gone", "1");
    expect("@n && exists(@gone) && @gone > 1", "0");
    expect("case(@n, 'yes', @gone)", "yes");
}

Test(expression, functions_take_extreme_arguments) {
    expect("substr('abc', -inf, 1e300)", "abc");
    expect("contains('aabaabaaab', 'aabaa')", "2");
    expect("exists(year(1e300))", "0");
    expect("parsetime('1970-01-02 +0100', '%F %z')", "82800");
    expect("0/0", "nan");
    expect("2^63", "9.22337203685e+18");
}

Test(expression, a_syntax_error_says_where) {
    expect("@a >", "Syntax error at offset 4 ");
    expect("1 + what(1)",
           "Syntax error at offset 4 of the expression: unknown function name 'what'");
    expect("'open\\", "Syntax error at offset 6 ");
    expect("1<2<3", "Syntax error at offset 3 ");
}

Test(expression, length_and_nesting_are_limited) {
    expect_repeated("(", ")", EXPRESSION_DEPTH_MAX, "1");
    expect_repeated("(", ")", EXPRESSION_DEPTH_MAX + 1, "Syntax error at offset 129 ");
    expect_repeated("1^", "", 30000, "Syntax error");
    expect_repeated("1+", "", 30000, "30001");
    expect_repeated("1+", "", EXPRESSION_BYTES_MAX / 2, "The expression is longer");
}

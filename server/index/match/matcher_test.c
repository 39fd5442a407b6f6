#include <stdio.h>

#include <criterion/criterion.h>

#include "server/index/fixture.h"

static struct fixture open_numbered(unsigned count) {
    struct fixture fixture = fixture_open("SCHEMA t TEXT NOSTEM n NUMERIC");
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        char values[48];
        snprintf(key, sizeof(key), "%u", i);
        snprintf(values, sizeof(values), "t=all word%u;n=%u", i, i);
        fixture_put(&fixture, key, values);
    }
    return fixture;
}

Test(matcher, too_many_expansions_are_an_error_and_not_a_smaller_answer) {
    struct fixture fixture = open_numbered(5000);
    cr_assert_str_eq(fixture_find(&fixture, "-wo*|-*ord*|word7"), "7");
    fixture.options.expansions_max = 5000;
    cr_assert_str_eq(fixture_find(&fixture, "wo* word999"), "999");
    fixture.options.expansions_max = 4999;
    cr_assert_str_eq(fixture_find(&fixture, "wo* word999"), "(too many)");
    fixture_close(&fixture);
}

static bool always(UNUSED void *arg) {
    return true;
}

Test(matcher, a_long_query_can_be_stopped_and_a_selective_one_is_not_long) {
    struct fixture fixture = open_numbered(15000);
    fixture.options = (struct matcher_options){.scorer = SCORER_BM25STD, .should_stop = always};
    const char *long_ones[] = {"*", "-all", "*zz*", "@n>0", "\"all all\"", "all=>{$weight:2} wo*"};
    for (size_t i = 0; i < ARRAY_COUNT(long_ones); i++)
        cr_expect_str_eq(fixture_find(&fixture, long_ones[i]), "(stopped)", "%s", long_ones[i]);
    cr_assert_str_eq(fixture_find(&fixture, "all @n>0 -word1 word14000*"), "14000");
    cr_assert_str_eq(fixture_find(&fixture, "all @n==14000"), "14000");
    fixture_close(&fixture);
}

Test(matcher, tells_all_text_fields_apart) {
    struct buffer definition = {0};
    buffer_append_text(&definition, "SCHEMA");
    for (unsigned i = 0; i < SCHEMA_TEXT_FIELDS_MAX; i++)
        buffer_append_format(&definition, " f%u TEXT", i);
    buffer_append_u8(&definition, '\0');
    struct fixture fixture = fixture_open((const char *)definition.data);
    fixture_put(&fixture, "a", "f30=runs");
    fixture_put(&fixture, "b", "f31=runs");
    fixture_put(&fixture, "c", "f31=other;f127=runs");
    cr_assert_str_eq(fixture_find(&fixture, "run"), "a b c");
    cr_assert_str_eq(fixture_find(&fixture, "@f31:run"), "b");
    cr_assert_str_eq(fixture_find(&fixture, "@f30|f127:run"), "a c");
    cr_assert_str_eq(fixture_find(&fixture, "@f63:runs"), "");
    buffer_deinit(&definition);
    fixture_close(&fixture);
}

Test(matcher, sorts_folded_texts_with_missing_ones_last_and_ties_by_key) {
    struct fixture fixture = fixture_open("SCHEMA t TEXT SORTABLE");
    fixture_put(&fixture, "a", "");
    fixture_put(&fixture, "c", "t=STRASSE");
    fixture_put(&fixture, "b", "t=Straße");
    fixture_put(&fixture, "d", "t=alley");
    fixture_put(&fixture, "e", "t=");
    fixture.order.by = RANK_BY_VALUE;
    cr_assert_str_eq(fixture_find(&fixture, "*"), "e d b c a");
    fixture.order.is_descending = true;
    cr_assert_str_eq(fixture_find(&fixture, "*"), "b c d e a");
    fixture_close(&fixture);
}

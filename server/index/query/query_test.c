#include <stdio.h>

#include <criterion/criterion.h>

#include "server/index/fixture.h"
#include "server/index/query/markup.h"

static struct fixture fixture;

static void set_up(void) {
    static struct bytes params[12];
    const char *texts[] = {"word", "RED", "syntax", "red|@g:{x}*", "stop",  "the",
                           "one",  "1",   "vector", "aa",          "stars", "r*d"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        params[i] = bytes_of_text(texts[i]);
    fixture =
        fixture_open("SCHEMA t TEXT INDEXEMPTY b TEXT NOSTEM g TAG INDEXMISSING n NUMERIC p GEO "
                     "v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2");
    fixture.source.params = params;
    fixture.source.param_count = ARRAY_COUNT(params) / 2;
    fixture_put(&fixture, "a",
                "t=Red fox\nruns;b=king of the hill;g=New York,x-1;n=0.5;p=180,0;v=ac");
    fixture_put(&fixture, "b",
                "t=red red hen;b=running fox;g=1.50,red|@g:{x}*;n=-1;n=7;p=0,85;v=ab");
    fixture_put(&fixture, "c", "t=;b=ÉCOLE don't foo\\-bar 3.14;n=inf;v=ba");
}

static void tear_down(void) {
    fixture_close(&fixture);
}

TestSuite(query, .init = set_up, .fini = tear_down);

static void expect(const char *text, const char *wanted) {
    const char *found = fixture_find(&fixture, text);
    cr_expect_str_eq(found, wanted, "%.60s in dialect %u gives \"%s\"", text,
                     fixture.source.dialect, found);
}

Test(query, words_and_patterns) {
    expect("runs fox", "a");
    expect("running", "a b");
    expect("run", "a");
    expect("école don't", "c");
    expect("3.14 foo\\-bar", "c");
    expect("foo", "");
    expect("-the", "");
    expect("hen -the", "b");
    expect("ru* *ill *in*", "a");
    expect("r*", "");
    expect("%ecole% w'?co*e'", "c");
    expect("%hne%", "");
    expect("%%hne%%", "b");
    expect("@t:\"\"", "c");
}

Test(query, a_phrase_stays_in_one_field_and_needs_each_word) {
    expect("\"king of a hill\"", "a");
    expect("\"red red\"", "b");
    expect("\"runs king\"", "");
    expect("@b:\"red fox\"", "");
    expect("(run red)=>{$slop:1}", "a");
    expect("(run red)=>{$slop:0}", "");
    expect("(run red)=>{$slop:1;$inorder:true}", "");
}

Test(query, tags_numbers_and_circles) {
    expect("@g:{ new  YORK | 1.50 }", "a b");
    expect("@g:{x\\-1} @g:{\"x-1\"} @g:{*york}", "a");
    expect("ismissing(@g)", "c");
    expect("@n:[.5 (7]", "a");
    expect("@n:[-.5 +inf]", "a b c");
    expect("@n:[(7 (7]", "");
    expect("@n > 7", "c");
    expect("@n!=-$one", "a c");
    expect("@p:[-179.999 0 1 km]", "a");
    expect("@p:[180 85 1200 km]", "b");
}

Test(query, precedence_depends_on_the_dialect) {
    const char *cases[][3] = {{"-hen red", "a c", "a"},         {"-hen|king", "c", "a c"},
                              {"-hen -king", "c", "c"},         {"-@n:[7 7] -@g:{x\\-1}", "c", "c"},
                              {"-hen red -don", "a", "a"},      {"-hen \"red fox\"", "a", "a"},
                              {"-hen|\"red fox\"", "c", "a c"}, {"-hen -7", "a b c", ""},
                              {"~hen -king", "a b c", "b c"},   {"@t:red fox", "a", "a b"},
                              {"(red) (hen)|don", "b", "b c"},  {"'fox red'", "a b", ""}};
    for (fixture.source.dialect = 1; fixture.source.dialect <= 4; fixture.source.dialect++)
        for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
            expect(cases[i][0], cases[i][fixture.source.dialect == 1 ? 1 : 2]);
}

Test(query, a_parameter_is_never_parsed) {
    expect("$word", "a b");
    expect("$syntax", "");
    expect("@g:{$syntax}", "b");
    expect("$stars", "");
    expect("w'$stars'", "a b");
    expect("red @t:$stop", "");
}

Test(query, a_tag_in_a_parameter_keeps_a_backslash_before_a_letter) {
    fixture_put(&fixture, "d", "g=CORP\\ann-b_c");
    const struct bytes params[] = {BYTES_LITERAL("plain"), BYTES_LITERAL("CORP\\ann-b_c"),
                                   BYTES_LITERAL("escaped"), BYTES_LITERAL("CORP\\\\ann\\-b\\_c")};
    fixture.source.params = params;
    fixture.source.param_count = ARRAY_COUNT(params) / 2;
    expect("@g:{$plain} @g:{$escaped}", "d");
    fixture.source.params = NULL;
}

Test(query, the_nearest_pass_the_filter_and_ties_go_by_key) {
    fixture.options.scorer = SCORER_BM25STD;
    expect("*=>[KNN 9 @v $vector]", "b c a");
    expect("(*)=>[KNN $one @v $vector]", "b");
    expect("-hen=>[KNN 1 @v $vector AS d]", "c");
    expect("@v:[VECTOR_RANGE 1 $vector] red", "b");
}

Test(query, an_error_says_where) {
    expect("red (fox", "Syntax error at offset 8 near the end of the query");
    expect("red ;\r\n", "Syntax error at offset 4 near ;\\x0d\\x0a");
    expect("red @no:x", "Unknown field at offset 5 near no");
    expect("@t:{x}", "Expected a TAG field at offset 1 near t");
    expect("@n:[1 x]", "Syntax error: expected a number at offset 6 near x]");
    expect("red=>{$what:1}", "Invalid attribute at offset 7 near what");
    expect("$none", "No such parameter `none`");
}

Test(query, limits_are_errors) {
    const struct {
        const char *before;
        const char *middle;
        const char *after;
        size_t most;
        const char *error;
    } cases[] = {
        {"(", "zz", ")", QUERY_DEPTH_MAX, "The query is nested more than 128 levels deep"},
        {" ", "", "", QUERY_BYTES_MAX,
         "The query is longer than 1048576 bytes, with its parameters and synonyms"},
        {"\"z\"", "", "", QUERY_NODES_MAX - 1, "The query has more than 65536 terms and operators"},
        {"zz* ", "", "", QUERY_PATTERNS_MAX, "The query has more than 1024 patterns"},
        {"@v:[VECTOR_RANGE 0 $vector]", "", "", QUERY_DISTANCES_MAX,
         "The query has more than 8 vector clauses"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        for (size_t count = cases[i].most; count <= cases[i].most + 1; count++) {
            struct buffer text = {0};
            for (size_t j = 0; j <= 2 * count; j++)
                buffer_append_text(&text, j < count    ? cases[i].before
                                          : j == count ? cases[i].middle
                                                       : cases[i].after);
            buffer_append_u8(&text, '\0');
            expect((const char *)text.data, count == cases[i].most ? "" : cases[i].error);
            buffer_deinit(&text);
        }
    }
}

Test(query, limits_of_one_part_are_errors) {
    char text[300];
    snprintf(text, sizeof(text), "w'%0256d'", 0);
    expect(text, "");
    snprintf(text, sizeof(text), "%%%0257d%%", 0);
    expect(text, "A wildcard pattern or fuzzy word is longer than 256 bytes");
    expect("*=>[KNN 1000001 @v $vector]",
           "Invalid value (1000001) for `KNN`: expected an integer from 0 to 1000000");

    char digits[QUERY_SYNONYMS_MAX + 2][8];
    struct bytes words[ARRAY_COUNT(digits)];
    for (unsigned i = 0; i < ARRAY_COUNT(digits); i++)
        words[i] = bytes_of(digits[i], (size_t)snprintf(digits[i], sizeof(digits[i]), "%u", i));
    for (size_t count = ARRAY_COUNT(words) - 1; count <= ARRAY_COUNT(words); count++) {
        const struct schema *old = fixture.schema;
        fixture.schema = schema_add_synonyms(old, words[0], words, count, &fixture.answer);
        schema_unref(old);
        expect("0", count < ARRAY_COUNT(words) ? "c" : "A word has more than 1024 synonyms");
    }
}

Test(query, explains_itself) {
    struct query *query = fixture_parse(&fixture, BYTES_LITERAL("@t:runs -@g:{ne*} @n<=2"));
    query_explain(query, &fixture.answer);
    cr_assert_str_eq(fixture_answer(&fixture), "INTERSECT\n"
                                               "  UNION\n"
                                               "    WORD \"runs\" in @t\n"
                                               "    STEM \"run\" in @t\n"
                                               "    WORD \"run\" in @t\n"
                                               "  NOT\n"
                                               "    TAG PREFIX \"ne\" in @g\n"
                                               "  NUMERIC @n from -inf to 2\n");
    query_destroy(query);
}

Test(query, highlights_the_words_that_it_asks_for) {
    struct query *query = fixture_parse(&fixture, BYTES_LITERAL("run th* -fox @b:hill"));
    struct markup markup = {.tags =
                                &(struct highlight_tags){BYTES_LITERAL("<"), BYTES_LITERAL(">")}};
    struct bytes text = BYTES_LITERAL("The thin fox, Running up-hill.");
    cr_assert(query_mark_up(query, &markup, fixture.analyzer, text, text.len + 4, &fixture.answer));
    cr_assert_str_eq(fixture_answer(&fixture), "The <thin> fox, <Running> up-hill.");
    cr_assert_not(
        query_mark_up(query, &markup, fixture.analyzer, text, text.len + 3, &fixture.answer));
    query_destroy(query);
}

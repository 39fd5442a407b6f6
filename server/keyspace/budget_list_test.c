#include <criterion/criterion.h>

#include "server/keyspace/budget_list.h"

static struct budget_list *parse(const char *text) {
    struct buffer error = {0};
    struct budget_list *list = budget_list_parse(bytes_of_text(text), &error);
    cr_assert_not_null(list, "%s: %.*s", text, (int)error.len, (const char *)error.data);
    return list;
}

static void expect_error(const char *text, const char *reason) {
    struct buffer error = {0};
    cr_assert_null(budget_list_parse(bytes_of_text(text), &error), "%s", text);
    buffer_append_u8(&error, '\0');
    cr_expect_not_null(strstr((const char *)error.data, reason), "%s: %s", text,
                       (const char *)error.data);
    buffer_deinit(&error);
}

Test(budget_list, a_key_belongs_to_the_first_entry_that_matches) {
    struct budget_list *list =
        parse("db=3 a:* 1mb refuse  a:*:html 5% EVICT a:* 1kb refuse a 1 evict "
              "a-very-long-prefix:one:* 1 evict *[0-9] 1 refuse");
    const struct {
        const char *name;
        uint32_t db;
        uint32_t index;
    } cases[] = {
        {"a:1:html", 3, 0},
        {"a:1:html", 0, 1},
        {"a:1", 0, 2},
        {"a:", 0, 2},
        {"a", 0, 3},
        {"a-very-long-prefix:one:1", 0, 4},
        {"a-very-long-prefix:two:1", 0, 5},
        {"ab", 0, BUDGET_NONE},
        {"", 0, BUDGET_NONE},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        cr_expect_eq(budget_list_match(list, cases[i].db, bytes_of_text(cases[i].name)),
                     cases[i].index, "%s", cases[i].name);
    cr_expect_eq(budget_entry_limit(&list->entries[1], 1000), 50);
    budget_list_destroy(list);
}

Test(budget_list, a_star_matches_the_empty_name) {
    struct budget_list *list = parse("* 1mb refuse");
    cr_expect_eq(budget_list_match(list, 0, BYTES_LITERAL("")), 0);
    budget_list_destroy(list);
}

Test(budget_list, invalid_entries_are_refused_with_the_reason) {
    expect_error("a:*", "needs a glob, a size and an action");
    expect_error("a:* 1mb refuse db=1", "budget 2: each budget needs");
    expect_error("a:* 1mb drop", "refuse or evict");
    expect_error("a:* 0 refuse", "above 0");
    expect_error("a:* -1 refuse", "above 0");
    expect_error("a:* 101% evict", "percentage");
    expect_error("a:* % evict", "percentage");
    expect_error("db=x a:* 1mb evict", "number of a database");
    expect_error("'a:*' 1mb evict", "quotes");
}

Test(budget_list, there_are_at_most_64_entries) {
    struct buffer text = {0};
    for (int i = 0; i <= BUDGETS_MAX; i++) {
        buffer_append_u8(&text, '\0');
        text.len--;
        struct budget_list *list = parse((const char *)text.data);
        cr_expect_eq(list->count, (uint32_t)i);
        cr_expect_eq(budget_list_match(list, 0, BYTES_LITERAL("app63:x")),
                     i == BUDGETS_MAX ? 63u : BUDGET_NONE);
        budget_list_destroy(list);
        buffer_append_format(&text, "app%d:* 1mb evict ", i);
    }
    buffer_append_u8(&text, '\0');
    expect_error((const char *)text.data, "at most 64");
    buffer_deinit(&text);
}

Test(budget_list, an_entry_that_an_earlier_one_hides_is_refused) {
    static const struct {
        const char *first;
        const char *second;
        bool is_hidden;
    } cases[] = {
        {"*", "a", true},
        {"a:*", "a:*", true},
        {"a:*", "a:*:html", true},
        {"a:*:html", "a:*", false},
        {"*:html", "a:*:html", true},
        {"a?", "a[0-9]", true},
        {"a[0-9]", "a?", false},
        {"a[0-9]*", "a[1-3]x*", true},
        {"a?*", "a*?", true},
        {"a?", "a*", false},
        {"a\\*", "a*", false},
        {"a*", "a\\*", true},
        {"db=1 *", "a*", false},
        {"*", "db=1 a*", true},
        {"db=1 *", "db=1 a*", true},
        {"db=1 *", "db=2 *", false},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer text = {0};
        buffer_append_format(&text, "%s 1mb refuse %s 1mb evict%c", cases[i].first, cases[i].second,
                             '\0');
        if (cases[i].is_hidden) {
            expect_error((const char *)text.data, "is hidden by");
        } else {
            budget_list_destroy(parse((const char *)text.data));
        }
        buffer_deinit(&text);
    }
}

Test(budget_list, only_refusing_budgets_must_fit_into_maxmemory) {
    struct buffer error = {0};
    struct budget_list *list = parse("a* 50% refuse b* 500 refuse c* 4gb evict");
    cr_expect(budget_list_fits(list, 1000, &error));
    cr_expect(budget_list_fits(list, 0, &error));
    cr_expect_not(budget_list_fits(list, 990, &error));
    budget_list_destroy(list);
    list = parse("a* 50% refuse b* 51% refuse");
    cr_expect_not(budget_list_fits(list, 0, &error));
    budget_list_destroy(list);
    buffer_deinit(&error);
}

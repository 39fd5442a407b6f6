#include <stdio.h>

#include <criterion/criterion.h>

#include "server/index/schema/definitions_rdb.h"
#include "server/search/catalog/recent_tables.h"
#include "server/search/catalog/survey.h"

enum { SHORT_ANSWER_BYTES = 200 };

struct node {
    struct definitions table;
    struct recent_tables recent;
};

static struct node reader;
static struct node other;

static void install(struct node *node) {
    definitions_prune(&node->table, CATALOG_TOMBSTONES_MAX);
    const struct definitions_summary summary = definitions_summarize(&node->table);
    recent_tables_add(&node->recent, &node->table, &summary);
}

static void drop(struct node *node, unsigned number) {
    char name[16];
    snprintf(name, sizeof(name), "%u", number);
    definitions_drop(&node->table, 0, bytes_of_text(name), number);
}

static void change(struct node *node, unsigned number) {
    drop(node, CATALOG_TOMBSTONES_MAX + number);
    install(node);
}

static void set_up(void) {
    for (unsigned i = 1; i <= CATALOG_TOMBSTONES_MAX; i++) {
        drop(&reader, i);
        drop(&other, i);
    }
    install(&reader);
    install(&other);
}

static void tear_down(void) {
    definitions_deinit(&reader.table);
    definitions_deinit(&other.table);
    recent_tables_deinit(&reader.recent);
    recent_tables_deinit(&other.recent);
}

TestSuite(recent_tables, .init = set_up, .fini = tear_down);

/* Checks that the reader gets the other node's table, and returns the length of the answer. */
static size_t read_table(void) {
    struct buffer digests = {0};
    struct buffer answer = {0};
    struct definitions table = {0};
    recent_tables_write_digests(&reader.recent, &digests);
    recent_tables_encode(&other.recent, &other.table, buffer_view(&digests), &answer);
    cr_assert(recent_tables_decode(&reader.recent, buffer_view(&answer), &table));
    cr_assert_eq(definitions_summarize(&table).digest, definitions_summarize(&other.table).digest);
    size_t len = answer.len;
    definitions_deinit(&table);
    buffer_deinit(&digests);
    buffer_deinit(&answer);
    return len;
}

Test(recent_tables, an_answer_is_short_whichever_node_is_ahead) {
    change(&other, 1);
    cr_expect_lt(read_table(), SHORT_ANSWER_BYTES);
    change(&reader, 1);
    change(&reader, 2);
    cr_expect_lt(read_table(), SHORT_ANSWER_BYTES);
    change(&other, 3);
    cr_expect_lt(read_table(), SHORT_ANSWER_BYTES);
}

Test(recent_tables, a_node_that_was_away_gets_the_whole_table) {
    for (unsigned i = 1; i <= RECENT_TABLES_MAX; i++)
        change(&other, i);
    cr_expect_gt(read_table(), CATALOG_TOMBSTONES_MAX);
}

Test(recent_tables, a_table_that_has_lost_a_definition_is_sent_whole) {
    definitions_remove(&other.table, 0, BYTES_LITERAL("500"));
    install(&other);
    cr_expect_gt(read_table(), CATALOG_TOMBSTONES_MAX);
}

Test(recent_tables, a_node_that_names_no_digests_gets_a_plain_table) {
    struct buffer answer = {0};
    struct definitions table = {0};
    recent_tables_encode(&other.recent, &other.table, (struct bytes){0}, &answer);
    cr_assert(definitions_decode(&table, buffer_view(&answer)));
    cr_expect_eq(table.count, CATALOG_TOMBSTONES_MAX);
    definitions_deinit(&table);
    buffer_deinit(&answer);
}

/* Tests the reports with invented keys. The texts are those of redis-cli 7.0.15 and, for
 * --keystats, 8.0.6, except for the order of types. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "tools/client/human_size.h"
#include "tools/scan/report.h"
#include "tools/scan/size_histogram.h"
#include "tools/scan/type_totals.h"

#define KEY(key_name, type_name, len, bytes, counter)                                              \
    {                                                                                              \
        .name = BYTES_LITERAL(key_name), .type = BYTES_LITERAL(type_name), .length = len,          \
        .memory_bytes = bytes, .frequency = counter                                                \
    }

static const struct scanned_key first_keys[] = {
    KEY("s1", "string", 5, 56, 3),
    KEY("s2", "string", 1, 50, 0),
    KEY("l1", "list", 3, 100, 7),
    KEY("a\0\"\xc3", "set", 9, 400, 9),
};

static const struct scanned_key next_keys[] = {
    KEY("m1", "graphdata", 0, 120, 2),
    KEY("h", "hash", 4, 200, 255),
    KEY("big", "string", 536870912, 629145600, 4),
};

struct run {
    struct scan_report *report;
    struct buffer lines;
    struct buffer end;
};

static void add(struct run *run, const struct scanned_key *keys, size_t count, uint32_t db) {
    scan_report_add(run->report, &(struct scan_batch){keys, count, db}, &run->lines);
}

/* Runs a report over the seven keys and appends its end. */
static struct run run_report(struct scan_report *report) {
    struct run run = {.report = report};
    report->profile = profile_find("redis-cli", NULL);
    report->key_count = 8;
    add(&run, first_keys, ARRAY_COUNT(first_keys), 0);
    add(&run, next_keys, ARRAY_COUNT(next_keys), 0);
    report->kind->append_end(report, &run.end);
    return run;
}

static void release(struct run *run) {
    run->report->kind->destroy(run->report);
    buffer_deinit(&run->lines);
    buffer_deinit(&run->end);
}

#define EXPECT_TEXT(buffer, wanted)                                                                \
    do {                                                                                           \
        buffer_append_u8(&(buffer), 0);                                                            \
        cr_assert_str_eq((char *)(buffer).data, wanted);                                           \
    } while (0)

Test(report, tells_the_longest_key_of_each_type) {
    struct run run = run_report(big_keys_create(false));
    EXPECT_TEXT(run.lines,
                "[00.00%] Biggest string found so far '\"s1\"' with 5 bytes\n"
                "[00.00%] Biggest list   found so far '\"l1\"' with 3 items\n"
                "[00.00%] Biggest set    found so far '\"a\\x00\\\"\\xc3\"' with 9 members\n"
                "[50.00%] Biggest hash   found so far '\"h\"' with 4 fields\n"
                "[50.00%] Biggest string found so far '\"big\"' with 536870912 bytes\n");
    EXPECT_TEXT(run.end, "\n-------- summary -------\n"
                         "\n"
                         "Sampled 7 keys in the keyspace!\n"
                         "Total key length in bytes is 16 (avg len 2.29)\n"
                         "\n"
                         "Biggest string found '\"big\"' has 536870912 bytes\n"
                         "Biggest   list found '\"l1\"' has 3 items\n"
                         "Biggest    set found '\"a\\x00\\\"\\xc3\"' has 9 members\n"
                         "Biggest   hash found '\"h\"' has 4 fields\n"
                         "\n"
                         "3 strings with 536870918 bytes (42.86% of keys, avg size 178956972.67)\n"
                         "1 lists with 3 items (14.29% of keys, avg size 3.00)\n"
                         "1 sets with 9 members (14.29% of keys, avg size 9.00)\n"
                         "1 hashs with 4 fields (14.29% of keys, avg size 4.00)\n"
                         "0 zsets with 0 members (00.00% of keys, avg size 0.00)\n"
                         "0 streams with 0 entries (00.00% of keys, avg size 0.00)\n"
                         "1 graphdatas with 0 ? (14.29% of keys, avg size 0.00)\n");
    release(&run);
}

Test(report, counts_memory_in_bytes_whatever_the_type) {
    struct run run = run_report(big_keys_create(true));
    EXPECT_TEXT(run.lines,
                "[00.00%] Biggest string found so far '\"s1\"' with 56 bytes\n"
                "[00.00%] Biggest list   found so far '\"l1\"' with 100 bytes\n"
                "[00.00%] Biggest set    found so far '\"a\\x00\\\"\\xc3\"' with 400 bytes\n"
                "[50.00%] Biggest graphdata found so far '\"m1\"' with 120 bytes\n"
                "[50.00%] Biggest hash   found so far '\"h\"' with 200 bytes\n"
                "[50.00%] Biggest string found so far '\"big\"' with 629145600 bytes\n");
    release(&run);
}

Test(report, tells_how_far_an_interrupted_scan_came) {
    struct scan_report *report = big_keys_create(false);
    report->was_stopped = true;
    struct run run = run_report(report);
    buffer_append_u8(&run.end, 0);
    cr_assert(strstr((char *)run.end.data, "\n[50.00%] Sampled 7 keys in the keyspace!\n"));
    release(&run);
}

Test(report, names_the_database_of_a_key_if_it_is_not_the_first) {
    struct run run = {.report = hot_keys_report_create(16)};
    run.report->profile = profile_find("redis-cli", NULL);
    add(&run, first_keys, 1, 3);
    EXPECT_TEXT(run.lines, "[00.00%] Hot key '\"s1\"' (db 3) found so far with counter 3\n");
    release(&run);
}

Test(report, keeps_the_hottest_keys_in_order) {
    struct run run = run_report(hot_keys_report_create(3));
    EXPECT_TEXT(run.lines, "[00.00%] Hot key '\"s1\"' found so far with counter 3\n"
                           "[00.00%] Hot key '\"l1\"' found so far with counter 7\n"
                           "[00.00%] Hot key '\"a\\x00\\\"\\xc3\"' found so far with counter 9\n"
                           "[50.00%] Hot key '\"h\"' found so far with counter 255\n");
    EXPECT_TEXT(run.end, "\n-------- summary -------\n"
                         "\n"
                         "Sampled 7 keys in the keyspace!\n"
                         "hot key found with counter: 255\tkeyname: \"h\"\n"
                         "hot key found with counter: 9\tkeyname: \"a\\x00\\\"\\xc3\"\n"
                         "hot key found with counter: 7\tkeyname: \"l1\"\n");
    release(&run);
}

Test(report, shows_sizes_lengths_and_their_distribution) {
    struct run run = run_report(key_stats_create(3));
    cr_assert_eq(run.lines.len, 0);
    EXPECT_TEXT(
        run.end,
        " 87.50% keys scanned\n"
        "Keys sampled: 7\n"
        "Keys size:    600.00M\n"
        "\n"
        "--- Top 3 key sizes ---\n"
        "  1  600.00M string     \"big\"\n"
        "  2     400B set        \"a\\x00\\\"\\xc3\"\n"
        "  3     200B hash       \"h\"\n"
        "\n"
        "--- Top size per type ---\n"
        "string     big is 600.00M\n"
        "list       l1 is 100B\n"
        "set        \"a\\x00\\\"\\xc3\" is 400B\n"
        "hash       h is 200B\n"
        "graphdata  m1 is 120B\n"
        "\n"
        "--- Top length and cardinality per type ---\n"
        "string     big has 512.00M\n"
        "list       l1 has 3 items\n"
        "set        \"a\\x00\\\"\\xc3\" has 9 members\n"
        "hash       h has 4 fields\n"
        "\n"
        "Key size Percentile Total keys\n"
        "-------- ---------- -----------\n"
        "     50B    0.0000%           1\n"
        "    120B   50.0000%           4\n"
        "    400B   75.0000%           6\n"
        " 600.03M  100.0000%           7\n"
        "Note: 0.01% size precision, Mean: 85.72M, StdDeviation: 209.96M\n"
        "\n"
        "Key name length Percentile Total keys\n"
        "--------------- ---------- -----------\n"
        "             4B  100.0000%           7\n"
        "Total key length is 16B (2B avg)\n"
        "\n"
        "Type        Total keys  Keys % Tot size Avg size  Total length/card Avg ln/card\n"
        "--------- ------------ ------- -------- -------- ------------------ -----------\n"
        "string               3  42.86%  600.00M  200.00M            512.00M     170.67M\n"
        "list                 1  14.29%     100B     100B            3 items        3.00\n"
        "set                  1  14.29%     400B     400B          9 members        9.00\n"
        "hash                 1  14.29%     200B     200B           4 fields        4.00\n"
        "graphdata            1  14.29%     120B     120B                 -           - \n");
    release(&run);
}

Test(report, says_where_an_interrupted_scan_goes_on) {
    struct scan_report *report = key_stats_create(0);
    report->was_stopped = true;
    report->cursor = "60";
    struct run run = run_report(report);
    buffer_append_u8(&run.end, 0);
    cr_assert(
        strstr((char *)run.end.data,
               "\n\nScan interrupted:\nUse 'redis-cli --keystats --cursor 60' to restart from "
               "the last cursor.\n"));
    release(&run);
}

Test(report, warns_of_keys_that_changed_between_two_questions) {
    struct scanned_key keys[] = {
        KEY("a", "list", SCAN_NO_ANSWER, SCAN_NO_ANSWER, 0),
        KEY("b", "", 0, 0, SCAN_NO_ANSWER),
    };
    struct buffer text = {0};
    scan_batch_append_warnings(&(struct scan_batch){keys, 2, 0}, &text);
    EXPECT_TEXT(text, "Warning:  MEMORY USAGE on 'a' failed (may have changed type)\n"
                      "Warning:  LLEN on 'a' failed (may have changed type)\n"
                      "Warning: OBJECT freq on '\"b\"' failed (may have been deleted)\n");
    buffer_deinit(&text);
}

Test(type_totals, know_no_more_than_so_many_types) {
    struct type_totals totals;
    type_totals_init(&totals);
    for (int i = 0; i < 1000; i++) {
        char type[16];
        snprintf(type, sizeof(type), "module-%d\x1b", i);
        struct scanned_key key = {.name = BYTES_LITERAL("a"), .type = bytes_of_text(type)};
        (void)type_totals_add(&totals, &key, 0);
    }
    cr_assert_eq(totals.count, TYPE_TOTALS_MAX);
    cr_assert_str_eq(totals.items[KEY_TYPE_COUNT].name, "module-0?");
    uint64_t count = 0;
    for (size_t i = 0; i < totals.count; i++)
        count += totals.items[i].count;
    cr_assert_eq(count, 1000);
    type_totals_deinit(&totals);
}

Test(size_histogram, is_exact_to_a_hundredth_of_a_percent) {
    static const uint64_t sizes[] = {0, 1, 32767, 32768, 65537, 1000003, UINT64_C(7) << 40};
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        struct size_histogram histogram;
        struct size_row row = {0};
        size_histogram_init(&histogram);
        size_histogram_add(&histogram, sizes[i]);
        cr_assert(size_histogram_next_row(&histogram, &row));
        cr_assert(row.size >= sizes[i]);
        cr_assert(row.size - sizes[i] <= sizes[i] / 10000);
        cr_assert_eq(row.percentile, 100);
        cr_assert_not(size_histogram_next_row(&histogram, &row));
        size_histogram_deinit(&histogram);
    }
}

Test(human_size, has_the_largest_unit_that_fits) {
    static const struct {
        uint64_t bytes;
        const char *wanted;
    } cases[] = {
        {0, "0B"},
        {1023, "1023B"},
        {1024, "1.00K"},
        {4728, "4.62K"},
        {UINT64_C(600) << 20, "600.00M"},
        {UINT64_C(5) << 30, "5.00G"},
        {UINT64_C(7) << 40, "7.00T"},
        {UINT64_C(3) << 60, "3072.00P"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        char text[HUMAN_SIZE_MAX];
        cr_assert_str_eq(human_size(cases[i].bytes, text), cases[i].wanted);
    }
}

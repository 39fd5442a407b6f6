#include <pthread.h>
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/buffer.h"
#include "server/base/mem.h"
#include "server/journal/journal.h"
#include "server/resp/request.h"

static uint64_t append_set(struct journal *journal, uint32_t db, const char *value) {
    struct journal_unit unit = {0};
    struct bytes argv[3] = {BYTES_LITERAL("SET"), BYTES_LITERAL("k"), bytes_of_text(value)};
    struct journal_mark mark = {0};
    journal_unit_add(&unit, db, argv, 3);
    journal_append(journal, &unit, JOURNAL_FOR_ALL, &mark);
    journal_unit_deinit(&unit);
    return mark.offset;
}

static void read_all(struct journal_reader *reader, struct buffer *out) {
    for (struct bytes part = journal_reader_peek(reader); part.len > 0;
         part = journal_reader_peek(reader)) {
        buffer_append_bytes(out, part);
        journal_reader_advance(reader, part.len);
    }
}

Test(journal, selects_the_database_where_it_differs_and_wraps_several_effects) {
    struct journal *journal = journal_create();
    journal_open_backlog(journal);
    struct journal_reader *reader = journal_reader_open(journal, 0);
    struct journal_unit unit = {0};
    struct bytes del[2] = {BYTES_LITERAL("DEL"), BYTES_LITERAL("a")};
    struct journal_mark mark = {0};
    journal_unit_add(&unit, 0, del, 2);
    journal_unit_add(&unit, 3, del, 2);
    journal_append(journal, &unit, JOURNAL_FOR_ALL, &mark);
    struct buffer text = {0};
    read_all(reader, &text);
    cr_assert(bytes_equal_text(buffer_view(&text),
                               "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*1\r\n$5\r\nMULTI\r\n"
                               "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n"
                               "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n*1\r\n$4\r\nEXEC\r\n"));
    cr_assert_eq(mark.offset, text.len);
    cr_assert_eq(journal_offset(journal), text.len);
    buffer_deinit(&text);
    journal_unit_deinit(&unit);
    journal_reader_close(reader);
    journal_destroy(journal);
}

Test(journal, finds_the_beginning_of_a_unit_and_its_database) {
    struct journal *journal = journal_create();
    journal_set_backlog_size(journal, 1 << 20);
    journal_open_backlog(journal);
    char value[30001];
    memset(value, 'x', 30000);
    value[30000] = '\0';
    uint64_t ends[9] = {0};
    for (uint32_t i = 1; i < 9; i++)
        ends[i] = append_set(journal, i / 4, value);
    uint64_t begin = 0;
    int database = 0;
    journal_find_unit(journal, ends[1], &begin, &database);
    cr_assert(begin == 0 && database == -1, "the stream begins there");
    journal_find_unit(journal, ends[7], &begin, &database);
    cr_assert(begin <= ends[7] && begin > 0 && database == (begin > ends[4] ? 1 : 0));
    uint32_t unit = 1;
    while (unit < 9 && ends[unit] != begin)
        unit++;
    cr_assert_lt(unit, 9u, "it is the end of another unit");
    journal_destroy(journal);
}

Test(journal, takes_nothing_while_nobody_reads) {
    struct journal *journal = journal_create();
    cr_assert_not(journal_is_wanted(journal));
    cr_assert_eq(append_set(journal, 0, "v"), 0);
    cr_assert_null(journal_reader_open(journal, 0));
    journal_destroy(journal);
}

Test(journal, keeps_the_backlog_and_what_readers_pin) {
    struct journal *journal = journal_create();
    journal_set_backlog_size(journal, 200000);
    journal_open_backlog(journal);
    struct journal_reader *slow = journal_reader_open(journal, 0);
    char value[1001];
    memset(value, 'x', 1000);
    value[1000] = '\0';
    for (int i = 0; i < 2000; i++)
        append_set(journal, 0, value);
    struct journal_backlog backlog;
    journal_backlog_read(journal, &backlog);
    cr_assert_eq(backlog.first_byte_offset, 1, "a pinned block stays");
    cr_assert_eq(journal_reader_lag(slow), journal_offset(journal));
    struct buffer text = {0};
    read_all(slow, &text);
    cr_assert_eq(text.len, journal_offset(journal));
    buffer_deinit(&text);
    journal_reader_close(slow);
    journal_backlog_read(journal, &backlog);
    cr_assert(backlog.length >= 200000 && backlog.length < 400000);
    cr_assert_null(journal_reader_open(journal, backlog.first_byte_offset - 2));
    cr_assert_null(journal_reader_open(journal, journal_offset(journal) + 1));
    struct journal_reader *again = journal_reader_open(journal, backlog.first_byte_offset - 1);
    cr_assert_not_null(again);
    journal_reader_close(again);
    journal_destroy(journal);
}

enum { APPENDS = 20000 };

static void *append_many(void *arg) {
    for (int i = 0; i < APPENDS; i++)
        append_set(arg, 0, "0123456789");
    return NULL;
}

Test(journal, readers_beside_writers_see_every_byte_in_order) {
    struct journal *journal = journal_create();
    journal_open_backlog(journal);
    append_set(journal, 0, "first");
    struct journal_reader *reader = journal_reader_open(journal, journal_offset(journal));
    pthread_t writers[2];
    for (int i = 0; i < 2; i++)
        pthread_create(&writers[i], NULL, append_many, journal);
    const char *entry = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10\r\n0123456789\r\n";
    size_t entry_len = strlen(entry);
    uint64_t total = 2ull * APPENDS * entry_len;
    for (uint64_t at = 0; at < total;) {
        struct bytes part = journal_reader_peek(reader);
        for (size_t i = 0; i < part.len; i++)
            cr_assert_eq(part.data[i], (uint8_t)entry[(at + i) % entry_len]);
        journal_reader_advance(reader, part.len);
        at += part.len;
    }
    for (int i = 0; i < 2; i++)
        pthread_join(writers[i], NULL);
    journal_reader_close(reader);
    journal_destroy(journal);
}

Test(journal, logs_what_is_not_for_replicas_alone_with_its_own_selects) {
    struct journal *journal = journal_create();
    journal_open_log(journal);
    cr_assert(journal_is_wanted(journal));
    cr_assert_not(journal_has_backlog(journal));
    struct journal_unit unit = {0};
    struct bytes del[2] = {BYTES_LITERAL("DEL"), BYTES_LITERAL("a")};
    struct journal_mark mark = {0};
    journal_unit_add(&unit, 0, del, 2);
    journal_unit_restrict(&unit, unit.count - 1, JOURNAL_FOR_REPLICAS);
    journal_append(journal, &unit, JOURNAL_FOR_ALL, &mark);
    cr_assert_eq(mark.log_position, 0);
    journal_unit_add(&unit, 3, del, 2);
    journal_append(journal, &unit, JOURNAL_FOR_LOG, &mark);
    journal_append(journal, &unit, JOURNAL_FOR_REPLICAS, &mark);
    struct buffer text = {0};
    cr_assert_eq(journal_take_log(journal, &text).log_position, mark.log_position);
    cr_assert(bytes_equal_text(buffer_view(&text), "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n"
                                                   "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n"));
    cr_assert_eq(mark.log_position, text.len);
    buffer_clear(&text);
    journal_unit_add(&unit, 1234567, del, 2);
    journal_append_stream(journal, BYTES_LITERAL("any bytes"), &unit);
    cr_assert_eq(journal_offset(journal), 9);
    journal_take_log(journal, &text);
    cr_assert(bytes_equal_text(buffer_view(&text),
                               "*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$1\r\na\r\n"
                               "*2\r\n$6\r\nSELECT\r\n$7\r\n1234567\r\n"
                               "*2\r\n$3\r\nDEL\r\n$1\r\na\r\n*1\r\n$4\r\nEXEC\r\n"));
    buffer_deinit(&text);
    journal_unit_deinit(&unit);
    journal_destroy(journal);
}

static bool copies_request(const char *text) {
    const struct request_limits limits = {.bulk_max = UINT32_MAX, .is_authenticated = true};
    struct request request = {0};
    struct journal_unit unit = {0};
    struct buffer expected = {0};
    size_t len = 0;
    size_t need = 0;
    bool is_copied =
        request_parse(&request, bytes_of_text(text), &limits, &len, &need) == REQUEST_COMPLETE &&
        journal_unit_add_request(&unit, 0, bytes_of(text, len), request.argv, request.argc);
    if (is_copied) request_append(&expected, request.argv, request.argc);
    cr_assert(bytes_equal(buffer_view(&unit.bytes), buffer_view(&expected)));
    buffer_deinit(&expected);
    journal_unit_deinit(&unit);
    request_deinit(&request);
    return is_copied;
}

Test(journal, copies_a_request_only_if_it_would_write_the_same_bytes) {
    char text[] = "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$10\r\n0123456789\r\n";
    cr_assert(copies_request(text));
    for (char *at = strpbrk(text, "\r\n"); at != NULL; at = strpbrk(at + 1, "\r\n")) {
        char right = *at;
        *at = 'x';
        cr_assert_not(copies_request(text));
        *at = right;
    }
    cr_assert_not(copies_request("SET k v\r\n"));
    cr_assert_not(copies_request("*1\r\n$03\r\nDEL\r\n"));
}

/* The first units take the lock, the later ones go into the window. */
Test(journal, only_several_effects_are_a_transaction_and_marks_are_exact) {
    struct journal *journal = journal_create();
    journal_open_backlog(journal);
    journal_open_log(journal);
    struct journal_reader *reader = journal_reader_open(journal, 0);
    struct journal_unit single = {0};
    struct journal_unit unit = {0};
    struct buffer expected = {0};
    for (int i = 0; i < 3; i++)
        journal_unit_add(i == 0 ? &single : &unit, 0, &BYTES_LITERAL("X"), 1);
    buffer_append_text(&expected, "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
    for (int i = 0; i < 5000; i++) {
        struct journal_mark mark;
        journal_append(journal, i % 2 == 0 ? &single : &unit, JOURNAL_FOR_ALL, &mark);
        if (i % 2 != 0) buffer_append_text(&expected, "*1\r\n$5\r\nMULTI\r\n");
        buffer_append_text(&expected, "*1\r\n$1\r\nX\r\n");
        if (i % 2 != 0) buffer_append_text(&expected, "*1\r\n$1\r\nX\r\n*1\r\n$4\r\nEXEC\r\n");
        cr_assert(mark.offset == expected.len && mark.log_position == expected.len);
    }
    struct buffer text = {0};
    read_all(reader, &text);
    cr_assert(bytes_equal(buffer_view(&text), buffer_view(&expected)));
    buffer_clear(&text);
    journal_take_log(journal, &text);
    cr_assert(bytes_equal(buffer_view(&text), buffer_view(&expected)));
    buffer_deinit(&text);
    buffer_deinit(&expected);
    journal_unit_deinit(&unit);
    journal_unit_deinit(&single);
    journal_reader_close(reader);
    journal_destroy(journal);
}

static void expect_log(struct journal *journal, const char *end) {
    struct buffer text = {0};
    uint64_t position = journal_take_log(journal, &text).log_position;
    cr_assert_eq(position, journal_log_position(journal));
    cr_assert(text.len >= strlen(end) && (text.len == 0) == (end[0] == '\0'));
    cr_assert(bytes_equal_text(bytes_from(buffer_view(&text), text.len - strlen(end)), end));
    buffer_deinit(&text);
}

Test(journal, with_a_term_each_piece_of_the_log_ends_with_its_position) {
    struct journal *journal = journal_create();
    journal_open_backlog(journal);
    journal_open_log(journal);
    journal_set_position(journal, 7, JOURNAL_OWN_OFFSET);
    expect_log(journal, "#POSITION:7:0\r\n");
    expect_log(journal, "");
    cr_assert_eq(append_set(journal, 0, "v"), 50);
    expect_log(journal, "v\r\n#POSITION:7:50\r\n");
    journal_forget_log_database(journal);
    expect_log(journal, "#POSITION:7:50\r\n");
    append_set(journal, 0, "w");
    journal_set_position(journal, 8, 5);
    expect_log(journal, "w\r\n#POSITION:8:5\r\n");
    journal_set_position(journal, 0, 0);
    expect_log(journal, "");
    append_set(journal, 0, "x");
    expect_log(journal, "x\r\n#POSITION:0:0\r\n");
    append_set(journal, 0, "y");
    expect_log(journal, "y\r\n");
    journal_destroy(journal);
}

Test(journal, long_effects_are_read_in_few_pieces_and_keep_to_the_backlog) {
    enum { BACKLOG_BYTES = 10 << 20, COUNT = 640 };
    static char value[32 << 10];
    memset(value, 'v', sizeof(value) - 1);
    struct journal *journal = journal_create();
    journal_set_backlog_size(journal, BACKLOG_BYTES);
    journal_open_backlog(journal);
    struct journal_reader *reader = journal_reader_open(journal, 0);
    for (int i = 0; i < COUNT; i++)
        append_set(journal, 0, value);
    int pieces = 0;
    for (struct bytes part; (part = journal_reader_peek(reader)).len > 0; pieces++)
        journal_reader_advance(reader, part.len);
    cr_expect_lt(pieces, COUNT / 6);
    cr_expect_eq(journal_reader_offset(reader), journal_offset(journal));
    struct journal_backlog backlog;
    journal_backlog_read(journal, &backlog);
    cr_expect_geq(backlog.length, BACKLOG_BYTES);
    cr_expect_geq(backlog.memory_bytes, backlog.length);
    cr_expect_lt(backlog.memory_bytes, BACKLOG_BYTES + BACKLOG_BYTES / 16);
    journal_reader_close(reader);
    journal_destroy(journal);
}

#include <criterion/criterion.h>

#include "server/replication/lost_found/lost_writes.h"

static void append(struct buffer *out, const char *text) {
    struct bytes words[8];
    uint32_t count = 0;
    for (const char *at = text; *at != '\0';) {
        size_t len = strcspn(at, " ");
        words[count++] = bytes_of(at, len);
        at += len + (at[len] == ' ');
    }
    request_append(out, words, count);
}

/* Both lists end with NULL. The stream comes in pieces of `step` bytes. */
static void expect(struct lost_writes writes, size_t step, const char *const *stream,
                   const char *const *expected, uint64_t commands) {
    struct buffer in = {0};
    struct buffer out = {0};
    struct buffer wanted = {0};
    for (; *stream != NULL; stream++)
        append(&in, *stream);
    for (; *expected != NULL; expected++)
        append(&wanted, *expected);
    for (size_t at = 0; at < in.len; at += step) {
        size_t len = in.len - at < step ? in.len - at : step;
        cr_assert_eq(lost_writes_take(&writes, bytes_of(in.data + at, len), &out), STATUS_OK);
    }
    cr_assert(bytes_equal(buffer_view(&out), buffer_view(&wanted)), "%.*s", (int)out.len, out.data);
    cr_assert_eq(writes.commands, commands);
    lost_writes_deinit(&writes);
    buffer_deinit(&in);
    buffer_deinit(&out);
    buffer_deinit(&wanted);
}

Test(lost_writes, keep_changes_and_leave_out_what_is_for_replicas) {
    static const char *const stream[] = {"SET a 1",
                                         "ping",
                                         "REPLCONF GETACK *",
                                         "MULTI",
                                         "INCR a",
                                         "INCR b",
                                         "EXEC",
                                         "PUBLISH channel x",
                                         "SELECT 3",
                                         "PING",
                                         "DEL c",
                                         "SELECT 0",
                                         "DEL d",
                                         NULL};
    static const char *const kept[] = {"SET a 1",  "MULTI", "INCR a",   "INCR b", "EXEC",
                                       "SELECT 3", "DEL c", "SELECT 0", "DEL d",  NULL};
    for (size_t step = 1; step < 300; step = step * 2 + 1)
        expect((struct lost_writes){.database = 0}, step, stream, kept, 5);
}

Test(lost_writes, begin_in_the_database_that_was_selected) {
    static const char *const stream[] = {"DEL a", NULL};
    static const char *const kept[] = {"SELECT 7", "DEL a", NULL};
    expect((struct lost_writes){.database = 7}, 100, stream, kept, 1);
}

Test(lost_writes, what_is_skipped_still_selects_databases) {
    static const char *const stream[] = {"SET a 1", "SELECT 2", "DEL b", "DEL c", NULL};
    static const char *const kept[] = {"SELECT 2", "DEL c", NULL};
    struct buffer skipped = {0};
    append(&skipped, "SET a 1");
    append(&skipped, "SELECT 2");
    append(&skipped, "DEL b");
    expect((struct lost_writes){.database = 0, .skip_bytes = skipped.len}, 5, stream, kept, 1);
    buffer_deinit(&skipped);
}

Test(lost_writes, anything_else_is_refused) {
    struct lost_writes writes = {0};
    struct buffer out = {0};
    cr_assert_eq(lost_writes_take(&writes, BYTES_LITERAL("SET a 1\r\n"), &out), STATUS_BAD_FORMAT);
    lost_writes_deinit(&writes);
    buffer_deinit(&out);
}

#include <criterion/criterion.h>

#include "tools/cluster/restore/core/events.h"

static struct events events;

static void release(void) {
    events_deinit(&events);
}

TestSuite(events, .fini = release);

/* Adds the flushes of a stream, which is given as inline commands. */
static void read_flushes(uint64_t history, const char *lines) {
    const struct request_limits limits = {1024, true};
    struct write_reader reader = {0};
    struct buffer stream = {0};
    for (size_t len, need; *lines != '\0'; lines += len) {
        cr_assert_eq(request_parse(&reader.request, bytes_of_text(lines), &limits, &len, &need),
                     REQUEST_COMPLETE);
        request_append(&stream, reader.request.argv, reader.request.argc);
    }
    const struct segment segment = {history, .end = stream.len};
    write_reader_begin(&reader, (struct slice){&segment, 0, stream.len}, buffer_view(&stream),
                       UINT64_MAX);
    while (write_reader_next(&reader))
        if (reader.kind == WRITE_FLUSH) events_add_flush(&events, &reader);
    cr_assert_not(reader.is_damaged);
    write_reader_deinit(&reader);
    buffer_deinit(&stream);
}

static void delete_keys(uint64_t history, uint64_t from_ms, uint64_t to_ms, uint64_t per_ms) {
    for (uint64_t time_ms = from_ms; time_ms < to_ms; time_ms++)
        events_add_deletion(&events, (struct event_id){time_ms, {history, time_ms}}, per_ms);
}

static const struct deletions *find_bursts(size_t count) {
    events_finish(&events, 0);
    cr_assert_eq(events.bursts.len / sizeof(struct deletions), count);
    return (const void *)events.bursts.data;
}

Test(events, a_flush_of_several_shards_is_one_event) {
    read_flushes(1, "ping 10\nMULTI\nSET k v\nFLUSHALL\nFLUSHALL\nEXEC\nping 30\nFLUSHALL\n");
    read_flushes(2, "ping 15\nSELECT 3\nFLUSHDB\nping 20\nflushall\nping 90000\nFLUSHALL\n");
    events_finish(&events, 0);
    const struct flush *flushes = (const void *)events.flushes.data;
    const size_t shard_counts[] = {2, 1, 0, 1, 1};
    cr_assert_eq(events.flushes.len / sizeof(*flushes), ARRAY_COUNT(shard_counts));
    for (size_t i = 0; i < ARRAY_COUNT(shard_counts); i++)
        cr_assert_eq(flushes[i].shard_count, shard_counts[i]);
    cr_assert_eq(flushes[0].id.position.offset, strlen("*2\r\n$4\r\nping\r\n$2\r\n10\r\n"));
    cr_assert_eq(flushes[1].db, 3);
}

Test(events, both_rounds_of_a_forwarded_flush_are_one_event) {
    for (uint64_t history = 1; history <= 2; history++)
        read_flushes(history,
                     "REPLCONF GETACK * FLUSHER app FROM host:1\n"
                     "ping 10\nFLUSHALL\nFLUSHALL\nping 20\nFLUSHALL\nping 21\nFLUSHALL\n");
    events_finish(&events, 0);
    const struct flush *flushes = (const void *)events.flushes.data;
    for (size_t i = 0; i < 8; i++)
        cr_assert_eq(flushes[i].shard_count, i % 4 == 0 ? 2 : 0);
}

Test(events, a_burst_begins_with_its_first_deletion_on_any_shard) {
    delete_keys(1, 5100, 5101, 1);
    delete_keys(1, 5999, 8000, 1);
    delete_keys(2, 5997, 8000, 1);
    delete_keys(2, 20000, 20099, 1);
    const struct deletions *burst = find_bursts(1);
    cr_assert(burst->first.time_ms == 5997 && burst->first.position.history == 2);
    cr_assert(burst->key_count == 4004 && burst->last_ms == 7999);
}

Test(events, steady_deletions_do_not_hide_a_burst) {
    delete_keys(1, 0, 100000, 1);
    delete_keys(2, 70500, 70600, 100);
    const struct deletions *burst =
        &find_bursts(2)[1]; // The first is the start of the steady ones.
    cr_assert(burst->first.time_ms == 70000 && burst->last_ms == 70999);
}

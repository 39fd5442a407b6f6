#include <stdlib.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/archive/core/segmenter.h"

static void describe(void *out, const struct segment *segment, struct bytes stream,
                     const struct segment *next UNUSED) {
    unsigned writes = 0;
    for (size_t i = 0; i < stream.len; i++)
        writes += bytes_start_with(bytes_from(stream, i), "INCR");
    buffer_append_format(out, "(%u,%u] %.*s db%u w%u f%u d%u;", (unsigned)segment->begin_ms,
                         (unsigned)segment->end_ms, BYTES_PRINTED(segment->owned),
                         (unsigned)segment->db, writes, (unsigned)segment->flush_count,
                         (unsigned)segment->deletion_count);
}

/* A step is a command, "cut", or "hear MS" with the bytes that the source is ahead. */
static void run_step(struct segmenter *segmenter, char *step) {
    struct bytes argv[8];
    struct buffer wire = {0};
    uint32_t argc = 0;
    if (strcmp(step, "cut") == 0) return segmenter_cut(segmenter);
    if (strncmp(step, "hear ", 5) == 0) {
        uint64_t time_ms = strtoul(step + 5, &step, 10);
        return segmenter_hear(segmenter, segmenter->parsed_end + strtoul(step, NULL, 10), time_ms);
    }
    while (step != NULL)
        argv[argc++] = bytes_of_text(strsep(&step, " "));
    request_append(&wire, argv, argc);
    for (size_t i = 0; i < wire.len; i++)
        cr_assert(segmenter_feed(segmenter, bytes_of(wire.data + i, 1)));
    buffer_deinit(&wire);
}

static void expect(struct segment start, const char *steps, const char *segments) {
    struct buffer found = {0};
    struct segmenter segmenter = {.emit = describe, .arg = &found};
    char *copy = bytes_copy_text(bytes_of_text(steps));
    segmenter_begin(&segmenter, &start);
    for (char *rest = copy; rest != NULL;)
        run_step(&segmenter, strsep(&rest, ";"));
    segmenter_cut(&segmenter);
    buffer_append_u8(&found, 0);
    cr_expect_str_eq((char *)found.data, segments, "%s gives %s", steps, found.data);
    segmenter_deinit(&segmenter);
    buffer_deinit(&found);
    mem_free(copy);
}

static struct segment at(uint64_t time_ms) {
    return (struct segment){
        .begin_ms = time_ms, .end_ms = time_ms, .mark_ms = time_ms, .owned = BYTES_LITERAL("0-9")};
}

Test(segmenter, segments_begin_where_the_slots_are_marked) {
    expect(at(0),
           "INCR a;ping 0;ping 50;REPLCONF GETACK * SLOTS 0-5  ;INCR a;ping 60;REPLCONF GETACK * "
           "SLOTS 0-4  ;hear 70",
           "(49,59] 0-5 db0 w1 f0 d0;(59,69] 0-4 db0 w0 f0 d0;");
}

Test(segmenter, no_segment_ends_in_a_transaction) {
    expect(at(10), "ping 20;MULTI;SELECT 2;INCR a;DEL a b;cut;dEL c;FLUSHDB;EXEC;cut;INCR a",
           "(10,19] 0-9 db0 w0 f0 d0;(19,19] 0-9 db0 w1 f1 d2;(19,19] 0-9 db2 w1 f0 d0;");
    expect(at(10), "REPLCONF GETACK * FLUSHER u FROM a;cut;SELECT 1;cut;FLUSHDB",
           "(10,10] 0-9 db0 w0 f1 d0;");
}

Test(segmenter, a_heartbeat_counts_once_its_bytes_have_arrived) {
    expect(at(10), "hear 30 5;cut;INCR a", "(10,29] 0-9 db0 w1 f0 d0;");
}

Test(segmenter, writes_without_a_time_are_kept_and_their_moments_are_a_gap) {
    expect(at(10), "INCR a;ping 0;hear 40;ping 50;hear 60",
           "(10,10] 0-9 db0 w1 f0 d0;(49,59] 0-9 db0 w0 f0 d0;");
}

Test(segmenter, a_jump_ahead_gets_a_segment_of_its_own) {
    expect(at(10), "ping 20;INCR a;ping 90000;ping 90010;INCR a",
           "(10,19] 0-9 db0 w1 f0 d0;(19,89999] 0-9 db0 w0 f0 d0;(89999,90009] 0-9 db0 w1 f0 d0;");
}

Test(segmenter, time_goes_back_only_for_a_clock_step_or_a_promotion) {
    struct segment promoted = at(5000);
    promoted.parent = 1;
    expect(at(5000), "ping 4990;hear 5010", "(5000,5009] 0-9 db0 w0 f0 d0;");
    expect(promoted, "ping 4990;hear 5010", "(4989,5009] 0-9 db0 w0 f0 d0;");
    expect(at(5000), "ping 100;hear 200", "(99,199] 0-9 db0 w0 f0 d0;");
    expect(at(5000), "hear 5100;hear 100;hear 200",
           "(5000,5099] 0-9 db0 w0 f0 d0;(99,199] 0-9 db0 w0 f0 d0;");
    expect(at(5000), "hear 5100 20;ping 100", "(99,99] 0-9 db0 w0 f0 d0;");
}

#include <inttypes.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cluster/archive/core/timeline.h"

#define ALL "0-16383"

enum { A = 7, B = 5, C = 3 }; /* Histories. A child sorts before its parent. */

static struct segment segments[16];
static struct archived_snapshot snapshots[4];
static size_t segment_count;
static size_t snapshot_count;
static struct chains chains;

static void release(void) {
    chains_deinit(&chains);
}

TestSuite(timeline, .fini = release);

/* Each stream grows by one byte in a millisecond. */
static struct segment *record(uint64_t history, uint64_t begin, uint64_t end, const char *owned) {
    segments[segment_count] =
        (struct segment){history,           .begin = begin, .end = end,
                         .begin_ms = begin, .end_ms = end,  .owned = bytes_of_text(owned)};
    return &segments[segment_count++];
}

static struct segment *promote(uint64_t history, uint64_t parent, uint64_t fork, uint64_t end) {
    struct segment *segment = record(history, fork, end, ALL);
    segment->parent = parent;
    segment->fork = fork;
    return segment;
}

static void snapshot(uint64_t history, uint64_t offset) {
    snapshots[snapshot_count++] = (struct archived_snapshot){history, offset, .time_ms = offset};
}

static bool plan(uint64_t time_ms, const struct stream_position *cuts, size_t cut_count) {
    struct timeline *timeline = timeline_create(segments, segment_count, snapshots, snapshot_count);
    chains_deinit(&chains);
    bool is_restorable = timeline_find_chains(timeline, time_ms, cuts, cut_count, &chains);
    timeline_destroy(timeline);
    return is_restorable;
}

/* Also checks that exactly the moments of the ranges have chains. */
static void expect_ranges(const char *wanted) {
    struct timeline *timeline = timeline_create(segments, segment_count, snapshots, snapshot_count);
    struct time_range *ranges;
    struct buffer text = {0};
    size_t count = timeline_find_ranges(timeline, &ranges);
    for (size_t i = 0; i < count; i++)
        buffer_append_format(&text, "[%" PRIu64 " %" PRIu64 "]", ranges[i].from_ms,
                             ranges[i].to_ms);
    cr_assert(bytes_equal_text(buffer_view(&text), wanted), "%.*s",
              BYTES_PRINTED(buffer_view(&text)));
    for (uint64_t time_ms = 0, i = 0; time_ms < 70; time_ms++) {
        i += i < count && ranges[i].to_ms < time_ms;
        cr_assert_eq(plan(time_ms, NULL, 0), i < count && ranges[i].from_ms <= time_ms);
    }
    buffer_deinit(&text);
    mem_free(ranges);
    timeline_destroy(timeline);
}

static const struct slice *last_slice(const struct chain *chain) {
    return &chain->slices[chain->slice_count - 1];
}

static const struct chain *owner_of(unsigned slot) {
    const struct chain *owner = NULL;
    for (size_t i = 0; i < chains.count; i++) {
        if (!slot_set_has(&chains.items[i].owned, slot)) continue;
        cr_assert_null(owner);
        owner = &chains.items[i];
    }
    cr_assert_not_null(owner);
    return owner;
}

static const struct chain *owner_at(uint64_t time_ms, unsigned slot) {
    cr_assert(plan(time_ms, NULL, 0));
    return owner_of(slot);
}

Test(timeline, missing_bytes_are_a_gap_until_the_next_snapshot) {
    expect_ranges("");
    record(A, 0, 10, ALL);
    record(A, 10, 20, ALL);
    record(A, 30, 50, ALL);
    snapshot(A, 5);
    snapshot(A, 15);
    snapshot(A, 40);
    expect_ranges("[5 20][40 50]");
    cr_assert_eq(owner_at(14, 0)->slices[0].begin, 5);
    cr_assert_eq(owner_at(15, 0)->slices[0].begin, 15);
}

Test(timeline, undated_bytes_are_a_gap_that_later_moments_cross) {
    record(A, 0, 10, ALL);
    record(A, 10, 30, ALL)->begin_ms = 20;
    snapshot(A, 5);
    expect_ranges("[5 10][21 30]");
}

Test(timeline, a_failover_drops_the_tail_and_its_snapshot) {
    record(A, 0, 30, ALL);
    promote(B, A, 20, 40)->begin_ms = 28;
    promote(C, B, 40, 60);
    snapshot(A, 5);
    snapshot(A, 25);
    expect_ranges("[5 60]");
    cr_assert_eq(owner_at(28, 0)->snapshot->offset, 25);
    cr_assert_eq(last_slice(owner_at(29, 0))->segment->history, B);
    const struct chain *chain = owner_at(50, 0);
    cr_assert(chain->slice_count == 3 && chain->slices[0].begin == 5 && chain->slices[0].end == 20);
}

Test(timeline, a_fork_before_the_only_snapshot_leads_nowhere) {
    record(A, 0, 30, ALL);
    promote(B, A, 20, 40);
    snapshot(A, 25);
    expect_ranges("[25 30]");
}

Test(timeline, a_slot_has_one_owner_while_a_shard_comes_and_goes) {
    record(A, 0, 20, ALL);
    record(A, 20, 38, "1-16383");
    record(A, 38, 60, ALL);
    record(B, 10, 23, "");
    record(B, 23, 40, "0-0");
    record(B, 40, 45, "");
    snapshot(A, 5);
    expect_ranges("[5 23][39 60]");
    snapshot(B, 15);
    expect_ranges("[5 60]");
    cr_assert_eq(owner_at(22, 0)->given_away_at[0], 20);
    cr_assert_eq(owner_at(24, 0)->snapshot->history, B);
    cr_assert_eq(owner_at(39, 0)->snapshot->history, A);
}

Test(timeline, a_drained_shard_keeps_its_last_slot_until_the_next_owner_has_it) {
    record(A, 0, 25, "1-16383");
    record(A, 25, 40, ALL);
    record(B, 0, 20, "0-0");
    record(B, 20, 21, "");
    snapshot(A, 5);
    snapshot(B, 5);
    expect_ranges("[5 40]");
    cr_assert_eq(owner_at(24, 0)->snapshot->history, B);
}

Test(timeline, a_shard_that_imports_keys_needs_its_snapshot) {
    record(A, 0, 20, ALL);
    record(A, 20, 40, ALL)->open = BYTES_LITERAL("0-0");
    record(B, 10, 40, "")->open = BYTES_LITERAL("0-0");
    snapshot(A, 5);
    snapshot(B, 30);
    expect_ranges("[5 20][30 40]");
    cr_assert(slot_set_has(&owner_at(35, 0)->migrating, 0));
    cr_assert(chains.count == 2 && slot_set_has(&chains.items[0].importing, 0));
}

Test(timeline, an_open_slot_is_a_gap_only_if_its_importer_turns_up_later) {
    record(A, 0, 20, ALL);
    record(A, 20, 40, ALL)->open = BYTES_LITERAL("0-0");
    snapshot(A, 5);
    expect_ranges("[5 40]");
    record(B, 30, 40, "")->open = BYTES_LITERAL("0-0");
    snapshot(B, 35);
    expect_ranges("[5 20][35 40]");
}

Test(timeline, a_slot_is_without_an_owner_only_for_the_skew_of_the_clocks) {
    record(A, 0, 1000, "0-9");
    record(A, 1000, 9000, "1-9");
    record(B, 0, 4000, "10-16383");
    struct segment *last = record(B, 4000, 9000, "0-0 10-16383");
    snapshot(A, 5);
    snapshot(B, 5);
    expect_ranges("[5 1000][4001 9000]");
    cr_assert(!plan(1001, NULL, 0) && !plan(4000, NULL, 0));
    last->end_ms += 3000;
    expect_ranges("[5 9000]");
}

Test(timeline, keys_that_leave_for_an_unrecorded_shard_make_a_gap) {
    record(A, 0, 1000, ALL);
    record(A, 1000, 2000, ALL)->open = BYTES_LITERAL("0-0");
    record(A, 2000, 3000, "1-16383");
    record(A, 3000, 4000, "1-16383")->open = BYTES_LITERAL("0-0");
    record(A, 4000, 9000, ALL);
    snapshot(A, 5);
    expect_ranges("[5 1000][4001 9000]");
}

enum { NOW = 1000000, HOUR = 3600000 };

/* Ten bytes with these times, in a log file of that name. */
static struct segment *date(uint64_t history, uint64_t begin, uint64_t begin_ms, uint64_t end_ms,
                            const char *file) {
    struct segment *segment = record(history, begin, begin + 10, ALL);
    segment->begin_ms = begin_ms;
    segment->end_ms = end_ms;
    segment->file = bytes_of_text(file);
    return segment;
}

static struct latest_moment plan_latest(void) {
    struct timeline *timeline = timeline_create(segments, segment_count, snapshots, snapshot_count);
    struct latest_moment latest;
    chains_deinit(&chains);
    cr_assert(timeline_find_latest(timeline, &latest, &chains));
    timeline_destroy(timeline);
    return latest;
}

Test(timeline, times_of_a_clock_that_was_ahead_give_way_to_the_corrected_ones) {
    date(A, 0, NOW, NOW + 5000, "1");
    date(A, 10, NOW + 5000, NOW + 30000, "2");
    date(A, 20, NOW + 30000, NOW + 35000, "3");
    date(A, 30, NOW + 15000, NOW + 24000, "4");
    date(A, 40, NOW + 24000, NOW + 33000, "5");
    snapshot(A, 0);
    snapshot(A, 25);
    snapshots[1].time_ms = NOW + 32000;
    cr_assert_eq(last_slice(owner_at(NOW + 1000, 0))->end, 10);
    cr_assert_eq(last_slice(owner_at(NOW + 16000, 0))->end, 40);
    cr_assert_eq(owner_of(0)->snapshot->offset, 25);
    cr_assert_eq(last_slice(owner_at(NOW + 31000, 0))->end, 50);
    cr_assert_eq(plan_latest().time_ms, NOW + 33000);
    cr_assert_eq(last_slice(owner_of(0))->end, 50);
}

Test(timeline, times_of_a_clock_that_was_behind_give_way_to_the_earlier_ones) {
    date(A, 0, NOW + HOUR, NOW + HOUR + 5000, "1");
    date(A, 10, NOW, NOW + 5000, "2");
    snapshot(A, 0);
    cr_assert_eq(plan_latest().time_ms, NOW + 5000);
    cr_assert_eq(last_slice(owner_of(0))->end, 20);
    date(A, 20, NOW + 5000, NOW + HOUR + 15000, "3");
    cr_assert_eq(last_slice(owner_at(NOW + HOUR + 1000, 0))->end, 10);
    cr_assert(plan(NOW + HOUR + 1000, &(struct stream_position){A, 25}, 1));
    cr_assert_eq(last_slice(owner_of(0))->end, 25);
}

Test(timeline, a_corrected_jump_hides_no_gap) {
    date(A, 0, NOW, NOW + HOUR, "1");
    date(A, 10, NOW + 20000, NOW + 25000, "2");
    date(A, 30, NOW + 40000, NOW + 45000, "3");
    snapshot(A, 0);
    snapshot(A, 30);
    expect_ranges("[1000001 1008999][1020001 1025000][1040001 1045000][4591001 4600250]");
    cr_assert(!plan(NOW + 30000, NULL, 0));
}

Test(timeline, the_latest_moment_has_the_last_primary_whatever_its_clock_says) {
    date(A, 0, NOW + HOUR, NOW + HOUR + 5000, "1");
    struct segment *promoted = date(B, 10, NOW + HOUR - 500, NOW + HOUR + 900, "2");
    promoted->parent = A;
    promoted->fork = 10;
    snapshot(A, 0);
    plan_latest();
    cr_assert_eq(last_slice(owner_of(0))->segment->history, B);
    date(C, 0, NOW, NOW + 5000, "2");
    snapshot(C, 0);
    plan_latest();
    cr_assert_eq(last_slice(owner_of(0))->segment->history, C);
}

Test(timeline, shards_without_a_common_time_end_with_their_last_common_file) {
    date(A, 0, NOW, NOW + 5000, "1")->owned = BYTES_LITERAL("0-9");
    date(B, 0, NOW + HOUR, NOW + HOUR + 5000, "1")->owned = BYTES_LITERAL("10-16383");
    date(A, 10, NOW + 5000, NOW + 9000, "2")->owned = BYTES_LITERAL("0-9");
    snapshot(A, 0);
    snapshot(B, 0);
    cr_assert_eq(plan_latest().segment_count, 2);
    cr_assert(last_slice(owner_of(0))->end == 10 && last_slice(owner_of(10))->end == 10);
}

Test(timeline, a_shard_is_replayed_up_to_its_cut) {
    record(A, 0, 20, "0-9")->unassigned = BYTES_LITERAL("20-16383");
    record(A, 20, 40, "0-9")->unassigned = BYTES_LITERAL("20-16383");
    record(B, 0, 30, "10-19")->unassigned = BYTES_LITERAL("20-16383");
    snapshot(A, 5);
    snapshot(B, 6);
    expect_ranges("[6 30]");
    cr_assert(plan(15, &(struct stream_position){A, 33}, 1));
    cr_assert(last_slice(owner_of(0))->end == 33 && owner_of(0)->until_ms == UINT64_MAX);
    cr_assert_eq(owner_of(10)->until_ms, 15);
}

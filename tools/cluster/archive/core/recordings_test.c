#include <criterion/criterion.h>

#include "server/base/lineage.h"
#include "tools/cluster/archive/core/recordings.h"

enum { A = 1, B, C };

/* It has the offsets from its snapshot at 100 up to 500. */
static struct recording *record(struct recordings *recordings, uint64_t history, const char *slots,
                                uint64_t end_ms) {
    const struct segment next = {.history = history,
                                 .begin = 500,
                                 .end = 500,
                                 .end_ms = end_ms,
                                 .owned = bytes_of_text(slots)};
    return recordings_put(recordings, &(struct checkpoint){next, 100, 10, true});
}

Test(recordings, a_reader_goes_on_only_where_the_bytes_join) {
    static const struct {
        const char *name;
        uint64_t history, backlog_begin;
        struct history_fork forks[2];
        uint64_t begin; /* 900: from a new snapshot. */
    } cases[] = {
        {"the same history", A, 500, {{0}}, 500},
        {"a short backlog", A, 501, {{0}}, 900},
        {"a fork ahead", B, 0, {{B, A, 600}}, 500},
        {"a lost tail", B, 0, {{B, A, 400}}, 400},
        {"a fork before the snapshot", B, 0, {{B, A, 99}}, 900},
        {"two forks", C, 0, {{B, A, 600}, {C, B, 700}}, 500},
        {"a lost tail two forks ago", C, 0, {{B, A, 400}, {C, B, 700}}, 900},
        {"offsets that began anew", C, 0, {{B, A, 600}, {C, B, 0}}, 900},
        {"writes without a backlog", B, 0, {{B, A, LINEAGE_WHOLE_PARENT}}, 900},
    };
    struct recordings recordings = {0};
    struct checkpoint start;
    record(&recordings, A, "0-16383", 20);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const struct stream_offer offer = {
            cases[i].history, cases[i].backlog_begin, 900, true, cases[i].forks, 2};
        bool goes_on = recordings_resume(&recordings, &offer, &start) != NULL;
        cr_expect_eq(start.next.begin, cases[i].begin, "%s", cases[i].name);
        cr_expect_eq(start.has_base, cases[i].begin != 900, "%s", cases[i].name);
        cr_expect_eq(start.next.parent, goes_on && offer.history != A ? A : 0, "%s", cases[i].name);
    }
    recordings_deinit(&recordings);
}

Test(recordings, a_primary_that_has_sent_nothing_is_passed_over) {
    const struct history_fork forks[] = {{B, A, 600}, {C, B, 700}};
    struct recordings recordings = {0};
    struct checkpoint start;
    record(&recordings, A, "0-16383", 20);
    recordings_resume(&recordings, &(struct stream_offer){B, 0, 650, true, forks, 1}, &start);
    recordings_put(&recordings, &start);
    recordings_resume(&recordings, &(struct stream_offer){C, 0, 900, true, forks, 2}, &start);
    cr_expect(start.next.parent == A && start.next.fork == 500);
    recordings_deinit(&recordings);
}

Test(recordings, a_generation_has_its_base_when_segments_reach_a_snapshot_of_each_shard) {
    struct recordings recordings = {0};
    struct archive_summary summary = {.restorable_ms = 1};
    struct archived_snapshot snapshot = {.history = A, .offset = 501, .time_ms = 30};
    record(&recordings, A, "0-99", 50)->is_read = true;
    record(&recordings, B, "100-16383", 40);
    recordings_begin_generation(&recordings);
    cr_expect_eq(recordings_offer_snapshot(&recordings, &snapshot), SNAPSHOT_AHEAD);
    snapshot.offset = 500;
    cr_expect_eq(recordings_offer_snapshot(&recordings, &snapshot), SNAPSHOT_TAKEN);
    snapshot = (struct archived_snapshot){.history = B, .offset = 501, .time_ms = 35};
    cr_expect_eq(recordings_offer_snapshot(&recordings, &snapshot), SNAPSHOT_USELESS);
    recordings_summarise(&recordings, &summary);
    cr_expect(summary.restorable_ms == 40 && summary.base_ms == 0);
    snapshot.offset = 400;
    cr_expect_eq(recordings_offer_snapshot(&recordings, &snapshot), SNAPSHOT_TAKEN);
    recordings_summarise(&recordings, &summary);
    cr_expect_eq(summary.base_ms, 35);
    recordings_deinit(&recordings);
}

Test(recordings, a_history_that_has_ended_with_its_clock_ahead_hides_no_later_one) {
    struct recordings recordings = {0};
    struct archive_summary summary = {0};
    record(&recordings, A, "0-16383", 9000000)->steady_ms = 1000;
    const struct recording *later = record(&recordings, B, "0-16383", 70000);
    cr_expect_eq(recordings_latest(&recordings), later);
    recordings_summarise(&recordings, &summary);
    cr_expect(summary.restorable_ms == 70000 && recordings_find(&recordings, A) == NULL);
    recordings_deinit(&recordings);
}

Test(recordings, a_history_is_forgotten_only_when_others_have_its_slots) {
    struct recordings recordings = {0};
    struct archive_summary summary = {0};
    record(&recordings, A, "0-99", 50);
    record(&recordings, B, "100-16383", 900000);
    recordings_summarise(&recordings, &summary);
    cr_expect(summary.restorable_ms == 50 && recordings_find(&recordings, A) != NULL);
    record(&recordings, C, "0-99", 800000);
    recordings_summarise(&recordings, &summary);
    cr_expect(summary.restorable_ms == 800000 && recordings_find(&recordings, A) == NULL);
    recordings_deinit(&recordings);
}

#include <criterion/criterion.h>

#include "server/migration/stream/slot_pace.h"

enum { LIMIT = 256 << 20, MB = 1 << 20 };

struct move {
    struct slot_pace pace;
    struct slot_pace_view view;
    enum slot_pace_verdict verdict;
};

/* One millisecond: writers add their bytes unless they wait, and the target takes its bytes. */
static void tick(struct move *move, size_t written, size_t taken) {
    struct slot_pace_view *view = &move->view;
    if (move->verdict == SLOT_PACE_GO) {
        view->writer_bytes += written;
        view->queued_bytes += written;
    }
    if (taken > view->queued_bytes) taken = view->queued_bytes;
    view->sent_bytes += taken;
    view->queued_bytes -= taken;
    view->now_ms++;
    view->limit_bytes = LIMIT;
    view->is_idle = view->is_caught_up = view->queued_bytes == 0;
    move->verdict = slot_pace_judge(&move->pace, view);
}

Test(slot_pace, writers_do_not_wait_for_a_target_that_keeps_up) {
    struct move move = {0};
    for (int ms = 0; ms < 5000; ms++) {
        tick(&move, MB, MB);
        cr_assert_eq(move.verdict, SLOT_PACE_GO);
    }
}

Test(slot_pace, a_slow_target_catches_up) {
    struct move move = {0};
    int ms = 0;
    do {
        tick(&move, MB / 8, MB / 64);
        cr_assert_neq(move.verdict, SLOT_PACE_GIVE_UP);
        cr_assert_lt(move.view.queued_bytes, (uint64_t)2 * SLOT_PACE_BURST_BYTES);
    } while (!move.view.is_caught_up && ++ms < 10000);
    cr_assert(move.view.is_caught_up);
}

Test(slot_pace, a_stalled_target_stops_writers_only_at_the_limit_and_then_fails) {
    struct move move = {0};
    int waited_ms = 0;
    for (int ms = 0; ms < 10000 && move.verdict != SLOT_PACE_GIVE_UP; ms++) {
        tick(&move, MB, 0);
        waited_ms += move.verdict == SLOT_PACE_SLOW && move.view.queued_bytes <= LIMIT;
    }
    cr_assert_eq(move.verdict, SLOT_PACE_GIVE_UP);
    cr_assert_leq(waited_ms, SLOT_PACE_STALL_MS);
    cr_assert_eq(move.view.queued_bytes, LIMIT + MB);
}

#include "server/migration/stream/slot_pace.h"

enum { RESUME_BYTES = 1 << 18 }; /* Each change of mind stops all workers for a moment. */

static void count_debt(struct slot_pace *pace, const struct slot_pace_view *view) {
    uint64_t earned = (view->sent_bytes - pace->last.sent_bytes) / 2;
    uint64_t debt = pace->debt_bytes + (view->writer_bytes - pace->last.writer_bytes);
    debt = view->is_caught_up || debt < earned ? 0 : debt - earned;
    // What was queued during a stall is not paid back by one long wait.
    pace->debt_bytes = debt < SLOT_PACE_BURST_BYTES ? debt : SLOT_PACE_BURST_BYTES;
}

enum slot_pace_verdict slot_pace_judge(struct slot_pace *pace, const struct slot_pace_view *view) {
    if (pace->progress_ms == 0 || view->is_idle || pace->last.is_idle ||
        view->sent_bytes != pace->last.sent_bytes || view->answers != pace->last.answers)
        pace->progress_ms = view->now_ms;
    count_debt(pace, view);
    pace->last = *view;
    uint64_t silent_ms = view->now_ms - pace->progress_ms;
    size_t margin = pace->is_slowing ? RESUME_BYTES : 0;
    bool is_full = view->queued_bytes + margin > view->limit_bytes;
    if (is_full && silent_ms >= SLOT_PACE_GIVE_UP_MS) return SLOT_PACE_GIVE_UP;
    bool is_ahead = pace->debt_bytes + margin >= SLOT_PACE_BURST_BYTES;
    pace->is_slowing = is_full || (is_ahead && silent_ms < SLOT_PACE_STALL_MS);
    return pace->is_slowing ? SLOT_PACE_SLOW : SLOT_PACE_GO;
}

/* A worker's clocks, and what follows from the time that a command has taken. */
#pragma once

#include "server/base/clock.h"
#include "server/dispatch/calling_internal.h"
#include "server/dispatch/key_usage.h"
#include "server/dispatch/latency_internal.h"

/* The clocks are read again when commands took their time: asking for each command, or for each of
 * many clients, would cost more than many of them. Deadlines are exact to a quarter of a
 * millisecond. */
static inline void dispatch_read_clocks(struct dispatch_worker *worker) {
    worker->batch_ticks = clock_ticks();
    worker->batch_ms = clock_monotonic_ms();
    worker->batch_wall_ms = (int64_t)clock_wall_ms();
}

/* Counts the durations of `count` commands that have taken `ticks` together. Returns the last one's.
 * They get equal shares, unless it took so long that something must have stalled one of them. */
static inline uint64_t note_durations(struct dispatch_worker *worker, uint32_t id, uint64_t ticks,
                                      uint32_t count) {
    worker->command_stats[id].usec += ticks;
    bool is_stalled = ticks > worker->stale_ticks;
    if (count > 1 && !is_stalled) ticks /= count;
    if (UNLIKELY(!worker->dispatcher->tracks_latency)) return ticks;
    if (UNLIKELY(is_stalled)) latency_note(worker, id, 0, count - 1);
    latency_note(worker, id, ticks, UNLIKELY(is_stalled) ? 1 : count);
    return ticks;
}

/* Ends a command, or a stretch of `count` of which it is the last. Its slot is no longer locked, unless
 * a series has it. `is_run`: it was not just queued. Returns true if the clocks were read again. */
static ALWAYS_INLINE bool dispatch_note_time(struct dispatch_worker *worker,
                                             const struct session *session,
                                             const struct prepared_command *command, uint32_t count,
                                             bool is_run) {
    const struct command_entry *entry = command->entry;
    uint64_t now = clock_ticks();
    uint64_t ticks = note_durations(worker, entry->id, now - worker->began_ticks, count);
    if (UNLIKELY((worker->until_noted -= count) == 0))
        key_usage_note(worker, session, entry, command->has_key ? &command->key : NULL,
                       command->argv, command->argc, ticks);
    if (is_run)
        dispatch_note_cost(worker, session, entry->row, command->argv, command->argc, ticks);
    worker->began_ticks = now;
    if (LIKELY(now - worker->batch_ticks <= worker->stale_ticks)) return false;
    dispatch_read_clocks(worker);
    return true;
}

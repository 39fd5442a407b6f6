/* Memory for the primary's stream, under a memory limit (docs/internals/memory.md). Worker 0.
 *
 * A replica evicts nothing, so the stream waits in the spool while other memory is recovered. A unit that
 * can't fit beside its copies is never applied: a full synchronisation brings its result without them.
 */
#include "server/aof/aof.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/replication/primary/primary_internal.h"
#include "server/replication/replica/replica_internal.h"

/* The rest of the input, its values, and its copies for the backlog and the append-only file. */
static uint64_t needed_bytes(const struct replication *replication, size_t arrived_bytes) {
    const struct primary_link *primary = &replication->primary;
    uint64_t len = max_u64(arrived_bytes, primary->need_bytes);
    uint64_t queued = primary->apply_at - primary->unit_at;
    struct journal_backlog backlog;
    journal_backlog_read(replication->journal, &backlog);
    return (len - arrived_bytes) + sub_or_zero(len, queued) +
           (replication->downstream->served_count > 0 ? len : min_u64(len, backlog.size)) +
           (journal_is_logged(replication->journal) ? 2 * len : 0);
}

static void recover_memory(struct replication *replication) {
    const struct dispatch_hooks *hooks = dispatcher_hooks(replication->modules->dispatcher);
    aof_flush(replication->modules->aof);
    // The next tick sets the size again.
    journal_set_backlog_size(replication->journal,
                             min_u64(replication_backlog_size(replication), COMMAND_ROOM_STEP));
    hooks->relieve(hooks->make_room_state, replication->worker);
}

bool stream_room_admit(struct replication *replication, size_t len) {
    struct primary_link *primary = &replication->primary;
    uint64_t since_ms = primary->lacks_memory_since_ms;
    primary->lacks_memory_since_ms = 0;
    if (LIKELY(!pressure_is_limited()) || (!pressure_is_on() && len < COMMAND_ROOM_STEP / 4))
        return true;
    uint64_t now_ms = clock_monotonic_ms();
    if (since_ms == 0) since_ms = now_ms;
    struct pressure_claim claim = {.kind = PRESSURE_STREAM,
                                   .bytes = needed_bytes(replication, len),
                                   .waited_ms = now_ms - since_ms};
    enum pressure_verdict verdict = pressure_ask(claim);
    if (verdict == PRESSURE_GO) {
        ledger_reserve(claim.bytes);
        return true;
    }
    if (verdict == PRESSURE_WAIT) {
        primary->waits_for_pass = true;
        primary->lacks_memory_since_ms = since_ms;
        recover_memory(replication);
        return false;
    }
    pressure_note_refusal("the primary's stream");
    log_warning("Closing the link to the primary: its next writes need %llu bytes, which the "
                "memory limit does not leave. A full synchronisation follows.",
                (unsigned long long)claim.bytes);
    primary_link_drop(replication, true);
    stream_errors_wait(replication);
    return false;
}

bool stream_room_admit_more(struct replication *replication, int64_t *inout_asked_at) {
    const struct primary_link *primary = &replication->primary;
    if (LIKELY(!pressure_is_limited()) || primary->apply_at != primary->unit_at ||
        primary->apply_at == primary->batch.len ||
        mem_thread_bytes() < *inout_asked_at + COMMAND_ROOM_LONG_BYTES)
        return true;
    *inout_asked_at = mem_thread_bytes();
    return stream_room_admit(
        replication, max_u64(primary->batch.len - primary->apply_at, COMMAND_ROOM_LONG_BYTES));
}

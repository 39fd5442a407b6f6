/* Keeps the memory of a pass within its limit.
 *
 * Encoded bytes spill to the stash's file. A deleted value is freed only once it is encoded, so when
 * those pile up the pass hurries: it stops waiting for its sink, and its output spills, too.
 */
#include <string.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/sizing.h"
#include "server/snapshot/snapshot_internal.h"

enum {
    LIMIT_MIN_BYTES = 1 << 20, /* What a pass needs without any writer. */
    GRACE_MS = 3000,           /* A burst of writes may outrun the disk for this long. */
};

/* 0: the process has no memory limit. */
static size_t share_bytes(const struct snapshot_pass *pass) {
    uint32_t count = atomic_load_explicit(&pass->snapshotter->pass_count, memory_order_relaxed);
    return pressure_share(LEDGER_SNAPSHOT) / (count > 0 ? count : 1);
}

uint64_t snapshot_buffer_limit(const struct snapshotter *snapshotter) {
    enum { SERVER_SHARE = 32 };
    return sizing_grow(snapshotter->options.options->buffer_limit,
                       atomic_load(&snapshotter->size_for_buffer), SERVER_SHARE);
}

size_t pass_limit_bytes(const struct snapshot_pass *pass) {
    size_t limit = snapshot_buffer_limit(pass->snapshotter);
    size_t share = share_bytes(pass);
    if (limit == 0 || (share != 0 && share < limit)) limit = share;
    return limit != 0 && limit < LIMIT_MIN_BYTES ? LIMIT_MIN_BYTES : limit;
}

/* Deleted values take their part of the share first. Otherwise their encoded copies would fill the
 * process before they spill. */
static size_t stash_limit_bytes(const struct snapshot_pass *pass, size_t limit,
                                size_t orphan_bytes) {
    size_t share = share_bytes(pass);
    if (share == 0 || stash_state(pass->store.stash).error != 0) return limit;
    size_t least = LIMIT_MIN_BYTES + pressure_share(SHARE_STASH_MIN);
    // A write that saves old parts has still to allocate what it was granted.
    size_t granted = ledger_own_reservation();
    bool has_room = share > orphan_bytes + least && pressure_level() != PRESSURE_CRITICAL &&
                    (granted == 0 || pressure_fits(PRESSURE_WORK, granted));
    size_t left = has_room ? share - orphan_bytes : least;
    return left < limit ? left : limit;
}

static void set_hurried(struct snapshot_pass *pass, bool is_hurried) {
    if (atomic_load(&pass->is_hurried) == is_hurried) return;
    pthread_mutex_lock(&pass->lock);
    atomic_store(&pass->is_hurried, is_hurried);
    pthread_cond_signal(&pass->has_room);
    pthread_mutex_unlock(&pass->lock);
}

/* Why a pass that is above its limit can't go on; NULL: it can. Without a usable disk it takes the memory
 * that there is, unless the operator has set the limit. */
static const char *reason_to_fail(struct snapshot_pass *pass, const struct stash_state *stash) {
    uint64_t now_ms = clock_monotonic_ms();
    if (atomic_exchange(&pass->headroom_at_ms, now_ms) == now_ms) return NULL;
    uint64_t option = snapshot_buffer_limit(pass->snapshotter);
    bool is_over_option = atomic_load(&pass->snapshotter->size_for_buffer) == 0 && option != 0 &&
                          stash->memory_bytes > option;
    if (stash->over_since_ms != 0 && now_ms >= stash->over_since_ms + GRACE_MS &&
        (is_over_option ||
         !(stash->error == 0 ? image_store_may_grow() : pressure_fits(PRESSURE_RETAIN, 1))))
        return stash->error != 0 ? strerror(stash->error) : "the disk is too slow";
    return pressure_fits(PRESSURE_WORK, 1) && pressure_fits(PRESSURE_FINISH, 1)
               ? NULL
               : "the process has reached its memory limit first";
}

void pass_check_flushed(struct snapshot_pass *pass) {
    size_t bytes = atomic_load(&pass->flushed_bytes);
    if (bytes < pressure_share(SHARE_POOL_MIN) || snapshot_is_aborted(pass) ||
        pressure_fits(PRESSURE_RETAIN, 1))
        return;
    atomic_store(&pass->has_yielded, true);
    snapshot_abort(pass);
    log_warning("A snapshot is cancelled: the memory limit is too low for %zu MB of flushed keys "
                "beside new data",
                bytes >> 20);
}

void pass_enforce_limit(struct snapshot_pass *pass) {
    pressure_review(
        false); // The timer's worker may be busy with the very command that takes the memory.
    size_t limit = pass_limit_bytes(pass);
    size_t orphan_bytes = atomic_load(&pass->store.orphan_bytes);
    stash_set_limit(pass->store.stash, stash_limit_bytes(pass, limit, orphan_bytes));
    struct stash_state stash = stash_state(pass->store.stash);
    size_t held = stash.memory_bytes + orphan_bytes;
    snapshot_note_longest(&pass->snapshotter->held_bytes_max, held);
    set_hurried(pass, limit != 0 && orphan_bytes > limit / 4);
    if (limit == 0 || held <= limit || snapshot_is_aborted(pass)) return;
    const char *reason = reason_to_fail(pass, &stash);
    if (reason == NULL) return;
    snapshot_abort(pass);
    log_warning("A snapshot fails: it holds %zu MB of old values, above its limit of %zu MB "
                "('snapshot-buffer-limit', or its share of the memory), and can't spill them to a "
                "file: %s",
                held >> 20, limit >> 20, reason);
}

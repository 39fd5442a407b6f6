/* Slows the writers before a replica that works is dropped for its lag. Only its progress
 * begins or prolongs this, so a stalled replica slows nobody.
 *
 * One burst of writes can exceed what the memory limit leaves for the stream. A replica that keeps pace is
 * not dropped for that: writers wait until it is within the bound again. */
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/pressure/pressure.h"
#include "server/replication/primary/primary_internal.h"

enum {
    WAIT_MAX_MS = BRAKE_FULL_RATE * 3 / 4,
    PACE_MS = SECOND_MS, /* A replica keeps pace if it takes all that it lacks in this time. */
    STOP_MS = 250,       /* Writers stay stopped for so long after its last read. */
    DROP_MS = 2 * TICK_MS,
    YIELD_AFTER_MS = 250,
    YIELD_MS = 3 * SECOND_MS, /* A replica acknowledges every second, and that may be delayed. */
    GIVE_UP_MS = 10 * 60 * SECOND_MS,
    LOG_PERIOD_MS = 60 * SECOND_MS,
};

/* How near the replica is to being dropped, from 0 to 1: by the hard limit, or by the soft one's time. */
static double nearness(const struct replica *replica) {
    double by_size = (double)journal_reader_lag(replica->reader) /
                     (double)replicas_lag_max(replica->replication);
    if (LIKELY(replica->soft_since_ms == 0)) return by_size;
    uint64_t allowed_ms = replication_output_limit(replica->replication).soft_seconds * SECOND_MS;
    double by_time =
        (double)(clock_monotonic_ms() - replica->soft_since_ms) / (double)(allowed_ms + 1);
    return by_size > by_time ? by_size : by_time;
}

static bool may_slow_writers(const struct replica *replica, uint64_t now_ms) {
    const struct replication *replication = replica->replication;
    return replication->options->slows_writers && replica->state == REPLICA_ONLINE &&
           replica->reader != NULL && replica_is_listed(replica) &&
           !atomic_load(&replication->is_replica) &&
           now_ms >= atomic_load(&replication->downstream->slows_from_ms);
}

bool back_pressure_spares(struct replica *replica) {
    struct replica_burst *burst = &replica->burst;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t lag = journal_reader_lag(replica->reader);
    uint64_t offset = journal_reader_offset(replica->reader);
    if (!may_slow_writers(replica, now_ms) ||
        lag > replicas_configured_lag_max(replica->replication))
        return false;
    if (burst->read_ms == 0) burst->read_ms = now_ms;
    if (offset >= burst->end_offset) {
        burst->end_offset = offset + lag;
        burst->since_ms = now_ms;
    }
    if (now_ms >= burst->since_ms + PACE_MS || now_ms >= burst->read_ms + STOP_MS ||
        !pressure_fits(PRESSURE_FINISH, 1))
        return false;
    replica->slows_writers = burst->stops_writers = true;
    // The drop may come a tick late, and a large write before it would find no memory.
    pressure_slow_writers(BRAKE_REPLICA, 0, burst->read_ms + STOP_MS + DROP_MS - now_ms);
    return true;
}

void back_pressure_note_read(struct replica *replica, uint64_t now_ms) {
    uint64_t lag = journal_reader_lag(replica->reader);
    replica->burst.read_ms = lag == 0 ? 0 : now_ms;
    if (LIKELY(!replica->burst.stops_writers)) return;
    if (lag > replicas_lag_max(replica->replication) && back_pressure_spares(replica)) return;
    replica->burst.stops_writers = false;
    pressure_slow_writers(BRAKE_REPLICA, BRAKE_FULL_RATE, 0);
}

/* Writes are paused, but replies to reads may fill the link so that the replica never gets the last ones.
 * Reads wait only while that can help: the replica advances, and the network is what holds it up. */
void back_pressure_yield_link(struct replica *replica) {
    struct dispatcher *dispatcher = replica->replication->modules->dispatcher;
    uint64_t began_ms = atomic_load(&dispatcher_acks(dispatcher)->hand_over_ms);
    if (LIKELY(began_ms == 0) || replica->state != REPLICA_ONLINE ||
        !replica_can_take_over(replica))
        return;
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms >= began_ms + YIELD_AFTER_MS && network_waits_for_path(replica->session))
        dispatcher_hold_reads(dispatcher, now_ms + YIELD_MS);
}

void back_pressure_note_progress(struct replica *replica, uint64_t lasting_ms) {
    uint64_t now_ms = clock_monotonic_ms();
    replica->slows_writers = false;
    if (!may_slow_writers(replica, now_ms)) return;
    double strength = (nearness(replica) - 0.5) * 4; // Full at three quarters.
    if (LIKELY(strength <= 0)) return;
    replica->slows_writers = true;
    uint32_t wait_ms = strength >= 1 ? WAIT_MAX_MS : 1 + (uint32_t)(strength * WAIT_MAX_MS);
    pressure_slow_writers(BRAKE_REPLICA, BRAKE_FULL_RATE - wait_ms, lasting_ms);
    if (now_ms < replica->next_warning_ms) return;
    replica->next_warning_ms = now_ms + LOG_PERIOD_MS;
    log_warning("Slowing writes: replica %s lacks %llu bytes of the stream, and would soon be "
                "disconnected.",
                replica_name(replica).text,
                (unsigned long long)journal_reader_lag(replica->reader));
}

/* Otherwise a link that is much too slow would cost both the delays and the full synchronisations. */
void back_pressure_note_drop(const struct replica *replica) {
    if (replica->burst.stops_writers) pressure_slow_writers(BRAKE_REPLICA, BRAKE_FULL_RATE, 0);
    if (!replica->slows_writers) return;
    atomic_store(&replica->replication->downstream->slows_from_ms,
                 clock_monotonic_ms() + GIVE_UP_MS);
    log_warning("Replica %s did not catch up while writes were slowed. They are not slowed again "
                "for %d seconds.",
                replica_name(replica).text, GIVE_UP_MS / SECOND_MS);
}

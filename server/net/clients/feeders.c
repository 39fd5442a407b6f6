/* Keeps acknowledged writes from getting ahead of the replicas' links (adr/0067).
 *
 * A *feeder* is a worker with the link of a replica. Only that worker can send the stream, and it can't
 * while it runs a slow request or hangs. So each feeder publishes the offset up to which it has fed its
 * links, and since when it has been due to feed them again. While a feeder is *late*, the other workers
 * hold the replies to writes beyond its offset. No reply waits for a feeder that is on time.
 *
 * A link whose socket is full counts as fed: a slow replica delays no reply.
 */
#include "server/journal/journal.h"
#include "server/net/clients/client_internal.h"

enum {
    FEED_PERIOD_US = 1000, /* A busy feeder sends the stream this often, between two clients. */
    LATE_US = 5000,
};

static uint64_t stream_end(const struct worker *worker) {
    return journal_offset(worker->network->modules->journal);
}

/* -- the feeder's side -- */

void feeder_add_link(struct client *link) {
    struct worker *worker = link->worker;
    if (worker->replica_links == NULL) {
        worker->feed_period_ticks = (uint64_t)(FEED_PERIOD_US * clock_ticks_per_us());
        atomic_store(&worker->feeder.fed_offset, stream_end(worker));
        atomic_store(&worker->feeder.due_ticks, 0);
        atomic_fetch_or(&worker->network->feeders, UINT64_C(1) << worker->index);
    }
    link->next_replica_link = worker->replica_links;
    worker->replica_links = link;
}

void feeder_remove_link(struct client *link) {
    struct worker *worker = link->worker;
    struct client **at = &worker->replica_links;
    while (*at != link)
        at = &(*at)->next_replica_link;
    *at = link->next_replica_link;
    if (worker->replica_links == NULL)
        atomic_fetch_and(&worker->network->feeders, ~(UINT64_C(1) << worker->index));
}

uint64_t feeder_queue_links(struct worker *worker) {
    uint64_t offset = stream_end(worker);
    if (offset == atomic_load_explicit(&worker->feeder.fed_offset, memory_order_relaxed))
        return offset;
    for (struct client *link = worker->replica_links; link != NULL; link = link->next_replica_link)
        client_want_write(link);
    return offset;
}

uint64_t feeder_overdue_bytes(const struct worker *worker) {
    if (!atomic_load_explicit(&worker->feeder.is_awaited, memory_order_relaxed)) return 0;
    return sub_or_zero(stream_end(worker), atomic_load(&worker->feeder.fed_offset));
}

bool feeder_note_fed(struct worker *worker, uint64_t offset, uint64_t due_ticks) {
    struct feeder *feeder = &worker->feeder;
    atomic_store_explicit(&feeder->fed_offset, offset, memory_order_release);
    atomic_store_explicit(&feeder->due_ticks, due_ticks, memory_order_release);
    return UNLIKELY(atomic_load_explicit(&feeder->is_awaited, memory_order_relaxed)) &&
           atomic_exchange(&feeder->is_awaited, false);
}

/* -- the side of the other workers -- */

/* A feeder that sleeps or runs no request has no due time, so the first reply that needs it sets one. */
static bool is_late(struct feeder *feeder) {
    uint64_t now_ticks = clock_ticks();
    uint64_t due_ticks = atomic_load_explicit(&feeder->due_ticks, memory_order_acquire);
    if (due_ticks == 0 && atomic_compare_exchange_strong(&feeder->due_ticks, &due_ticks, now_ticks))
        return false;
    return (double)sub_or_zero(now_ticks, due_ticks) > LATE_US * clock_ticks_per_us();
}

NOINLINE bool feeders_hold_reply(const struct worker *worker, uint64_t offset) {
    for (uint64_t left = feeders_beside(worker); left != 0; left &= left - 1) {
        struct worker *other = &worker->network->workers[__builtin_ctzll(left)];
        struct feeder *feeder = &other->feeder;
        if (offset <= atomic_load_explicit(&feeder->fed_offset, memory_order_acquire) ||
            !is_late(feeder))
            continue;
        // It may have fed its links just now, and gone to sleep without seeing the flag.
        if (!atomic_exchange(&feeder->is_awaited, true)) loop_wake(other->loop);
        return true;
    }
    return false;
}

/* When a client's next request runs: time slices, the reasons to wait, and how long requests wait. */
#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/command/entry.h"
#include "server/dispatch/execution/cost.h"
#include "server/net/clients/client_internal.h"

void scheduling_measure_ticks(struct worker *worker) {
    worker->slice_ticks = (uint64_t)(TIME_SLICE_US * clock_ticks_per_us());
    worker->short_wait_ticks = (uint64_t)(SHORT_WAIT_US * clock_ticks_per_us());
    for (unsigned i = 0; i + 1 < METRIC_HISTOGRAM_BUCKETS; i++) {
        worker->bucket_ticks[i] =
            (uint64_t)(metric_histogram_bound(i) * 1e6 * clock_ticks_per_us());
        if (worker->bucket_ticks[i] <= worker->short_wait_ticks) worker->first_long_bucket = i + 1;
    }
    worker->bucket_ticks[METRIC_HISTOGRAM_BUCKETS - 1] = UINT64_MAX;
}

/* -- waiting -- */

NOINLINE void scheduling_count_long_wait(struct worker *worker, uint64_t ticks) {
    unsigned bucket = worker->first_long_bucket;
    while (ticks > worker->bucket_ticks[bucket])
        bucket++;
    worker->stats.long_waits[bucket]++;
    worker->stats.longest_wait_ticks = max_u64(worker->stats.longest_wait_ticks, ticks);
}

void scheduling_note_wait_us(struct worker *worker, uint64_t wait_us) {
    scheduling_note_wait(worker, (uint64_t)((double)wait_us * clock_ticks_per_us()));
}

NOINLINE void scheduling_defer(struct client *client) {
    enum wait_reason wait = session_take_reason(&client->session);
    if (client->session.close_now || client->is_dying) return client_kill(client);
    ASSERT(wait >= WAIT_FIRST_DEFERRED);
    if (client->session.reply.lacking_bytes > 0) room_note_lack(client);
    if (wait == WAIT_HEADROOM) client->room.reply_bytes = 0; // Its reply does not lack memory.
    if (wait == WAIT_BRAKE) room_enqueue(client);
    if (client->last_wait == WAIT_NONE) client->wait_since_ms = clock_monotonic_ms();
    client->last_wait = (uint8_t)wait;
    client_set_wait(client, wait);
}

NOINLINE void scheduling_end_wait(struct client *client) {
    if (wait_is_for_long_command(client->last_wait)) {
        client->worker->stats.suspended++;
        scheduling_note_wait_us(client->worker, client_deferred_ms(client) * 1000);
    }
    client->last_wait = WAIT_NONE;
}

/* -- between two requests of a pipeline -- */

/* A long script's thread may have served the client meanwhile, and ended its wait. */
static void continue_pipeline(struct session *session, void *network) {
    uint8_t wait = client_of(session)->wait;
    if (wait == WAIT_SLICE || wait == WAIT_NONE) network_resume(network, session);
}

/* Commands such as INFO and FT.SEARCH may be slow, and have no estimate. */
static bool is_unestimated(const struct command_entry *entry) {
    if (entry == NULL) return false;
    const struct command *row = entry->row;
    return row->class != COMMAND_CLASS_KEYS && row->class != COMMAND_CLASS_SCRIPT &&
           (row->flags & (COMMAND_FAST | COMMAND_TRANSACTION)) == 0 && !command_is_exec(row);
}

/* Such a request of another node only queues a task. Tasks have time slices and a limit of their own. */
static bool is_between_nodes(const struct command_entry *entry) {
    return entry != NULL && entry->row->class == COMMAND_CLASS_CLIENT &&
           (entry->row->flags & COMMAND_SYSTEM) != 0;
}

/* A few cheap commands use up a slice only if the thread was interrupted. Yielding would add to that. */
static bool has_much_work(const struct client *client, const struct command_request *last,
                          size_t rest_bytes) {
    enum { MUCH_NS = 100000, MUCH_OUTPUT_BYTES = 64 << 10 };
    return rest_bytes >= COST_SHORT_REQUEST_BYTES || *client->worker->estimated_ns >= MUCH_NS ||
           client->out.len >= MUCH_OUTPUT_BYTES || is_unestimated(last->entry);
}

/* Yielding moves the rest of the input, which must take at most a fifth of the time. */
static bool can_yield(const struct client *client, size_t rest_bytes) {
    enum { SLICE_BYTES_PER_US = 2000 };
    const struct worker *worker = client->worker;
    double overdue_us =
        (double)(*worker->now_ticks - worker->slice_end_ticks) / clock_ticks_per_us();
    return client_may_run(client) && client->session.kind == SESSION_NORMAL &&
           !exclusive_is_mine() &&
           (double)rest_bytes <= (overdue_us + TIME_SLICE_US) * SLICE_BYTES_PER_US;
}

NOINLINE void scheduling_yield(struct client *client, const struct command_request *last,
                               size_t rest_bytes) {
    struct worker *worker = client->worker;
    if (turn_should_yield(&worker->turn)) {
        client->is_resting = true;
        turn_yield(&worker->turn);
        client->is_resting = false;
    }
    if (*worker->now_ticks <= worker->slice_end_ticks) return;
    if (is_between_nodes(last->entry) || !has_much_work(client, last, rest_bytes)) {
        worker->slice_end_ticks = *worker->now_ticks + worker->slice_ticks;
        return;
    }
    if (!can_yield(client, rest_bytes)) return;
    // A timer fires only after the loop has polled, unlike a posted function.
    client->wait = WAIT_SLICE;
    worker->stats.yields++;
    session_host_block(&worker->network->host, &client->session, 0, continue_pipeline,
                       worker->network);
    loop_note_due_timer(worker->loop);
}

/* Who gets memory under a memory limit (adr/0136).
 *
 * A client asks before its buffers grow. If the clients' account has no room, it waits in its worker's
 * queue. One client at a time has the overdraft: it may go beyond the bound, and keys are evicted if the
 * process has no room for its request. So some request can always finish and free its memory.
 */
#include "server/base/clock.h"
#include "server/dispatch/session/transaction.h"
#include "server/net/clients/client_internal.h"

enum {
    SMALL_SHARE = 16, /* Of the bound. Larger claims leave its last quarter to the smaller ones. */
    PATIENCE_MS = 500,
    SPARE_BYTES = 1 << 20,
    RUNNING_BYTES = 6 << 20, /* For commands and scripts that have begun. */
};

/* -- the account -- */

uint64_t room_account_bytes(void) {
    struct ledger_totals totals;
    ledger_read(&totals);
    size_t bytes = totals.bytes[LEDGER_CLIENTS] + ledger_socket_bytes();
    return bytes > totals.command_bytes ? bytes - totals.command_bytes : 0;
}

uint64_t room_result_bytes(const struct network *network) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < network->host.worker_count; i++)
        bytes += atomic_load_explicit(&network->workers[i].sums.result_bytes, memory_order_relaxed);
    return bytes;
}

uint64_t room_bounded_bytes(const struct network *network) {
    uint64_t bytes = room_account_bytes();
    uint64_t exempt = room_result_bytes(network) + atomic_load(&network->room.overdraft_bytes);
    return bytes > exempt ? bytes - exempt : 0;
}

bool room_fits(uint64_t bounded_bytes, size_t bytes) {
    size_t bound = ledger_bound(LEDGER_CLIENTS);
    return bounded_bytes + bytes <= (bytes <= bound / SMALL_SHARE ? bound : bound / 4 * 3);
}

/* Half the bound of clients is what the other accounts are promised. */
static bool process_has_spare(size_t bytes) {
    size_t wanted = bytes + RUNNING_BYTES + ledger_bound(LEDGER_CLIENTS) / 2;
    return ledger_headroom(wanted) >= wanted;
}

bool room_is_short(struct network *network) {
    bool is_short =
        room_bounded_bytes(network) > ledger_bound(LEDGER_CLIENTS) && !process_has_spare(0);
    if (is_short != atomic_load(&network->room.is_short))
        atomic_store(&network->room.is_short, is_short);
    return is_short;
}

bool room_is_taken_by_results(const struct network *network) {
    return room_result_bytes(network) > ledger_bound(LEDGER_CLIENTS) / 2 && !process_has_spare(0);
}

/* -- the queue -- */

void room_start_timer(struct worker *worker, uint64_t period_ms) {
    struct room_queue *queue = &worker->waiting;
    if (queue->period_ms != 0 && queue->period_ms <= period_ms) return;
    queue->period_ms = period_ms;
    loop_timer_start(queue->timer, period_ms, period_ms);
}

uint64_t room_wait(struct client *client, size_t bytes) {
    struct room_queue *queue = &client->worker->waiting;
    struct client_room *room = &client->room;
    if (client->is_dying) return 0;
    room->wanted_bytes = bytes;
    room->has_asked = true;
    if (room->link != NULL) return clock_monotonic_ms() - room->since_ms;
    room->since_ms = clock_monotonic_ms();
    room->next = NULL;
    room->link = queue->first == NULL ? &queue->first : queue->last;
    *room->link = client;
    queue->last = &room->next;
    atomic_fetch_add(&client->worker->network->room.waiting_count, 1);
    room_start_timer(client->worker, ROOM_RETRY_MS);
    return 0;
}

void room_end_wait(struct client *client) {
    struct client_room *room = &client->room;
    if (LIKELY(room->link == NULL)) return;
    *room->link = room->next;
    if (room->next != NULL) {
        room->next->room.link = room->link;
    } else {
        client->worker->waiting.last = room->link;
    }
    room->link = NULL;
    atomic_fetch_sub(&client->worker->network->room.waiting_count, 1);
}

/* -- the overdraft -- */

static size_t held_bytes(const struct client *client) {
    return client->in.cap + client->out.cap + session_kept_bytes(&client->session);
}

/* A newcomer lets the queued clients go first. */
static bool take_overdraft(struct client *client) {
    struct network_room *shared = &client->worker->network->room;
    if (!client->room.has_overdraft &&
        (client->room.link != NULL || atomic_load(&shared->waiting_count) == 0))
        client->room.has_overdraft = !atomic_exchange(&shared->is_overdrawn, true);
    return client->room.has_overdraft;
}

void room_hand_over(struct client *client) {
    const struct dispatch_hooks *hooks = dispatcher_hooks(client->worker->network->dispatcher);
    const struct room_claim claim = {.held_bytes = held_bytes(client), .may_evict = true};
    if (client->room.has_overdraft)
        hooks->claim_room(hooks->make_room_state, client->worker->dispatch, &claim);
}

void room_release(struct client *client) {
    struct network_room *shared = &client->worker->network->room;
    if (!client->room.has_overdraft) return;
    const struct dispatch_hooks *hooks = dispatcher_hooks(client->worker->network->dispatcher);
    hooks->release_room(hooks->make_room_state);
    client->room.has_overdraft = client->room.uses_overdraft = false;
    atomic_store(&shared->overdraft_bytes, 0);
    atomic_store(&shared->is_overdrawn, false);
}

void room_settle(struct client *client) {
    struct network *network = client->worker->network;
    if (!client->room.has_overdraft) return;
    size_t held = held_bytes(client);
    atomic_store(&network->room.overdraft_bytes, held);
    if (!client->room.uses_overdraft && client->room.link != NULL)
        return; // Its room is being made.
    bool is_done = client->in.cap <= 2 * (size_t)READ_BUFFER &&
                   client->session.transaction == NULL &&
                   (client->out.len == 0 || client->result_bytes > 0);
    if (is_done || !room_applies(client) ||
        room_bounded_bytes(network) + held < ledger_bound(LEDGER_CLIENTS) / 2)
        room_release(client);
}

static enum room_verdict overdraw(struct client *client, const struct room_claim *claim) {
    struct network *network = client->worker->network;
    const struct dispatch_hooks *hooks = dispatcher_hooks(network->dispatcher);
    atomic_store(&network->room.overdraft_bytes, claim->held_bytes);
    enum room_verdict verdict =
        hooks->claim_room(hooks->make_room_state, client->worker->dispatch, claim);
    client->room.uses_overdraft = verdict == ROOM_GRANTED;
    if (verdict != ROOM_REFUSED) return verdict;
    // Memory comes back a little late, and that of stalled clients only when they are closed.
    bool has_rivals = room_bounded_bytes(network) > ledger_bound(LEDGER_CLIENTS) / 4;
    uint64_t waited_ms = room_wait(client, claim->extra_bytes);
    bool may_wait = waited_ms < (has_rivals ? 2 * ROOM_STALLED_MS : ROOM_LOOK_MS);
    return may_wait || !claim->may_evict ? ROOM_LATER : ROOM_REFUSED;
}

/* -- a claim -- */

/* A request in a file holds no memory until it runs, so several would count on the same room. */
static bool runs_from_file(const struct client *client, const struct room_claim *claim) {
    return client->is_in_command && claim->may_evict && claim->later_bytes == 0 &&
           (client->room.spill != NULL || transaction_spilled_bytes(&client->session) > 0);
}

static enum room_verdict judge(struct client *client, const struct room_claim *claim) {
    const struct client_room *room = &client->room;
    size_t bytes = claim->extra_bytes;
    if (runs_from_file(client, claim))
        return take_overdraft(client) ? overdraw(client, claim) : ROOM_LATER;
    if (!room->has_overdraft &&
        room_fits(room_bounded_bytes(client->worker->network), bytes + claim->later_bytes))
        return ROOM_GRANTED;
    size_t wanted = bytes + ledger_bound(LEDGER_CLIENTS) / 2;
    if (!claim->may_evict && ledger_headroom(wanted) < wanted) return ROOM_LATER;
    if (take_overdraft(client)) return overdraw(client, claim);
    // The others may be slow, or belong to a program that reads this client's reply first.
    bool is_overdue = room->link != NULL && clock_monotonic_ms() - room->since_ms >= PATIENCE_MS;
    return is_overdue && process_has_spare(bytes + claim->later_bytes + SPARE_BYTES) ? ROOM_GRANTED
                                                                                     : ROOM_LATER;
}

enum room_verdict room_claim(struct client *client, struct room_claim claim) {
    claim.held_bytes = held_bytes(client);
    enum room_verdict verdict = judge(client, &claim);
    // An error must follow the replies of forwarded commands.
    if (verdict == ROOM_REFUSED && client->session.awaits_owners) verdict = ROOM_LATER;
    if (verdict == ROOM_LATER || client->is_dying) {
        room_wait(client, claim.extra_bytes + claim.later_bytes);
        return ROOM_LATER;
    }
    room_end_wait(client);
    if (verdict == ROOM_REFUSED) room_release(client);
    return verdict;
}

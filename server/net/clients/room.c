/* The queue of clients that wait for memory or for the writers' brake (docs/internals/memory.md).
 *
 * A client asks before its buffers grow. One client at a time has the overdraft: it may go beyond the bound
 * of clients, and keys are evicted for it. So some request can always finish and free its memory.
 */
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/net/clients/client_internal.h"

enum pressure_level room_level(void) {
    bool is_over = !pressure_fits(PRESSURE_BUFFER, 0) ||
                   pressure_get(GAUGE_RESULT_BYTES) > pressure_share(SHARE_UNREAD_OUTPUT);
    return is_over ? pressure_measure_level() : PRESSURE_NORMAL;
}

/* -- the queue -- */

void room_start_timer(struct worker *worker, uint64_t period_ms) {
    struct room_queue *queue = &worker->waiting;
    if (queue->period_ms != 0 && queue->period_ms <= period_ms) return;
    queue->period_ms = period_ms;
    loop_timer_start(queue->timer, period_ms, period_ms);
}

static void count_waiter(struct client *client, bool is_waiting) {
    struct network_room *shared = &client->worker->network->room;
    bool is_blameless = is_waiting && !client_has_backlog(client) && client->room.unsent_bytes == 0;
    shared->waiting_count += (uint32_t)(is_waiting - client->room.is_waiting);
    shared->blameless_count += (uint32_t)(is_blameless - client->room.is_blameless);
    size_t bytes = is_blameless && !client->room.has_overdraft
                       ? client->in.cap + client->room.unread_bytes
                       : 0;
    pressure_add(GAUGE_QUEUED_BYTES, (int64_t)(bytes - client->room.queued_bytes));
    client->room.queued_bytes = bytes;
    client->room.is_waiting = is_waiting;
    client->room.is_blameless = is_blameless;
}

void room_enqueue(struct client *client) {
    struct room_queue *queue = &client->worker->waiting;
    struct client_room *room = &client->room;
    room->has_asked = true;
    if (room->link != NULL || client->is_dying) return;
    room->next = NULL;
    room->link = queue->first == NULL ? &queue->first : queue->last;
    *room->link = client;
    queue->last = &room->next;
    room_start_timer(client->worker, ROOM_RETRY_MS);
}

static uint64_t waited_ms(const struct client *client) {
    return client->room.is_waiting ? clock_monotonic_ms() - client->room.since_ms : 0;
}

uint64_t room_wait(struct client *client, size_t bytes) {
    if (client->is_dying) return 0;
    if (!client->room.is_waiting) client->room.since_ms = clock_monotonic_ms();
    client->room.wanted_bytes = bytes;
    count_waiter(client, true);
    room_enqueue(client);
    return waited_ms(client);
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
    count_waiter(client, false);
}

/* -- the overdraft -- */

static size_t held_bytes(const struct client *client) {
    return client->in.cap + client->out.cap + session_kept_bytes(&client->session) +
           (client->in.len > READ_BUFFER ? client->room.argument_count * sizeof(struct bytes) : 0);
}

void room_count_overdraft(const struct client *client) {
    if (!client->room.has_overdraft) return;
    pressure_set(GAUGE_OVERDRAFT_BYTES, held_bytes(client));
    pressure_set(GAUGE_COMPLETE_BYTES, client->room.complete_bytes);
    pressure_set(GAUGE_UNTOUCHED_BYTES,
                 sub_or_zero(mem_usable_size(client->in.data), client->in.cap));
}

bool room_may_take_overdraft(const struct client *client) {
    return client->room.reply_bytes == 0 || client->worker->network->room.draining_count == 0;
}

void room_set_draining(struct client *client, bool is_draining) {
    client->worker->network->room.draining_count +=
        (uint32_t)(is_draining - client->room.is_draining);
    client->room.is_draining = is_draining;
}

static bool take_overdraft(struct client *client) {
    if (!client->room.has_overdraft && room_may_take_overdraft(client))
        client->room.has_overdraft =
            !atomic_exchange(&client->worker->network->room.is_overdrawn, true);
    return client->room.has_overdraft;
}

/* Frees some of the claim's memory, if it has to wait. */
static enum pressure_verdict overdraw(struct client *client, struct pressure_claim claim) {
    const struct dispatch_hooks *hooks = dispatcher_hooks(client->worker->network->dispatcher);
    claim.kind = PRESSURE_OVERDRAFT;
    claim.held_bytes = held_bytes(client);
    claim.may_evict = claim.may_evict && hooks->has_victims(hooks->make_room_state);
    room_count_overdraft(client);
    enum pressure_verdict verdict = pressure_ask(claim);
    client->room.uses_overdraft = verdict == PRESSURE_GO;
    if (verdict != PRESSURE_WAIT) return verdict;
    return hooks->relieve(hooks->make_room_state, client->worker->dispatch) ? PRESSURE_WAIT
                                                                            : PRESSURE_REFUSE;
}

void room_hand_over(struct client *client) {
    if (client->room.has_overdraft) overdraw(client, (struct pressure_claim){.may_evict = true});
}

void room_release(struct client *client) {
    if (!client->room.has_overdraft) return;
    client->room.has_overdraft = client->room.uses_overdraft = false;
    pressure_set(GAUGE_OVERDRAFT_BYTES, 0);
    pressure_set(GAUGE_COMPLETE_BYTES, 0);
    pressure_set(GAUGE_UNTOUCHED_BYTES, 0);
    pressure_ask((struct pressure_claim){.kind = PRESSURE_OVERDRAFT});
    atomic_store(&client->worker->network->room.is_overdrawn, false);
}

void room_settle(struct client *client) {
    if (!client->room.has_overdraft) return;
    room_count_overdraft(client);
    if (!client->room.uses_overdraft && client->room.is_waiting) return; // Eviction is under way.
    bool has_run = client->in.cap <= 2 * (size_t)READ_BUFFER && client->session.transaction == NULL;
    uint64_t share = pressure_share(SHARE_UNREAD_OUTPUT);
    if ((has_run && (client->out.len == 0 || client->result_bytes > 0)) || !room_applies(client) ||
        pressure_client_bytes() + held_bytes(client) < share) {
        room_release(client);
    } else if (has_run && held_bytes(client) <= share) {
        room_set_draining(client, true);
        room_release(client);
    }
}

/* -- a claim -- */

/* Memory comes back a little late, and that of stalled clients or of a snapshot only when they end. */
static uint64_t patience_ms(void) {
    uint64_t others = pressure_client_bytes() + ledger_bytes(LEDGER_FREEING);
    return others > pressure_share(SHARE_HEAVY_CLIENT) ? ROOM_PATIENCE_MS : ROOM_LOOK_MS;
}

static enum pressure_verdict ask(struct client *client, struct pressure_claim claim) {
    const struct client_room *room = &client->room;
    if (!room->has_overdraft && pressure_fits(PRESSURE_BUFFER, rules_claim_bytes(&claim)))
        return PRESSURE_GO;
    if (!claim.may_evict &&
        !pressure_fits(PRESSURE_WORK, claim.bytes + pressure_share(SHARE_UNREAD_OUTPUT)))
        return PRESSURE_WAIT;
    bool is_next =
        room->has_overdraft || room->is_waiting || client->worker->network->room.waiting_count == 0;
    if (!is_next || !take_overdraft(client)) {
        claim.kind = PRESSURE_BURST;
        claim.held_bytes = held_bytes(client);
        claim.waited_ms = waited_ms(client);
        return pressure_ask(claim);
    }
    enum pressure_verdict verdict = overdraw(client, claim);
    // An error must follow the replies of forwarded commands.
    if (verdict == PRESSURE_REFUSE &&
        (!claim.may_evict || client->session.awaits_owners || waited_ms(client) < patience_ms()))
        return PRESSURE_WAIT;
    return verdict;
}

enum pressure_verdict room_claim(struct client *client, struct pressure_claim claim) {
    enum pressure_verdict verdict = ask(client, claim);
    if (verdict == PRESSURE_WAIT || client->is_dying) {
        room_wait(client, rules_claim_bytes(&claim));
        return PRESSURE_WAIT;
    }
    room_end_wait(client);
    if (verdict == PRESSURE_REFUSE) room_release(client);
    return verdict;
}

bool room_claim_now(struct client *client, struct pressure_claim claim) {
    if (!client->room.has_overdraft && pressure_fits(PRESSURE_BUFFER, rules_claim_bytes(&claim)))
        return true;
    if (!take_overdraft(client)) return pressure_fits(PRESSURE_WORK, claim.bytes);
    uint64_t end_ms = clock_monotonic_ms() + ROOM_STALLED_MS;
    enum pressure_verdict verdict = PRESSURE_WAIT;
    while (verdict == PRESSURE_WAIT && client->room.has_overdraft && clock_monotonic_ms() < end_ms)
        verdict = overdraw(client, claim);
    return verdict == PRESSURE_GO;
}

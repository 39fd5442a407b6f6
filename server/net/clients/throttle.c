/* Lets writes wait for a part of the time (network_throttle_writes). The throttle ends by itself, and each
 * worker resumes its own clients, so no writer depends on another thread. */
#include "server/base/clock.h"
#include "server/command/entry.h"
#include "server/dispatch/session/transaction.h"
#include "server/net/clients/client_internal.h"

enum { PERIOD_MS = NETWORK_THROTTLE_PERIOD_MS };

void network_throttle_writes(struct network *network, uint32_t wait_ms, uint64_t until_ms) {
    ASSERT(wait_ms < PERIOD_MS);
    uint64_t old = atomic_load(&network->throttle);
    bool adds_nothing = wait_ms == old % PERIOD_MS
                            ? until_ms <= old / PERIOD_MS
                            : wait_ms < old % PERIOD_MS && clock_monotonic_ms() < old / PERIOD_MS;
    if (!adds_nothing) atomic_store(&network->throttle, until_ms * PERIOD_MS + wait_ms);
}

bool throttle_may_delay(const struct session *session, const struct command *row, uint32_t kinds) {
    if (exclusive_is_mine()) return false;
    if (session->forwarding == FORWARDING_CLIENT) return false; // Its writes run in other sessions.
    uint32_t flags = row->flags;
    if (session->transaction != NULL) {
        flags = command_is_exec(row) ? transaction_flags(session) : 0;
    } else if ((flags & COMMAND_BLOCKING) != 0) {
        return false; // Its client may leave meanwhile, and an element pushed later would be lost.
    }
    return (flags & kinds) != 0;
}

bool throttle_delays(struct client *client, const struct command_request *request) {
    struct worker *worker = client->worker;
    // A request that waits for memory keeps its place in that queue.
    if (request->entry == NULL || client->session.kind != SESSION_NORMAL ||
        client->room.link != NULL ||
        !throttle_may_delay(&client->session, request->entry->row,
                            COMMAND_WRITE | COMMAND_MAY_REPLICATE))
        return false;
    uint64_t throttle = atomic_load(&worker->network->throttle);
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms >= throttle / PERIOD_MS) {
        atomic_compare_exchange_strong(&worker->network->throttle, &throttle, 0);
        return false;
    }
    // A write waits once, even if its worker has missed the rest of the period.
    if (client->is_retrying || now_ms % PERIOD_MS >= throttle % PERIOD_MS) return false;
    if (!worker->awaits_throttle)
        loop_timer_start(worker->throttle_timer, throttle % PERIOD_MS - now_ms % PERIOD_MS, 0);
    worker->awaits_throttle = true;
    return true;
}

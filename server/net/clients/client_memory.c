/* How much memory clients use. If all together exceed maxmemory-clients, those with the most memory are
 * closed. At the bound of their account in the ledger they wait instead (room.c).
 *
 * While there is a limit, each worker keeps the sum of its clients and updates it after each read
 * or write. A worker that finds the total too high parks everybody, counts again and closes clients:
 * they may belong to other workers. It reads the ledger whenever its share of the account has grown
 * by a step.
 *
 * What closing a client can't free has a fixed part of the bound: connections a half, the tracking
 * table and messages for the cluster bus an eighth each.
 *
 * An output buffer with results of writes is outside the bound (adr/0124). Its client is closed only
 * when the process has no headroom left and the client does not read.
 */
#include <stdlib.h>

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/dispatch/session/long_reply.h"
#include "server/keyspace/memory_options.h"
#include "server/net/clients/client_internal.h"

enum {
    LIMIT_MIN = 131072, /* A lower limit would close clients that only exist. */
    STEP_BYTES = 65536,
    SMALL_BYTES = 4096,  /* The bound closes no client for so little. */
    TLS_BYTES = 16384,   /* OpenSSL's memory for an idle connection. */
    IDLE_STEP_MS = 100,  /* Each adds a client's memory to its weight once more, */
    IDLE_STEPS_MAX = 15, /* up to this many times. */
    STALLED_MS = 10000,
};

size_t client_memory(const struct client *client) {
    const struct session *session = &client->session;
    return sizeof(*client) + client->in.cap + client_output_memory(client) +
           session_kept_bytes(session) + long_reply_pending(session);
}

/* -- counting -- */

static void set_counted(struct client *client, uint64_t memory, bool is_evictable) {
    struct client_sums *sums = &client->worker->sums;
    uint64_t before = client->counted_bytes;
    uint64_t evictable_before = client->is_counted_evictable ? before : 0;
    uint64_t evictable = is_evictable ? memory : 0;
    // Unsigned differences: a decrease is added as a wrapped number.
    atomic_fetch_add_explicit(&sums->bytes, memory - before, memory_order_relaxed);
    atomic_fetch_add_explicit(&sums->evictable_bytes, evictable - evictable_before,
                              memory_order_relaxed);
    client->counted_bytes = memory;
    client->is_counted_evictable = is_evictable;
}

/* Replicas have limits of their own. */
static bool is_counted(const struct client *client) {
    return client->session.kind == SESSION_NORMAL && !client->is_dying &&
           !client->session.close_now;
}

static NOINLINE void count(struct client *client) {
    if (is_counted(client)) {
        set_counted(client, client_memory(client), !client->session.is_no_evict);
    } else {
        set_counted(client, 0, false);
    }
}

void client_note_memory(struct client *client) {
    if (UNLIKELY(client->worker->network->client_memory_limit != 0)) count(client);
    if (UNLIKELY(client->room.has_overdraft)) room_settle(client);
}

void client_forget_memory(struct client *client) {
    set_counted(client, 0, false);
    client_forget_results(client);
    socket_memory_forget(client);
    room_end_wait(client);
    room_release(client);
}

static uint64_t sum_all(struct network *network, uint64_t *out_evictable) {
    uint64_t bytes = 0;
    *out_evictable = 0;
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        bytes += atomic_load_explicit(&network->workers[i].sums.bytes, memory_order_relaxed);
        *out_evictable +=
            atomic_load_explicit(&network->workers[i].sums.evictable_bytes, memory_order_relaxed);
    }
    return bytes;
}

static void count_all(struct network *network) {
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        for (struct client *client = network->workers[i].clients; client != NULL;
             client = client->next)
            count(client);
    }
}

/* -- the bound -- */

/* Leaves room for the commands of others. */
static bool account_has_room(uint64_t growth) {
    uint64_t bound = ledger_bound(LEDGER_CLIENTS);
    return bound == 0 || room_account_bytes() + growth < bound / 2;
}

void client_keep_results(struct client *client) {
    if (LIKELY(ledger_bound(LEDGER_CLIENTS) == 0) || !is_counted(client)) return;
    client->session.reply.uses_headroom = true;
    if (client_unsent_bytes(client) <= STEP_BYTES) return;
    uint64_t bytes = client_output_memory(client);
    client_count_results(client, bytes);
    if (!account_has_room(bytes)) client->unread_requests++;
}

bool client_has_results(const struct client *client) {
    const struct reply_writer *reply = &client->session.reply;
    return reply->uses_headroom || (client->is_in_command && reply->is_of_write);
}

static bool results_fill_process(const struct network *network) {
    return room_result_bytes(network) > ledger_bound(LEDGER_CLIENTS) && ledger_headroom(1) == 0;
}

static bool has_grown(struct client_sums *sums) {
    int64_t charged = ledger_thread_bytes(LEDGER_CLIENTS);
    bool has_stepped = charged - sums->least_charged >= STEP_BYTES;
    if (has_stepped || charged < sums->least_charged) sums->least_charged = charged;
    sums->must_look |= has_stepped;
    return has_stepped;
}

/* One command may push to thousands of clients, and can't wait for them to read. */
bool client_fills_account(struct client *client) {
    struct client_sums *sums = &client->worker->sums;
    size_t bound = ledger_bound(LEDGER_CLIENTS);
    if (LIKELY(bound == 0)) return false;
    if (client_unsent_bytes(client) > STEP_BYTES && session_is_subscriber(&client->session))
        atomic_store(&client->worker->network->room.has_lagging_subscriber, true);
    if (has_grown(sums) || sums->is_account_full)
        sums->is_account_full =
            room_is_short(client->worker->network) && ledger_headroom(bound / 16) < bound / 16;
    return sums->is_account_full && is_counted(client) && !client_has_results(client) &&
           !client->session.is_no_evict &&
           client_unsent_bytes(client) + client->session.behind.len > SMALL_BYTES;
}

/* A client may send a whole pipeline before it reads. Waiting then only piles up its input. */
bool client_must_read_first(const struct client *client, size_t input_bytes) {
    size_t unsent = client_unsent_bytes(client);
    return unsent > STEP_BYTES && input_bytes < unsent &&
           input_bytes < ledger_bound(LEDGER_CLIENTS) / 8 && is_counted(client) &&
           !account_has_room(client_output_memory(client));
}

uint64_t client_count_bound(bool is_encrypted) {
    size_t bound = ledger_bound(LEDGER_CLIENTS);
    if (bound == 0) return UINT64_MAX;
    return bound / 2 / (mem_good_size(sizeof(struct client)) + (is_encrypted ? TLS_BYTES : 0));
}

const char *client_bound_remark(void) {
    return ledger_bound(LEDGER_CLIENTS) == 0 ? "" : " or the memory that is left for clients";
}

/* -- the limit -- */

void network_limit_client_memory(struct network *network) {
    ASSERT_PARKED();
    int64_t option = network->options->max_memory_clients;
    uint64_t limit = (uint64_t)option;
    if (option < 0) { // Percent of maxmemory; if that is not set, no limit.
        uint64_t max_memory = network->types->memory.max_bytes;
        limit = (uint64_t)((double)max_memory / 100 * (double)-option);
    }
    if (limit != 0 && limit < LIMIT_MIN) limit = LIMIT_MIN;
    network->client_memory_limit = limit;
    if (limit != 0) count_all(network);
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        for (struct client *client = network->workers[i].clients; client != NULL;
             client = client->next)
            socket_memory_limit(client);
    }
}

bool client_output_may_grow(const struct client *client) {
    struct network *network = client->worker->network;
    uint64_t growth = client_output_memory(client);
    uint64_t clients_limit = network->client_memory_limit;
    uint64_t evictable = 0;
    // Both leave room for the commands of others.
    return (clients_limit == 0 || sum_all(network, &evictable) + growth < clients_limit / 2) &&
           account_has_room(growth);
}

/* -- eviction -- */

struct candidate {
    struct client *client;
    uint64_t weight;
};

static int compare_heaviest_first(const void *a, const void *b) {
    const struct candidate *first = a;
    const struct candidate *second = b;
    return (first->weight < second->weight) - (first->weight > second->weight);
}

/* Returns the clients that may be closed, the heaviest first. Free the array with mem_free. */
static struct candidate *list_heaviest(struct network *network, uint64_t idle_steps_max,
                                       uint32_t *out_count) {
    struct candidate *list = mem_alloc((atomic_load(&network->client_count) + 1) * sizeof(*list));
    uint64_t now_ms = clock_monotonic_ms();
    uint32_t count = 0;
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        for (struct client *client = network->workers[i].clients; client != NULL;
             client = client->next) {
            if (!client->is_counted_evictable) continue;
            uint64_t active_ms = client->session.active_ms;
            uint64_t steps = now_ms > active_ms ? (now_ms - active_ms) / IDLE_STEP_MS : 0;
            if (steps > idle_steps_max) steps = idle_steps_max;
            list[count++] = (struct candidate){client, client->counted_bytes * (1 + steps)};
        }
    }
    qsort(list, count, sizeof(*list), compare_heaviest_first);
    *out_count = count;
    return list;
}

void client_note_evicted(struct worker *worker, struct client *client) {
    struct buffer line = {0};
    session_host_describe(&worker->network->host, &client->session, &line);
    log_notice("Evicting client: %.*s", (int)line.len, (const char *)line.data);
    buffer_deinit(&line);
    worker->stats.evicted++;
}

static void evict(struct worker *worker, struct client *client) {
    client_note_evicted(worker, client);
    session_host_kill(&worker->network->host, &client->session, NULL);
    count(client);
}

static bool is_over_limit(struct network *network) {
    uint64_t evictable = 0;
    // Clients that may not be closed can exceed the limit for long: then there is nothing to do.
    return network->client_memory_limit != 0 &&
           sum_all(network, &evictable) > network->client_memory_limit && evictable > 0;
}

static void evict_for_limit(struct worker *worker) {
    uint32_t count = 0;
    if (!is_over_limit(worker->network)) return;
    struct candidate *list = list_heaviest(worker->network, 0, &count);
    for (uint32_t i = 0; i < count && is_over_limit(worker->network); i++)
        evict(worker, list[i].client);
    mem_free(list);
}

/* The first request that finds no room is the one whose result has filled the account. */
static bool ignores_results(const struct client *client, uint64_t now_ms) {
    return client->result_bytes > 0 && !client->is_in_command &&
           (client->unread_requests > 1 || now_ms > client->session.active_ms + STALLED_MS);
}

/* Otherwise the kernel would end the process, with the results of all clients. */
static void evict_for_process(struct worker *worker) {
    uint32_t count = 0;
    if (!results_fill_process(worker->network)) return;
    struct candidate *list = list_heaviest(worker->network, IDLE_STEPS_MAX, &count);
    uint64_t now_ms = clock_monotonic_ms();
    uint32_t index = 0;
    while (index < count && !ignores_results(list[index].client, now_ms))
        index++;
    if (index < count) evict(worker, list[index].client);
    mem_free(list);
}

static void evict_parked(struct worker *worker) {
    struct network *network = worker->network;
    for (uint32_t i = 0; i < network->host.worker_count; i++)
        worker_free_spares(&network->workers[i]);
    count_all(network);
    evict_for_limit(worker);
    evict_for_process(worker);
}

void client_evict_heaviest(struct worker *worker) {
    struct client_sums *sums = &worker->sums;
    if (LIKELY(worker->network->client_memory_limit == 0 && ledger_bound(LEDGER_CLIENTS) == 0))
        return;
    bool looks = has_grown(sums) || sums->must_look;
    sums->must_look = false;
    struct network *network = worker->network;
    if (looks && room_is_short(network)) worker_free_spares(worker);
    if (!is_over_limit(network) && !(looks && results_fill_process(network))) return;
    dispatch_exclusive_begin(worker->dispatch);
    evict_parked(worker);
    dispatch_exclusive_end(worker->dispatch);
}

void client_evict_if_grown(struct worker *worker) {
    if (LIKELY(worker->network->client_memory_limit == 0 && ledger_bound(LEDGER_CLIENTS) == 0))
        return;
    has_grown(&worker->sums);
    if (worker->sums.must_look) client_evict_heaviest(worker);
}

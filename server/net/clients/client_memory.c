/* How much memory clients use. If all together exceed maxmemory-clients, or the clients' account of
 * the ledger nears its bound, those with the most memory are closed. At the bound, memory counts
 * for more the longer its client has neither sent nor read.
 *
 * While there is a limit, each worker keeps the sum of its clients and updates it after each read
 * or write. It reads the ledger whenever its share of the account has grown by a step. A worker that
 * finds either too high parks everybody, counts again and closes clients: they may belong to other
 * workers.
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
}

void client_forget_memory(struct client *client) {
    set_counted(client, 0, false);
    client_forget_results(client);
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

/* Without running commands: they may be making data, and end by themselves. */
static uint64_t account_bytes(void) {
    struct ledger_totals totals;
    ledger_read(&totals);
    size_t bytes = totals.bytes[LEDGER_CLIENTS];
    return bytes > totals.command_bytes ? bytes - totals.command_bytes : 0;
}

/* Leaves room for the commands of others. */
static bool account_has_room(uint64_t growth) {
    uint64_t bound = ledger_bound(LEDGER_CLIENTS);
    return bound == 0 || account_bytes() + growth < bound / 2;
}

void client_keep_results(struct client *client) {
    if (LIKELY(ledger_bound(LEDGER_CLIENTS) == 0) || !is_counted(client)) return;
    client->session.reply.uses_headroom = true;
    if (client_unsent_bytes(client) <= STEP_BYTES) return;
    uint64_t bytes = client_output_memory(client);
    client_count_results(client, bytes);
    if (!account_has_room(bytes)) client->unread_requests++;
}

static bool has_results(const struct client *client) {
    const struct reply_writer *reply = &client->session.reply;
    return reply->uses_headroom || (client->is_in_command && reply->is_of_write);
}

static uint64_t result_bytes(const struct network *network) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < network->host.worker_count; i++)
        bytes += atomic_load_explicit(&network->workers[i].sums.result_bytes, memory_order_relaxed);
    return bytes;
}

/* The part of the account that the bound applies to. */
static uint64_t bounded_bytes(const struct network *network) {
    uint64_t bytes = account_bytes();
    uint64_t results = result_bytes(network);
    return bytes > results ? bytes - results : 0;
}

static bool results_fill_process(const struct network *network) {
    return result_bytes(network) > ledger_bound(LEDGER_CLIENTS) && ledger_headroom(1) == 0;
}

/* Closing begins an eighth below the bound, since other workers go on until they are parked. */
static uint64_t account_excess(const struct network *network) {
    uint64_t allowed = ledger_bound(LEDGER_CLIENTS) / 8 * 7;
    uint64_t bytes = allowed == 0 ? 0 : bounded_bytes(network);
    return bytes > allowed ? bytes - allowed : 0;
}

static bool has_grown(struct client_sums *sums) {
    int64_t charged = ledger_thread_bytes(LEDGER_CLIENTS);
    bool has_stepped = charged - sums->least_charged >= STEP_BYTES;
    if (has_stepped || charged < sums->least_charged) sums->least_charged = charged;
    sums->must_look |= has_stepped;
    return has_stepped;
}

/* One command may push to thousands of clients, and nobody can be parked within it. */
bool client_fills_account(struct client *client) {
    struct client_sums *sums = &client->worker->sums;
    size_t bound = ledger_bound(LEDGER_CLIENTS);
    if (LIKELY(bound == 0)) return false;
    if (has_grown(sums) || sums->is_account_full)
        sums->is_account_full = bounded_bytes(client->worker->network) > bound;
    return sums->is_account_full && is_counted(client) && !has_results(client) &&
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

static void evict(struct worker *worker, struct client *client) {
    struct buffer line = {0};
    session_host_describe(&worker->network->host, &client->session, &line);
    log_notice("Evicting client: %.*s", (int)line.len, (const char *)line.data);
    buffer_deinit(&line);
    worker->stats.evicted++;
    session_host_kill(&worker->network->host, &client->session, NULL);
    count(client);
}

static bool is_over_limit(struct network *network) {
    uint64_t evictable = 0;
    // Clients that may not be closed can exceed the limit for long: then there is nothing to do.
    return network->client_memory_limit != 0 &&
           sum_all(network, &evictable) > network->client_memory_limit && evictable > 0;
}

/* Memory of clients that are closed already, and that their workers are about to free. */
static uint64_t leaving_bytes(const struct network *network) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        const struct worker *worker = &network->workers[i];
        for (const struct client *client = worker->dying; client != NULL; client = client->next)
            bytes += client_memory(client);
        for (const struct client *client = worker->clients; client != NULL; client = client->next)
            bytes += client->session.close_now ? client_memory(client) : 0;
    }
    return bytes;
}

static void evict_for_limit(struct worker *worker) {
    uint32_t count = 0;
    if (!is_over_limit(worker->network)) return;
    struct candidate *list = list_heaviest(worker->network, 0, &count);
    for (uint32_t i = 0; i < count && is_over_limit(worker->network); i++)
        evict(worker, list[i].client);
    mem_free(list);
}

/* A client in the middle of a large request should outlive smaller ones that have stalled. */
static void evict_for_bound(struct worker *worker) {
    uint64_t excess = account_excess(worker->network);
    uint64_t freed = leaving_bytes(worker->network);
    uint32_t count = 0;
    if (freed >= excess) return;
    struct candidate *list = list_heaviest(worker->network, IDLE_STEPS_MAX, &count);
    for (uint32_t i = 0; i < count && freed < excess; i++) {
        uint64_t bytes = list[i].client->counted_bytes;
        if (bytes <= sizeof(struct client) + SMALL_BYTES || has_results(list[i].client)) continue;
        freed += bytes;
        evict(worker, list[i].client);
    }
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
    evict_for_bound(worker);
    evict_for_process(worker);
}

void client_evict_heaviest(struct worker *worker) {
    struct client_sums *sums = &worker->sums;
    if (LIKELY(worker->network->client_memory_limit == 0 && ledger_bound(LEDGER_CLIENTS) == 0))
        return;
    bool looks = has_grown(sums) || sums->must_look;
    sums->must_look = false;
    struct network *network = worker->network;
    bool is_over_bound = looks && (account_excess(network) > 0 || results_fill_process(network));
    if (!is_over_limit(network) && !is_over_bound) return;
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

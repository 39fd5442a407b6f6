#include "server/observe/memory_figures.h"

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/cluster/cluster.h"
#include "server/dispatch/session/tracking.h"
#include "server/keyspace/counts.h"
#include "server/observe/observe_internal.h"
#include "server/replication/replication.h"

static void add_keys(void *sum, unsigned db, const struct key_counts *counts) {
    (void)db;
    *(uint64_t *)sum += (uint64_t)counts->keys;
}

static uint64_t count_keys(const struct observer_options *options) {
    uint64_t keys = 0;
    counts_read_all(options->databases, add_keys, &keys);
    return keys;
}

static uint64_t without(uint64_t bytes, uint64_t part) {
    return bytes > part ? bytes - part : 0;
}

/* Returns the resident bytes of the process. */
static uint64_t read_allocator(struct observer *observer, uint64_t used, struct mem_stats *out) {
    enum { AGE_MAX_MS = 100, CHANGE_MAX_BYTES = 256 << 10 };
    struct memory_reading *reading = observer_memory_reading(observer);
    uint64_t now_ms = clock_monotonic_ms();
    pthread_mutex_lock(&reading->lock);
    uint64_t change = without(used, reading->used_bytes) + without(reading->used_bytes, used);
    if (now_ms >= reading->good_until_ms || change > CHANGE_MAX_BYTES) {
        mem_stats_read(&reading->allocator);
        reading->process_bytes = mem_resident_bytes();
        reading->used_bytes = used;
        reading->good_until_ms = now_ms + AGE_MAX_MS;
    }
    *out = reading->allocator;
    uint64_t process_bytes = reading->process_bytes;
    pthread_mutex_unlock(&reading->lock);
    return process_bytes;
}

void memory_figures_forget(struct observer *observer) {
    struct memory_reading *reading = observer_memory_reading(observer);
    pthread_mutex_lock(&reading->lock);
    reading->good_until_ms = 0;
    pthread_mutex_unlock(&reading->lock);
}

void memory_figures_read(struct observer *observer, struct memory_figures *out) {
    const struct observer_options *options = observer_options(observer);
    struct mem_stats memory;
    struct ledger_totals ledger;
    struct tracking_stats tracking;
    ledger_read(&ledger);
    uint64_t process_bytes = read_allocator(observer, ledger.used_bytes, &memory);
    tracking_stats_read(options->modules->dispatcher, &tracking);
    *out = (struct memory_figures){
        .used = ledger.used_bytes,
        .startup = options->memory_at_start,
        .tracking = tracking.bytes,
        .tables = databases_table_bytes(options->databases),
        .growth = databases_growth_bytes(options->databases),
        .keys = count_keys(options),
        .allocated = memory.allocated_bytes,
        .active = memory.active_bytes,
        .resident = memory.resident_bytes,
        .muzzy = memory.muzzy_bytes,
        .process = process_bytes,
    };
    // A sentinel lacks these.
    if (options->modules->replication != NULL) {
        struct replication_memory stream = replication_memory(options->modules->replication);
        out->backlog = stream.backlog_bytes;
        out->replica_links = stream.replica_bytes;
    }
    if (options->modules->cluster != NULL)
        out->cluster_links = cluster_link_bytes(options->modules->cluster);
    out->peak = observer_note_peak(observer, out->used);
    for (int i = 0; i < LEDGER_ACCOUNT_COUNT; i++)
        out->accounts[i] = ledger.bytes[i];
    out->clients = without(ledger.bytes[LEDGER_CLIENTS],
                           ledger.command_bytes + out->tracking + out->cluster_links);
    out->data = without(ledger.bytes[LEDGER_DATA], out->startup + out->tables);
    out->overhead = out->used - out->data;
}

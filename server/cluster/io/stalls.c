/* Stops the bus's thread while the server is stalled (adr/0067).
 *
 * The other nodes take heartbeats as proof that this node serves clients. So the bus's thread posts
 * a *probe* to each worker, and with appendfsync always it also watches the durable offset. While
 * one of them makes no progress, the thread waits too. To the other nodes, and to the bus itself
 * afterwards, that looks like a suspended process.
 */
#include <time.h>

#include "server/aof/aof.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/dispatch/progress.h"
#include "server/journal/journal.h"
#include "server/net/network.h"
#include "server/replication/replication.h"
#include "server/waiting/session_host.h"

enum {
    STALL_MS = 250, /* No progress for longer is a stall. */
    POLL_MS = 10,
    /* A probe wakes every worker, so a node without writes is probed less often. */
    IDLE_PROBES_PER_TIMEOUT = 8,
    IDLE_PROBE_MAX_MS = 1000,
};

static void answer_probe(void *arg) {
    struct stall_watch *watch = arg;
    atomic_fetch_sub(&watch->unanswered, 1);
}

static void probe_if_due(struct cluster *cluster, uint64_t now_ms) {
    struct command_modules *modules = cluster->made_of.modules;
    struct stall_watch *watch = &cluster->io.stalls;
    struct replication_facts facts;
    replication_facts_read(modules->replication, &facts);
    uint64_t idle_ms = cluster->options->node_timeout_ms / IDLE_PROBES_PER_TIMEOUT;
    if (idle_ms > IDLE_PROBE_MAX_MS) idle_ms = IDLE_PROBE_MAX_MS;
    if (facts.offset == watch->repl_offset && now_ms - watch->progress_ms < idle_ms) return;
    watch->repl_offset = facts.offset;
    watch->progress_ms = now_ms;
    watch->durable_position = aof_disk_position(modules->aof);
    watch->awaits_disk = watch->durable_position < journal_log_position(modules->journal);
    atomic_store(&watch->unanswered, modules->host->worker_count);
    for (uint32_t i = 0; i < modules->host->worker_count; i++)
        session_host_post_worker(modules->host, i, answer_probe, watch);
}

static bool is_probe_answered(const struct cluster *cluster) {
    const struct stall_watch *watch = &cluster->io.stalls;
    return atomic_load(&watch->unanswered) == 0 &&
           (!watch->awaits_disk ||
            aof_disk_position(cluster->made_of.modules->aof) != watch->durable_position);
}

/* A replica that runs a long command of its primary makes progress, and must stay in the in-sync set. */
static bool is_applying_stream(struct cluster *cluster) {
    struct stall_watch *watch = &cluster->io.stalls;
    uint64_t before_us = watch->applying_us;
    watch->applying_us = replication_applying_us(cluster->made_of.modules->replication);
    return watch->applying_us != 0 && watch->applying_us != before_us;
}

static bool is_stalled(struct cluster *cluster) {
    struct stall_watch *watch = &cluster->io.stalls;
    uint64_t now_ms = clock_monotonic_ms();
    if (is_probe_answered(cluster)) {
        probe_if_due(cluster, now_ms);
        return false;
    }
    if (dispatch_progresses_while_parked(cluster->made_of.node_worker,
                                         &watch->stopped_world_progress) ||
        is_applying_stream(cluster) || atomic_load(&watch->is_excused) ||
        now_ms < atomic_load(&watch->excused_until_ms))
        watch->progress_ms = now_ms;
    return now_ms - watch->progress_ms > STALL_MS &&
           atomic_load(&cluster->shared.phase) != CLUSTER_STOPPING;
}

/* A silent node may be replaced without noticing it. A write that has not run can then be redirected. */
static void hold_writes(struct cluster *cluster, bool is_held) {
    struct command_modules *modules = cluster->made_of.modules;
    dispatcher_set_admission(modules->dispatcher, ADMISSION_STALLED, is_held);
    if (!is_held) session_host_wake(modules->host, WAKE(WAIT_PAUSE));
}

static void release_writes(void *arg) {
    struct cluster *cluster = arg;
    network_end_doubt(cluster->made_of.modules->network);
    hold_writes(cluster, false);
}

/* A forced failover may have replaced this node even during a short stall. So the bus first reads the
 * messages that have arrived meanwhile. */
static void release_writes_soon(struct cluster *cluster) {
    struct stall_watch *watch = &cluster->io.stalls;
    if (watch->release_timer == NULL)
        watch->release_timer = loop_timer_create(cluster->loop, release_writes, cluster);
    loop_timer_start(watch->release_timer, POLL_MS, 0);
}

void stalls_wait(struct cluster *cluster) {
    const struct stall_watch *watch = &cluster->io.stalls;
    if (!is_stalled(cluster)) return;
    bool can_be_replaced = atomic_load(&cluster->shared.certain_until_ms) != UINT64_MAX;
    bool is_logged = false;
    bool is_in_doubt = false;
    if (can_be_replaced) hold_writes(cluster, true);
    do {
        uint64_t stall_ms = clock_monotonic_ms() - watch->progress_ms;
        if (!is_logged && stall_ms > cluster->options->node_timeout_ms / 2) {
            is_logged = true;
            log_warning("%s has made no progress for %llu ms. This node sends no heartbeats until "
                        "it does.",
                        atomic_load(&watch->unanswered) > 0 ? "A worker" : "The append-only file",
                        (unsigned long long)stall_ms);
        }
        if (!is_in_doubt && clock_monotonic_ms() > atomic_load(&cluster->shared.certain_until_ms)) {
            is_in_doubt = true;
            network_disown_unfed(cluster->made_of.modules->network);
        }
        nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    } while (is_stalled(cluster));
    if (can_be_replaced) release_writes_soon(cluster);
}

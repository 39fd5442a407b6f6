/* INFO stats: how busy the workers are, how long requests wait, and what has gone to the pool. */
#include <stdio.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/dispatch/execution/offload.h"
#include "server/net/clients/client_internal.h"

enum { UTILIZATION_PERIOD_MS = 1000 };

void worker_sample_utilization(struct worker *worker) {
    struct worker_utilization *last = &worker->utilization;
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms - last->sampled_ms < UTILIZATION_PERIOD_MS) return;
    uint64_t ticks = clock_ticks();
    uint64_t busy_ticks = loop_stats_read(worker->loop).busy_ticks;
    if (last->ticks != 0 && ticks > last->ticks)
        last->ratio = (double)min_u64(busy_ticks - last->busy_ticks, ticks - last->ticks) /
                      (double)(ticks - last->ticks);
    last->ticks = ticks;
    last->busy_ticks = busy_ticks;
    last->sampled_ms = now_ms;
}

/* A worker that has missed its timer is in the middle of a long piece of work. */
static double utilization_of(const struct worker *worker) {
    uint64_t sampled_ms = worker->utilization.sampled_ms;
    bool is_stuck =
        sampled_ms != 0 && clock_monotonic_ms() > sampled_ms + UINT64_C(3) * UTILIZATION_PERIOD_MS;
    return is_stuck ? 1 : worker->utilization.ratio;
}

struct scheduling_sample {
    double utilization_avg;
    double utilization_max;
    struct metric_series busy_seconds;
    uint64_t wait_count;
    uint64_t wait_us;
    uint64_t longest_wait_us;
    struct metric_histogram waits;
    uint64_t yield_count;
    uint64_t suspended_count;
    uint64_t offloaded_count;
    struct offload_stats offloads;
    uint32_t pool_threads;
};

static uint64_t us_of(uint64_t ticks) {
    return (uint64_t)((double)ticks / clock_ticks_per_us());
}

/* The worker keeps counting meanwhile. */
static void add_worker_scheduling(struct scheduling_sample *sample, const struct worker *worker) {
    const struct worker_stats *stats = &worker->stats;
    char label[16];
    snprintf(label, sizeof(label), "%u", worker->index);
    metric_series_add(&sample->busy_seconds, label,
                      (double)us_of(loop_stats_read(worker->loop).busy_ticks) / 1e6);
    uint64_t short_count = stats->wait_count;
    sample->wait_count += short_count;
    for (unsigned i = 0; i < METRIC_HISTOGRAM_BUCKETS; i++) {
        uint64_t count = stats->long_waits[i];
        sample->waits.counts[i] += count;
        short_count = sub_or_zero(short_count, count);
    }
    metric_histogram_add(&sample->waits, SHORT_WAIT_US / 1e6, short_count);
    sample->wait_us += us_of(stats->wait_ticks);
    sample->longest_wait_us = max_u64(sample->longest_wait_us, us_of(stats->longest_wait_ticks));
    sample->yield_count += stats->yields;
    sample->suspended_count += stats->suspended;
    sample->offloaded_count += stats->offloaded;
}

static void read_scheduling(void *state, struct metric_samples *out) {
    const struct network *network = state;
    struct scheduling_sample *sample = metric_samples_add(out, NULL);
    for (uint32_t i = 0; i < network->host.worker_count; i++) {
        double utilization = utilization_of(&network->workers[i]);
        sample->utilization_avg += utilization / network->host.worker_count;
        if (utilization > sample->utilization_max) sample->utilization_max = utilization;
        add_worker_scheduling(sample, &network->workers[i]);
    }
    sample->waits.sum = (double)sample->wait_us / 1e6;
    sample->offloads = offload_stats_read(network->dispatcher);
    sample->pool_threads = pool_thread_count(dispatcher_pool(network->dispatcher));
}

#define OF(member) METRIC_VALUE(struct scheduling_sample, member)
static const struct metric rows[] = {
    {.name = "worker_utilization_avg",
     .value = OF(utilization_avg),
     .unit = UNIT_RATIO,
     .help = "Share of the last second in which the workers were busy, on average: 0 to 1."},
    {.name = "worker_utilization_max",
     .value = OF(utilization_max),
     .unit = UNIT_RATIO,
     .help = "Share of the last second in which the busiest worker was busy: 0 to 1."},
    {.name = "worker_*_busy",
     .open_name = "worker_busy",
     .label = "worker",
     .value = OF(busy_seconds),
     .type = METRIC_COUNTER,
     .unit = UNIT_SECONDS,
     .decimals = 6,
     .is_open_only = true,
     .help = "Time in which a worker was not waiting for events."},
    {.name = "request_waits",
     .value = OF(wait_count),
     .type = METRIC_COUNTER,
     .help = "Number of waits that request_wait_usec covers: one for each socket read, pipeline "
             "time slice, suspension and offload."},
    {.name = "request_wait_usec",
     .open_name = "request_wait",
     .value = OF(wait_us),
     .type = METRIC_COUNTER,
     .unit = UNIT_MICROSECONDS,
     .help = "Time that requests have waited for their worker, for a long command or for the "
             "thread pool."},
    {.name = "request_wait_max_usec",
     .open_name = "request_wait_max",
     .value = OF(longest_wait_us),
     .unit = UNIT_MICROSECONDS,
     .help = "The longest time that a request has waited before it ran. Waits below 100 "
             "microseconds are not counted."},
    {.name = "request_wait_duration",
     .value = OF(waits),
     .unit = UNIT_SECONDS,
     .is_open_only = true,
     .help = "How long requests have waited before they ran. Waits below 100 microseconds count as "
             "100."},
    {.name = "pipeline_yields",
     .value = OF(yield_count),
     .type = METRIC_COUNTER,
     .help = "Times that a pipeline used up its time slice and let other clients run."},
    {.name = "suspended_requests",
     .value = OF(suspended_count),
     .type = METRIC_COUNTER,
     .help = "Requests that had to wait because a long command held their slots."},
    {.name = "offloaded_requests",
     .value = OF(offloaded_count),
     .type = METRIC_COUNTER,
     .help = "Commands, transactions and scripts that have run on the thread pool."},
    {.name = "offloaded_requests_running",
     .value = OF(offloads.running_count),
     .help = "Requests that are running on the thread pool."},
    {.name = "offloaded_requests_waiting",
     .value = OF(offloads.waiting_count),
     .help = "Offloaded requests that are waiting for a thread or for their slots."},
    {.name = "pool_threads",
     .value = OF(pool_threads),
     .help = "Threads that the thread pool has started, for offloaded requests and for search."},
    METRIC_END,
};
#undef OF

static const struct metric_group group = {
    .section = METRIC_SECTION_STATS,
    .order = 200,
    .rows = rows,
    .sample_size = sizeof(struct scheduling_sample),
    .read = read_scheduling,
};

const struct metric_group *const scheduling_metrics[] = {&group, NULL};

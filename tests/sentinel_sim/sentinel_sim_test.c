/* Runs seeds of the sentinels' simulation, in as many processes as there are for it: sentinels and
 * data nodes restart, stand still and are cut off at any moment (18.3m of spec/sentinel.md).
 *
 * DUNLIN_SIM_FIRST, DUNLIN_SIM_COUNT: which seeds. DUNLIN_SIM_TRACE=1: every event, to standard
 * error.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "tests/sentinel_sim/sim.h"

#define SECONDS(n) ((uint64_t)(n)*1000)
#define WORKERS 2u
#define SEED_FIRST 1u
#define SEED_COUNT 1000u

static uint64_t number_from_environment(const char *name, uint64_t fallback) {
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : fallback;
}

static struct sim_options options_of(uint64_t seed, bool prints_trace) {
    return (struct sim_options){
        .seed = seed,
        .sentinel_count = seed % 3 == 0 ? 5 : 3,
        .node_count = 2 + (uint32_t)(seed % 4),
        .down_after_ms = 1000 + seed % 5 * 1000,
        .failover_timeout_ms = 5000 + seed % 7 * 3000,
        .parallel_syncs = 1 + (uint32_t)(seed % 2),
        .fast_failover = seed % 4 == 1,
        .has_unfit_replica = seed % 5 == 0 && seed % 4 > 0,
        .needs_replicas = seed % 2 == 0,
        .has_templates = seed % 11 < 6,
        .prints_trace = prints_trace,
    };
}

static void add_counts(struct sim_counts *total, const struct sim *sim) {
    struct sim_counts counts = sim_counts_view(sim);
    total->steps += counts.steps;
    total->requests += counts.requests;
    total->elections += counts.elections;
    total->failovers += counts.failovers;
    total->crashes += counts.crashes;
    total->writes += counts.writes;
    total->lost_writes += counts.lost_writes;
}

/* Clients write to every node that calls itself a primary, so a second one must not last. */
static bool keeps_one_primary(struct sim *sim, uint64_t bound_ms) {
    return sim_run_until_agreed(sim, bound_ms) && sim_run(sim, SECONDS(15)) &&
           sim_run_until_agreed(sim, bound_ms);
}

/* Two minutes of trouble; then all agree within a bound that follows from the time-outs. */
static bool run_seed(uint64_t seed, bool prints_trace, struct sim_counts *total) {
    struct sim_options options = options_of(seed, prints_trace);
    struct sim *sim = sim_create(&options);
    uint64_t bound_ms = 4 * options.failover_timeout_ms + SECONDS(60);
    bool is_fine = sim_run_until_agreed(sim, SECONDS(30));
    if (is_fine) {
        sim_set_faults(sim, true);
        is_fine = sim_run(sim, SECONDS(120));
        sim_set_faults(sim, false);
        is_fine = is_fine && keeps_one_primary(sim, bound_ms);
    }
    add_counts(total, sim);
    if (!is_fine) {
        sim_print_trace(sim);
        sim_print_state(sim);
        fprintf(stderr, "seed %" PRIu64 ", %.1f s: %s\n", seed, (double)sim_now_ms(sim) / 1000,
                sim_failure_view(sim));
    }
    sim_destroy(sim);
    return is_fine;
}

/* Seeds above SEED_COUNT that once failed. 3280: two nodes followed each other, and the one without
 * data was the only one that could have been promoted. */
static const uint64_t failed_once[] = {3280};

/* Every WORKERS-th seed. Returns how many broke. */
static int run_seeds(uint64_t first, uint64_t count, unsigned worker, bool prints_trace) {
    struct sim_counts total = {0};
    int broken = 0;
    for (size_t i = worker; i < sizeof(failed_once) / sizeof(failed_once[0]); i += WORKERS)
        broken += !run_seed(failed_once[i], false, &total);
    for (uint64_t i = worker; i < count && broken < 3; i += WORKERS)
        broken += !run_seed(first + i, prints_trace, &total);
    printf("worker %u: %" PRIu64 " steps, %" PRIu64 " requests, %" PRIu64 " elections, %" PRIu64
           " promotions, %" PRIu64 " crashes, %" PRIu64 " writes, %" PRIu64 " of them lost\n",
           worker, total.steps, total.requests, total.elections, total.failovers, total.crashes,
           total.writes, total.lost_writes);
    return broken;
}

int main(void) {
    uint64_t first = number_from_environment("DUNLIN_SIM_FIRST", SEED_FIRST);
    uint64_t count = number_from_environment("DUNLIN_SIM_COUNT", SEED_COUNT);
    bool prints_trace = number_from_environment("DUNLIN_SIM_TRACE", 0) != 0;
    uint64_t start_ms = clock_monotonic_ms();
    pid_t children[WORKERS];
    for (unsigned worker = 0; worker < WORKERS; worker++) {
        children[worker] = fork();
        if (children[worker] < 0) {
            perror("fork");
            return 1;
        }
        if (children[worker] != 0) continue;
        int broken = run_seeds(first, count, worker, prints_trace);
        fflush(NULL);
        _exit(broken == 0 ? 0 : 1);
    }
    int broken = 0;
    for (unsigned worker = 0; worker < WORKERS; worker++) {
        int how = 0;
        if (waitpid(children[worker], &how, 0) < 0 || how != 0) broken = 1;
    }
    printf("seeds %" PRIu64 " to %" PRIu64 ": %s, %.1f s\n", first, first + count - 1,
           broken ? "BROKEN" : "fine", (double)(clock_monotonic_ms() - start_ms) / 1000);
    return broken;
}

/* Runs seeds of the simulation in several processes.
 *
 *   sim_test                     the seeds of every commit, and the large cluster
 *   DUNLIN_SIM_FIRST, DUNLIN_SIM_COUNT   another range of seeds
 *   DUNLIN_SIM_ONLY=power-cut    only this, again and again: see deeds[]; or bootstrap, neighbours,
 *                                moves
 *   DUNLIN_SIM_TRACE=1           prints everything that happens (take one seed)
 *   DUNLIN_SIM_LARGE=20          so many large clusters; 0 leaves them out
 *   DUNLIN_SIM_WORKERS=8         so many processes
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/compiler.h"
#include "server/base/rng.h"
#include "tests/sim/sim.h"

#define MINUTES(n) ((uint64_t)(n)*60000)
#define SECONDS(n) ((uint64_t)(n)*1000)
#define SEED_FIRST 1
#define SEED_COUNT 200
#define LONG_EVERY 3 /* One of so many seeds has faults for three times as long. */
/* One of so many has these, too: */
#define YEAR_EVERY 21 /* a year, */
#define BOOTSTRAP_EVERY 10
#define NEIGHBOURS_EVERY 100
#define MOVES_EVERY 10
#define WORKERS 2
#define WORKERS_MAX 64
#define LARGE_SEED 200

static uint64_t number_from_environment(const char *name, uint64_t otherwise) {
    const char *text = getenv(name);
    return text != NULL && text[0] != '\0' ? strtoull(text, NULL, 10) : otherwise;
}

static bool report(struct sim *sim, const struct sim_options *options, bool is_fine) {
    if (is_fine) return true;
    if (!options->prints_trace) sim_print_trace(sim);
    fprintf(stderr, "seed %" PRIu64 ", %u nodes: %s\n", options->seed, options->node_count,
            sim_failure_view(sim));
    return false;
}

static void add_counts(struct sim_counts *total, const struct sim *sim) {
    struct sim_counts counts = sim_counts_view(sim);
    total->steps += counts.steps;
    total->packets += counts.packets;
    total->failovers += counts.failovers;
    total->crashes += counts.crashes;
    total->torn_writes += counts.torn_writes;
    total->votes += counts.votes;
}

/* Half of the seeds; the period shares no factor with those of the other options. */
static bool is_fast(uint64_t seed) {
    return seed % 11 % 2 == 1;
}

/* Minutes with faults, then none until all nodes agree. */
static bool run_seed(uint64_t seed, bool prints_trace, struct sim_counts *total) {
    struct sim_options options = {.seed = seed,
                                  .node_count = 7,
                                  .primary_count = 3,
                                  .node_timeout_ms = 1000 + seed % 5 * 1000,
                                  .confirms_nothing = seed % 13 < 3,
                                  .partitions_reject = seed % 7 < 3,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct sim *sim = sim_create(&options);
    bool is_fine = sim_run(sim, SECONDS(20));
    sim_move_slots(sim, 5);
    is_fine = is_fine && sim_run(sim, SECONDS(10));
    sim_set_faults(sim, true);
    is_fine = is_fine && sim_run(sim, SECONDS(seed % LONG_EVERY == 2 ? 450 : 150));
    sim_set_faults(sim, false);
    is_fine = is_fine && sim_run(sim, SECONDS(90)) && sim_views_agree(sim);
    if (is_fine) sim_move_slots(sim, 5);
    is_fine = is_fine && sim_run(sim, SECONDS(30)) && sim_views_agree(sim);
    add_counts(total, sim);
    is_fine = report(sim, &options, is_fine);
    sim_destroy(sim);
    return is_fine;
}

/* Events of a year. Each was written after faults had been found in other ways. The numbers are
 * those of seeds 1 to 20 (tests of their own, see meson.build) that failed with the bus as it was
 * then. */
struct deed {
    const char *name;
    void (*run)(struct sim *sim);
};
static const struct deed deeds[] = {
    /* All except 3, 6, 15: a replica with old data, or with none, won the election. */
    {"power-cut", sim_cut_power},
    /* All: a replica took the data of the empty node at its primary's address. */
    {"lost-folder", sim_lose_folder},
    /* All: the replicas copied the missing data of their restarted primary. */
    {"lost-data", sim_lose_data},
    /* All: a replica won with the data of the shard that it came from. */
    {"moved-replica", sim_move_replica},
    /* All: one of the orders was not carried out. */
    {"failovers-in-a-row", sim_fail_over_in_a_row},
    /* All: the replica was refused votes forever (2, 3, 5, 7, ...), or a wrong one won. */
    {"missed-epoch", sim_miss_epoch},
    /* 10, 15, 20: an old primary remained beside the new one, without slots. */
    {"lost-primaries", sim_lose_primaries},
    /* All: the node was a member again after the node timeout. */
    {"forgotten-node", sim_forget_replica},
    /* All: no node knew any more where half of the keys were. */
    {"half-moved-slot", sim_die_half_moved},
    /* All: the nodes did not find each other. */
    {"new-addresses", sim_move_house},
};
enum { DEED_COUNT = sizeof(deeds) / sizeof(deeds[0]), DEEDS_A_YEAR = 12 };

/* One after the other, or one of them alone; after each the cluster must recover. */
static bool run_year(uint64_t seed, const struct deed *only, bool prints_trace,
                     struct sim_counts *total) {
    static const uint64_t timeouts_ms[] = {1000, 2000, 5000, 15000};
    struct sim_options options = {.seed = seed,
                                  .node_count = 7,
                                  .primary_count = 3,
                                  .node_timeout_ms = timeouts_ms[seed % 4],
                                  .data_never_too_old = seed % 3 == 0,
                                  .confirms_nothing = seed % 13 < 3,
                                  .replicas_stay = seed % 5 == 0,
                                  .has_seeds = true,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct rng rng;
    rng_seed(&rng, seed);
    struct sim *sim = sim_create(&options);
    bool is_fine = sim_heal(sim, MINUTES(2));
    for (int i = 0; i < DEEDS_A_YEAR && is_fine; i++) {
        const struct deed *deed = only != NULL ? only : &deeds[rng_below(&rng, DEED_COUNT)];
        deed->run(sim);
        is_fine = sim_heal(sim, MINUTES(5)) && sim_run(sim, SECONDS(20));
    }
    add_counts(total, sim);
    if (!is_fine) fprintf(stderr, "%s: ", only != NULL ? only->name : "a year");
    is_fine = report(sim, &options, is_fine);
    sim_destroy(sim);
    return is_fine;
}

/* New nodes form a cluster by themselves, while some of them crash. Up to three are spare. */
static bool run_bootstrap(uint64_t seed, bool prints_trace, struct sim_counts *total) {
    struct sim_options options = {.seed = seed,
                                  .node_count = (unsigned)(6 + seed % 2 + seed / 8 % 2 * 2),
                                  .primary_count = 3,
                                  .node_timeout_ms = 1000 + seed % 3 * 2000,
                                  .has_seeds = true,
                                  .bootstrap_expect = 6,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct rng rng;
    rng_seed(&rng, seed);
    struct sim *sim = sim_create(&options);
    bool is_fine = true;
    if (seed % 5 == 0) sim_lose_planner(sim);
    for (uint64_t i = 0; i < seed % 8 && is_fine; i++) {
        is_fine = sim_run(sim, rng_below(&rng, 1500));
        uint32_t node = (uint32_t)rng_below(&rng, options.node_count);
        sim_crash(sim, node);
        is_fine = is_fine && sim_run(sim, rng_below(&rng, 1500));
        sim_restart(sim, node);
    }
    is_fine = is_fine && sim_run_until_views_agree(sim, MINUTES(3));
    if (is_fine) sim_settle(sim);
    /* A second start changes nothing. */
    is_fine = is_fine && sim_run(sim, SECONDS(10));
    if (is_fine) sim_move_house(sim);
    is_fine = is_fine && sim_run(sim, SECONDS(10)) && sim_run_until_views_agree(sim, MINUTES(3));
    add_counts(total, sim);
    if (!is_fine) fprintf(stderr, "bootstrap: ");
    is_fine = report(sim, &options, is_fine);
    sim_destroy(sim);
    return is_fine;
}

/* Two clusters get each other's addresses, and seeds that name the nodes of both. */
static bool run_neighbours(uint64_t seed, bool prints_trace, struct sim_counts *total) {
    struct sim_options options = {.seed = seed,
                                  .node_count = 12,
                                  .primary_count = 3,
                                  .cluster_count = 2,
                                  .node_timeout_ms = 1000 + seed % 3 * 2000,
                                  .has_seeds = true,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct sim *sim = sim_create(&options);
    bool is_fine = sim_run_until_views_agree(sim, MINUTES(2)) && sim_run(sim, SECONDS(10));
    for (uint64_t i = 0; i < 4 && is_fine; i++) {
        sim_meet_strangers(sim);
        if ((seed + i) % 2 == 0) sim_move_house(sim);
        is_fine = sim_run(sim, SECONDS(1));
        sim_meet_strangers(sim);
        sim_set_faults(sim, true);
        is_fine = is_fine && sim_run(sim, SECONDS(30));
        sim_set_faults(sim, false);
        is_fine =
            is_fine && sim_run_until_views_agree(sim, MINUTES(5)) && sim_run(sim, SECONDS(10));
    }
    add_counts(total, sim);
    if (!is_fine) fprintf(stderr, "neighbours: ");
    is_fine = report(sim, &options, is_fine);
    sim_destroy(sim);
    return is_fine;
}

/* A hundred shards; ten primaries crash at once, their replicas take over, the old ones restart. */
static bool run_large(uint64_t seed, bool prints_trace) {
    struct sim_options options = {.seed = seed,
                                  .node_count = 200,
                                  .primary_count = 100,
                                  .node_timeout_ms = 15000,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct sim *sim = sim_create(&options);
    bool is_fine = sim_run_until_views_agree(sim, MINUTES(5));
    for (uint32_t i = 0; i < 10; i++)
        sim_crash(sim, i * 10);
    is_fine = is_fine && sim_run(sim, SECONDS(5));
    for (uint32_t i = 0; i < 10; i++)
        sim_restart(sim, i * 10);
    is_fine = is_fine && sim_run_until_views_agree(sim, MINUTES(5));
    is_fine = report(sim, &options, is_fine);
    struct sim_counts counts = sim_counts_view(sim);
    printf("200 nodes: %" PRIu64 " steps, %" PRIu64 " packets, %" PRIu64 " failovers\n",
           counts.steps, counts.packets, counts.failovers);
    sim_destroy(sim);
    return is_fine;
}

/* Sets of slots move as a whole, through faults of all kinds. */
static bool run_moves(uint64_t seed, bool prints_trace, struct sim_counts *total) {
    struct sim_options options = {.seed = seed,
                                  .node_count = 7,
                                  .primary_count = 3,
                                  .node_timeout_ms = 1000 + seed % 5 * 1000,
                                  .has_log = true,
                                  .has_careful_operator = true,
                                  .fast_failover = is_fast(seed),
                                  .prints_trace = prints_trace};
    struct sim *sim = sim_create(&options);
    bool is_fine = sim_run_until_views_agree(sim, MINUTES(2)) && sim_run(sim, SECONDS(10));
    if (is_fine) sim_start_moves(sim);
    is_fine = is_fine && sim_run(sim, SECONDS(30));
    sim_set_faults(sim, true);
    is_fine = is_fine && sim_run(sim, SECONDS(200));
    sim_set_faults(sim, false);
    is_fine = is_fine && sim_run(sim, SECONDS(60)) && sim_end_moves(sim, MINUTES(2)) &&
              sim_run_until_views_agree(sim, MINUTES(1));
    add_counts(total, sim);
    total->moves += sim_done_moves(sim);
    if (!is_fine) fprintf(stderr, "moves: ");
    is_fine = report(sim, &options, is_fine);
    sim_destroy(sim);
    return is_fine;
}

struct range {
    uint64_t first, count;
    uint64_t worker, workers; /* Each worker takes the seeds that leave its number as the rest. */
};

/* Seeds that have failed stay, also when they are not among those of every commit. */
static const uint64_t failed_seeds[] = {
    279,  /* The model took a primary without slots for one that serves. */
    332,  /* A primary that waited for its successor, which never found a majority. */
    1036, /* Found by the first run beyond a thousand seeds, */
    1865, /* as was this one, */
    1932, /* and this one. */
    1370, /* A primary that did not know of its replica yet took its lease for endless. */
    1886, /* Two primaries that had been replaced elected a second one for a third shard. */
    1653, /* Old reports made a failure, and the election was over before the lease. */
    2033, /* The same. */
    2416, /* The confirmed writes were on a replica that had only just joined the shard. */
    4070, /* The same. */
    1068, /* A new primary restarted from an older dump, and its replicas told no offset. */
    1173, /* The same. */
    4303, /* The same. */
    3947, /* Another winner without confirmed writes. */
    4547, /* The same. */
    3353, /* The winner did not know a new sibling, and the voters remembered an old offset. */
    1025, /* A replica with higher offsets of an abandoned history won. */
    1328, /* The same. */
    1610, /* The same. */
    1748, /* The same. */
    1209, /* Three nodes each took another one for ahead, and nobody stood. */
    1747, /* A crash came between a save and the note of it in nodes.conf. */
    2351, /* The same. */
    3145, /* The same. */
    3443, /* A replica that had missed its term, and then its primary, counted as behind a dump. */
    3155, /* A restarted primary gave way to a later term with a lower offset. */
    9750, /* Without one node's term, three positions were each ahead of the next. */
    5486, /* A winner had missed its primary's term, so its dump looked ancient. */
    9873, /* The confirmed writes were on a replica whose primary had left the shard. */
    1739, /* A replica confirmed writes, and its primary died before it had told its term. */
    2459, /* A restarted primary gave way because of its foreign dump. */
    2605, /* The same. */
    2345, /* A replica confirmed writes before it had heard of its primary's new term. */
    2717, /* A replaced primary restarted, and began a term with its successor's number. */
    1151, /* A replica that had not heard its term yet made old data of a sibling look recent. */
    2399, 2844, 2960, 3957, /* The same. */
    3002,                   /* A replica that was back after a crash still counted as ended. */
    2132,                   /* A term without writes made old data look new. */
    2246, 2390, 2397, 2522, 2606, 2726, 2819, 3112, 3647, 4685, /* Likewise. */
};

static const uint64_t failed_move_seeds[] = {
    25,  /* A replica without the new slots took over from a primary with a complete log. */
    390, /* The same. */
    29,  /* The model began a move of slots that were granted before a restart. */
    158, /* A replaced source took its slots back, and with them those of its successor. */
    193, /* Two moves and the end of a third waited for each other. */
    212, /* A replica knew its primary's new epoch, and took over without its new slots. */
    382, /* The winner did not know of the replica that had the confirmed writes. */
    560, /* A third node knew the source's new epoch with its old slots, and told the target. */
    730, /* The same, with an epoch that it had heard from a replica. */
    5290, /* A restarted replica told the source that its primary owned slots it had only announced. */
    628, /* The model told a replica of a grant, but not of the copy. */
};

static int run_failed_seeds(void) {
    struct sim_counts total = {0};
    int broken = 0;
    for (size_t i = 0; i < sizeof(failed_seeds) / sizeof(failed_seeds[0]); i++)
        broken += !run_seed(failed_seeds[i], false, &total);
    for (size_t i = 0; i < ARRAY_COUNT(failed_move_seeds); i++)
        broken += !run_moves(failed_move_seeds[i], false, &total);
    return broken;
}

/* Whether the seed runs this, too; or this alone. */
static bool is_due(const char *only, const char *name, uint64_t seed, uint64_t every) {
    return only != NULL ? strcmp(only, name) == 0 : seed % every == 0;
}

/* Returns how many seeds failed. */
static int run_seeds(const struct range *range, bool prints_trace) {
    const char *only = getenv("DUNLIN_SIM_ONLY");
    struct sim_counts total = {0};
    int broken = 0;
    for (uint64_t i = range->worker; i < range->count && broken < 3; i += range->workers) {
        uint64_t seed = range->first + i;
        if (only == NULL) broken += !run_seed(seed, prints_trace, &total);
        if (is_due(only, "bootstrap", seed, BOOTSTRAP_EVERY))
            broken += !run_bootstrap(seed, prints_trace, &total);
        if (is_due(only, "neighbours", seed, NEIGHBOURS_EVERY))
            broken += !run_neighbours(seed, prints_trace, &total);
        if (is_due(only, "moves", seed, MOVES_EVERY))
            broken += !run_moves(seed, prints_trace, &total);
        if (only == NULL && seed % YEAR_EVERY == 0)
            broken += !run_year(seed, NULL, prints_trace, &total);
        for (int j = 0; only != NULL && j < DEED_COUNT; j++)
            if (strcmp(deeds[j].name, only) == 0)
                broken += !run_year(seed, &deeds[j], prints_trace, &total);
    }
    printf("worker %" PRIu64 ": %" PRIu64 " steps, %" PRIu64 " packets, %" PRIu64
           " failovers, %" PRIu64 " crashes, %" PRIu64 " torn writes, %" PRIu64 " votes, %" PRIu64
           " moves\n",
           range->worker, total.steps, total.packets, total.failovers, total.crashes,
           total.torn_writes, total.votes, total.moves);
    return broken;
}

int main(void) {
    uint64_t first = number_from_environment("DUNLIN_SIM_FIRST", SEED_FIRST);
    uint64_t count = number_from_environment("DUNLIN_SIM_COUNT", SEED_COUNT);
    bool prints_trace = number_from_environment("DUNLIN_SIM_TRACE", 0) != 0;
    uint64_t large_count = number_from_environment("DUNLIN_SIM_LARGE", 1);
    uint64_t workers = number_from_environment("DUNLIN_SIM_WORKERS", WORKERS);
    if (workers == 0 || workers > WORKERS_MAX) workers = WORKERS;
    uint64_t start_ms = clock_monotonic_ms();

    pid_t children[WORKERS_MAX];
    for (uint64_t worker = 0; worker < workers; worker++) {
        children[worker] = fork();
        if (children[worker] < 0) {
            perror("fork");
            return 1;
        }
        if (children[worker] != 0) continue;
        struct range range = {first, count, worker, workers};
        int broken = run_seeds(&range, prints_trace);
        if (worker == 0 && count >= SEED_COUNT) broken += run_failed_seeds();
        for (uint64_t i = workers - 1 - worker; i < large_count; i += workers)
            broken += !run_large(LARGE_SEED + i, prints_trace);
        fflush(NULL);
        _exit(broken == 0 ? 0 : 1);
    }
    int broken = 0;
    for (uint64_t worker = 0; worker < workers; worker++) {
        int how = 0;
        if (waitpid(children[worker], &how, 0) < 0 || how != 0) broken = 1;
    }
    printf("seeds %" PRIu64 " to %" PRIu64 ": %s, %.1f s\n", first, first + count - 1,
           broken ? "BROKEN" : "fine", (double)(clock_monotonic_ms() - start_ms) / 1000);
    return broken;
}

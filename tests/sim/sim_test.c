/* Runs seeds of the simulation in several processes.
 *
 *   sim_test                     the seeds of every commit, and a large cluster
 *   DUNLIN_SIM_FIRST, DUNLIN_SIM_COUNT   another range of seeds
 *   DUNLIN_SIM_ONLY=power-cut    only this kind of run: see runs[] and incidents[]
 *   DUNLIN_SIM_TRACE=1           prints everything that happens (take one seed)
 *   DUNLIN_SIM_DIGEST=1          prints the digest of each run: see scripts/sim-digest
 *   DUNLIN_SIM_LARGE=20          so many large clusters; 0 leaves them out
 *   DUNLIN_SIM_FAILURES=100      a worker gives up after so many failures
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
#include "tests/sim/lasting.h"
#include "tests/sim/load.h"
#include "tests/sim/sim.h"

#define MINUTES(n) ((uint64_t)(n)*60000)
#define SECONDS(n) ((uint64_t)(n)*1000)
#define SEED_FIRST 1
#define SEED_COUNT 400
#define WORKERS 2
#define WORKERS_MAX 64
#define FAILURES_MAX 10 /* Then a worker gives up, unless DUNLIN_SIM_FAILURES says otherwise. */

struct job {
    uint64_t seed;
    const char *only; /* NULL: each kind of run in its turn. */
    bool prints_trace;
    bool records_digest;
    bool has_defaults; /* No write is confirmed, so most clusters run by gossip. */
    struct rng rng;
    struct sim_options options;
    struct sim_counts total;
};

static uint64_t number_from_environment(const char *name, uint64_t otherwise) {
    const char *text = getenv(name);
    return text != NULL && text[0] != '\0' ? strtoull(text, NULL, 10) : otherwise;
}

/* ---- Configurations ---- */

static uint32_t draw(struct job *job, uint32_t bound) {
    return (uint32_t)rng_below(&job->rng, bound);
}

static bool one_in(struct job *job, uint32_t count) {
    return draw(job, count) == 0;
}

/* The options that every kind of run draws. */
static struct sim_options *draw_options(struct job *job, uint32_t primaries, uint32_t replicas) {
    static const enum sim_confirmation confirmations[] = {
        SIM_CONFIRMS_NOTHING, SIM_CONFIRMS_NOTHING, SIM_CONFIRMS_SOME, SIM_CONFIRMS_ALL,
        SIM_CONFIRMS_ALL,     SIM_CONFIRMS_ALL,     SIM_CONFIRMS_ALL,  SIM_CONFIRMS_ALL};
    struct sim_options *options = &job->options;
    *options = (struct sim_options){.seed = job->seed,
                                    .node_count = primaries + replicas,
                                    .primary_count = primaries,
                                    .prints_trace = job->prints_trace,
                                    .records_digest = job->records_digest};
    options->node_timeout_ms = SECONDS(1 + draw(job, 3));
    options->confirmation = confirmations[draw(job, ARRAY_COUNT(confirmations))];
    if (options->confirmation == SIM_CONFIRMS_ALL && one_in(job, 2))
        options->acks_wanted = replicas >= primaries * 2 ? 1 + draw(job, 2) : 1;
    options->fast_failover = one_in(job, 2) ? SIM_FAST_AUTO : (enum sim_fast_failover)draw(job, 3);
    options->files = (enum sim_files)draw(job, 4);
    options->zone_count = one_in(job, 4) ? 3 : 0;
    options->foreign_count = one_in(job, 6) ? 1 + draw(job, options->node_count) : 0;
    options->has_other_servers = job->seed % 3 != 0;
    options->clocks_drift = one_in(job, 2);
    options->data_never_too_old = one_in(job, 3);
    options->replicas_stay = one_in(job, 3);
    options->partitions_reject = one_in(job, 2);
    if (job->has_defaults) {
        options->log_is_auto = true;
        options->confirmation = SIM_CONFIRMS_NOTHING;
        options->acks_wanted = options->foreign_count = 0;
    }
    return options;
}

static void print_options(const struct sim_options *options) {
    static const char *const confirmations[] = {"nothing", "some", "all"};
    static const char *const speeds[] = {"auto", "no", "yes"};
    static const char *const files[] = {"dump", "none", "aof", "mixed"};
    fprintf(stderr,
            "%u+%u nodes, %u without the log, timeout %" PRIu64
            " ms, confirms %s, %u acks, fast failover %s, files %s\n",
            options->primary_count, options->node_count - options->primary_count,
            options->foreign_count, options->node_timeout_ms, confirmations[options->confirmation],
            options->acks_wanted, speeds[options->fast_failover], files[options->files]);
}

/* Recovery takes a few node timeouts for each election that fails, and full synchronisations. */
static bool heal(const struct job *job, struct sim *sim) {
    return sim_heal(sim, MINUTES(2) + job->options.node_timeout_ms * 20);
}

/* ---- Kinds of runs: each creates a cluster, and says whether all went well ---- */

/* Faults of all kinds in a cluster of any kind. Then it must recover, and survive a minority's loss. */
static bool run_faults(struct job *job, struct sim **out_sim) {
    static const struct {
        uint32_t primaries, replicas;
        bool is_uneven;
    } shapes[] = {{1, 2, false}, {1, 2, false}, {3, 3, false}, {3, 3, false}, {3, 3, false},
                  {3, 6, false}, {3, 4, true},  {2, 3, true},  {1, 1, false}, {2, 2, false}};
    uint32_t shape = draw(job, ARRAY_COUNT(shapes));
    struct sim_options *options =
        draw_options(job, shapes[shape].primaries, shapes[shape].replicas);
    options->is_uneven = shapes[shape].is_uneven;
    options->kinds_change = one_in(job, 5);
    options->files_fail = one_in(job, 3);
    options->has_careful_operator = one_in(job, 2);
    bool moves_slots = options->primary_count > 1 && one_in(job, 2);
    struct sim *sim = *out_sim = sim_create(options);
    /* Some clusters meet their first faults while they found their log. */
    if ((moves_slots || !one_in(job, 4)) && !heal(job, sim)) return false;
    if (moves_slots) sim_start_moves(sim);
    sim_set_faults(sim, true);
    if (!sim_run(sim, SECONDS(one_in(job, 10) ? 150 : 40))) return false;
    if (options->files_fail && !moves_slots && one_in(job, 3)) sim_lose_folder(sim);
    sim_set_faults(sim, false);
    if ((moves_slots && !sim_end_moves(sim, MINUTES(3))) || !heal(job, sim)) return false;
    sim_lose_minority(sim);
    return heal(job, sim);
}

/* Slots migrate continuously: first without faults, then with them. Even seeds run without the log. */
static bool run_moves(struct job *job, struct sim **out_sim) {
    struct sim_options *options = draw_options(job, 3, 3);
    options->foreign_count = job->seed % 2 == 0 ? options->node_count : 0;
    struct sim *sim = *out_sim = sim_create(options);
    if (!heal(job, sim)) return false;
    sim_start_moves(sim);
    if (!sim_run(sim, SECONDS(20))) return false;
    sim_set_faults(sim, true);
    if (!sim_run(sim, SECONDS(40))) return false;
    sim_set_faults(sim, false);
    return sim_end_moves(sim, MINUTES(3)) && heal(job, sim);
}

/* Invariant 8 of the log, from 1 + 1 to 8 + 16 nodes. */
static bool run_sites(struct job *job, struct sim **out_sim) {
    uint32_t primaries = 1 + draw(job, one_in(job, 4) ? 8 : 3);
    struct sim_options *options = draw_options(job, primaries, primaries * (1 + draw(job, 2)));
    options->foreign_count = options->zone_count = options->acks_wanted = 0;
    struct sim *sim = *out_sim = sim_create(options);
    if (!heal(job, sim)) return false;
    sim_switch_sites(sim);
    return heal(job, sim);
}

static void move_some_slots(struct sim *sim) {
    sim_move_slots(sim, 5);
}

/* Incidents that a cluster meets in a year. */
static const struct incident {
    const char *name;
    void (*run)(struct sim *sim);
} incidents[] = {
    {"power-cut", sim_cut_power},
    {"lost-folder", sim_lose_folder},
    {"lost-data", sim_lose_data},
    {"lost-log-files", sim_lose_log_files},
    {"lost-minority", sim_lose_minority},
    {"moved-replica", sim_move_replica},
    {"failovers-in-a-row", sim_fail_over_in_a_row},
    {"missed-epoch", sim_miss_epoch},
    {"lost-primaries", sim_lose_primaries},
    {"forgotten-node", sim_forget_replica},
    {"moved-slots", move_some_slots},
    {"half-moved-slot", sim_die_half_moved},
    {"new-addresses", sim_change_addresses},
};
enum { DEEDS_A_YEAR = 8 };

static const struct incident *find_incident(const char *name) {
    for (size_t i = 0; name != NULL && i < ARRAY_COUNT(incidents); i++)
        if (strcmp(incidents[i].name, name) == 0) return &incidents[i];
    return NULL;
}

/* One incident after the other, or one of them repeatedly; after each the cluster must recover. */
static bool run_year(struct job *job, struct sim **out_sim) {
    static const uint64_t timeouts_ms[] = {1000, 2000, 5000, 15000};
    const struct incident *only = find_incident(job->only);
    struct sim_options *options = draw_options(job, 3, 4);
    options->node_timeout_ms = timeouts_ms[draw(job, ARRAY_COUNT(timeouts_ms))];
    options->files = one_in(job, 2) ? SIM_FILES_DUMP : SIM_FILES_AOF;
    options->foreign_count = one_in(job, 3) ? 1 + draw(job, options->node_count) : 0;
    options->has_seeds = true;
    struct sim *sim = *out_sim = sim_create(options);
    bool is_fine = heal(job, sim);
    for (int i = 0; i < DEEDS_A_YEAR && is_fine; i++) {
        const struct incident *incident =
            only != NULL ? only : &incidents[draw(job, ARRAY_COUNT(incidents))];
        if (job->prints_trace) fprintf(stderr, "incident: %s\n", incident->name);
        incident->run(sim);
        is_fine = heal(job, sim) && sim_run(sim, SECONDS(10)) && heal(job, sim);
    }
    return is_fine;
}

/* New nodes form a cluster automatically, while some of them crash. Up to three are spare. */
static bool run_bootstrap(struct job *job, struct sim **out_sim) {
    struct sim_options *options = draw_options(job, 3, 3 + draw(job, 4));
    options->files = one_in(job, 2) ? SIM_FILES_DUMP : SIM_FILES_AOF;
    options->foreign_count = 0;
    options->has_seeds = true;
    options->bootstrap_expect = 6;
    struct sim *sim = *out_sim = sim_create(options);
    if (one_in(job, 5)) sim_lose_planner(sim);
    for (uint32_t crashes = draw(job, 8); crashes > 0; crashes--) {
        uint32_t node = draw(job, options->node_count);
        sim_run(sim, draw(job, 1500));
        sim_crash(sim, node);
        sim_run(sim, draw(job, 1500));
        sim_restart(sim, node);
    }
    if (!sim_run_until_views_agree(sim, MINUTES(3))) return false;
    sim_settle(sim);
    /* A second start changes nothing. */
    if (!sim_run(sim, SECONDS(10)) || !heal(job, sim)) return false;
    sim_change_addresses(sim);
    return heal(job, sim);
}

/* Two clusters get each other's addresses, and seeds that name the nodes of both. */
static bool run_neighbours(struct job *job, struct sim **out_sim) {
    struct sim_options *options = draw_options(job, 3, 3);
    options->node_count *= 2;
    options->cluster_count = 2;
    options->has_seeds = options->has_careful_operator = true;
    struct sim *sim = *out_sim = sim_create(options);
    bool is_fine = heal(job, sim) && sim_run(sim, SECONDS(10));
    for (uint64_t i = 0; i < 3 && is_fine; i++) {
        sim_meet_other_cluster(sim);
        if (one_in(job, 2)) sim_change_addresses(sim);
        sim_run(sim, SECONDS(1));
        sim_meet_other_cluster(sim);
        sim_set_faults(sim, true);
        sim_run(sim, SECONDS(20));
        sim_set_faults(sim, false);
        is_fine = heal(job, sim);
    }
    return is_fine;
}

/* A hundred shards. Ten nodes crash at once and restart; then come faults of all kinds, and then
 * a few nodes are lost for longer. */
static bool run_large(struct job *job, struct sim **out_sim) {
    struct sim_options *options = draw_options(job, 100, 100);
    options->node_timeout_ms = 15000;
    options->foreign_count = job->seed % 4 == 0 ? 1 : 0;
    options->has_careful_operator = true;
    struct sim *sim = *out_sim = sim_create(options);
    if (!heal(job, sim)) return false;
    for (uint32_t i = 0; i < 10; i++)
        sim_crash(sim, draw(job, options->node_count));
    sim_run(sim, SECONDS(5));
    for (uint32_t i = 0; i < options->node_count; i++)
        sim_restart(sim, i);
    if (!heal(job, sim)) return false;
    sim_set_faults(sim, true);
    if (!sim_run(sim, SECONDS(20))) return false;
    sim_set_faults(sim, false);
    if (!heal(job, sim)) return false;
    sim_lose_minority(sim);
    return heal(job, sim);
}

/* Up to half of the primaries die at once among other faults, so that their elections overlap. With
 * nine shards or more there are collectors, and a large set of voters. */
static bool run_mass_failure(struct job *job, struct sim **out_sim) {
    uint32_t primaries = 5 + draw(job, 7);
    struct sim_options *options = draw_options(job, primaries, primaries + draw(job, 4));
    options->has_careful_operator = true;
    struct sim *sim = *out_sim = sim_create(options);
    if (!heal(job, sim)) return false;
    sim_set_faults(sim, true);
    for (uint32_t i = 0; i < (primaries - 1) / 2; i++)
        sim_crash(sim, draw(job, primaries));
    if (!sim_run(sim, SECONDS(15))) return false;
    sim_set_faults(sim, false);
    if (!heal(job, sim)) return false;
    sim_lose_minority(sim);
    return heal(job, sim);
}

/* ---- Liveness: faults that are not repaired ---- */

/* A whole cluster of any shape and mode. The promise needs a node timeout well above the tick. */
static struct sim_options *draw_for_liveness(struct job *job) {
    static const struct {
        uint32_t primaries, replicas;
    } shapes[] = {{3, 3}, {3, 3}, {3, 3}, {3, 6}, {1, 2}, {2, 2}, {2, 4}, {5, 5}, {7, 7}};
    static const uint64_t timeouts_ms[] = {2000, 2000, 2000, 3000, 5000};
    uint32_t shape = draw(job, ARRAY_COUNT(shapes));
    struct sim_options *options =
        draw_options(job, shapes[shape].primaries, shapes[shape].replicas);
    options->node_timeout_ms = timeouts_ms[draw(job, ARRAY_COUNT(timeouts_ms))];
    options->log_is_auto = one_in(job, 2);
    options->confirmation = one_in(job, 2) ? SIM_CONFIRMS_ALL : SIM_CONFIRMS_NOTHING;
    options->acks_wanted = options->confirmation == SIM_CONFIRMS_ALL && one_in(job, 4);
    options->foreign_count = 0;
    options->replicas_stay = true;
    return options;
}

static bool create_whole(struct job *job, struct sim **out_sim) {
    *out_sim = sim_create(&job->options);
    return heal(job, *out_sim) && sim_run(*out_sim, SECONDS(5) + draw(job, 5000));
}

static bool create_for_liveness(struct job *job, struct sim **out_sim) {
    draw_for_liveness(job);
    return create_whole(job, out_sim);
}

static struct sim_sickness draw_sickness(struct job *job) {
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    struct sim_sickness sickness = {0};
    switch (draw(job, 5)) {
    case 0:
        sickness.ailment = SIM_SLOW;
        sickness.sick_ms = timeout_ms / 4 + draw(job, timeout_ms * 2 / 3);
        sickness.well_ms = sickness.sick_ms / 15;
        break;
    case 1:
        sickness.ailment = SIM_FLAPPING;
        sickness.sick_ms = timeout_ms * 2 + draw(job, timeout_ms);
        sickness.well_ms = timeout_ms / 4 + draw(job, timeout_ms * 3 / 2);
        break;
    case 2:
        sickness.ailment = SIM_DROPS_LARGE + draw(job, 3);
        break;
    default:
        sickness.ailment = SIM_LOSSY;
        sickness.loss_permille = 200 + draw(job, 400);
        break;
    }
    return sickness;
}

static bool keeps_promise_and_heals(struct job *job, struct sim *sim) {
    if (!sim_check_promise(sim, job->options.node_timeout_ms * 12)) return false;
    sim_cure(sim);
    return heal(job, sim);
}

/* One machine is sick for good. */
static bool run_sick_node(struct job *job, struct sim **out_sim) {
    if (!create_for_liveness(job, out_sim)) return false;
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    uint32_t node = draw(job, job->options.node_count);
    struct sim_sickness sickness = draw_sickness(job);
    if (node >= job->options.primary_count && one_in(job, 5))
        sickness = (struct sim_sickness){.ailment = SIM_SLOW_READS,
                                         .sick_ms = timeout_ms / 2 + draw(job, timeout_ms * 2),
                                         .well_ms = 250};
    sim_make_sick(*out_sim, node, sickness);
    return keeps_promise_and_heals(job, *out_sim);
}

/* One link is lossy, or several are cut in one direction or both. Most of those are of one node. */
static bool run_bad_links(struct job *job, struct sim **out_sim) {
    if (!create_for_liveness(job, out_sim)) return false;
    uint32_t count = job->options.node_count;
    uint32_t node = draw(job, count);
    if (one_in(job, 5)) {
        uint32_t other = (node + job->options.primary_count) % count;
        sim_make_link_lossy(*out_sim, node, other, 200 + draw(job, 400));
        return keeps_promise_and_heals(job, *out_sim);
    }
    for (uint32_t left = 1 + draw(job, count * 3 / 2); left > 0; left--) {
        uint32_t a = one_in(job, 4) ? draw(job, count) : node;
        uint32_t b = (a + 1 + draw(job, count - 1)) % count;
        uint32_t ways = draw(job, 4);
        if (ways != 0) sim_cut_one_way(*out_sim, a, b);
        if (ways != 1) sim_cut_one_way(*out_sim, b, a);
    }
    return keeps_promise_and_heals(job, *out_sim);
}

/* A replica would fare no better than its primary: long commands stall the primaries, or all nodes
 * are slow, or all lose packets. No pause is as long as the node timeout. */
static bool run_overload(struct job *job, struct sim **out_sim) {
    if (!create_for_liveness(job, out_sim)) return false;
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    uint32_t kind = draw(job, 3);
    uint32_t count =
        kind == 0 ? 1 + draw(job, job->options.primary_count) : job->options.node_count;
    for (uint32_t node = 0; node < count; node++) {
        struct sim_sickness sickness = {.ailment = kind == 0 ? SIM_BUSY : SIM_SLOW,
                                        .sick_ms = 300 + draw(job, timeout_ms / 3 - 300),
                                        .well_ms = 100};
        if (kind == 2) sickness = (struct sim_sickness){.ailment = SIM_LOSSY, .loss_permille = 20};
        sim_make_sick(*out_sim, node, sickness);
    }
    if (!sim_check_roles_stay(*out_sim, (uint64_t)timeout_ms * 15)) return false;
    sim_cure(*out_sim);
    return heal(job, *out_sim);
}

/* ---- Load, and faults short of silence: no write may be lost, and roles settle ---- */

/* As for liveness, and clients may choose their own durability. */
static bool create_for_load(struct job *job, struct sim **out_sim) {
    struct sim_options *options = draw_for_liveness(job);
    if (one_in(job, 6)) options->node_timeout_ms = SECONDS(15);
    if (options->confirmation == SIM_CONFIRMS_NOTHING && one_in(job, 4))
        options->confirmation = SIM_CONFIRMS_SOME;
    options->has_unconfirmed_writers = options->confirmation == SIM_CONFIRMS_ALL && one_in(job, 2);
    options->partitions_reject = false;
    return create_whole(job, out_sim);
}

static uint32_t draw_bytes_per_ms(struct job *job) {
    static const uint32_t megabits[] = {2, 20, 20, 200};
    return megabits[draw(job, ARRAY_COUNT(megabits))] * 125;
}

static bool bears_load(struct job *job, struct sim *sim, struct sim_load load,
                       uint32_t failovers_max) {
    uint64_t timeout_ms = job->options.node_timeout_ms;
    sim_set_load(sim, one_in(job, 3) ? 1 + draw(job, job->options.primary_count) : 1, load);
    if (!sim_check_load(sim, timeout_ms * 20, failovers_max)) return false;
    sim_set_load(sim, 0, (struct sim_load){0});
    return heal(job, sim);
}

/* Traffic fills the links of some primaries, steadily or in bursts. */
static bool run_full_links(struct job *job, struct sim **out_sim) {
    if (!create_for_load(job, out_sim)) return false;
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    uint32_t directions = 1 + draw(job, 3);
    struct sim_load load = {.fills_output = directions & 1, .fills_input = directions & 2};
    if (one_in(job, 2)) load.value_bytes = 100000;
    if (one_in(job, 4)) {
        load.burst_ms = 1000 + draw(job, timeout_ms * 2);
        load.rest_ms = 200 + draw(job, timeout_ms * 2);
    }
    uint32_t queue_ms = 100 + draw(job, timeout_ms / 8);
    sim_limit_links(*out_sim, (struct sim_link_speed){draw_bytes_per_ms(job), queue_ms});
    return bears_load(job, *out_sim, load, 0);
}

/* Each write takes up to two node timeouts to reach the replicas. */
static bool run_large_values(struct job *job, struct sim **out_sim) {
    if (!create_for_load(job, out_sim)) return false;
    uint32_t bytes_per_ms = 2500;
    uint32_t transfer_ms = 300 + draw(job, (uint32_t)job->options.node_timeout_ms * 2);
    sim_limit_links(*out_sim, (struct sim_link_speed){bytes_per_ms, 500});
    return bears_load(job, *out_sim, (struct sim_load){.value_bytes = transfer_ms * bytes_per_ms},
                      0);
}

/* Whichever node is the primary runs only part of the time. If it can't see that load is the cause,
 * it may hand over once. */
static bool run_throttled(struct job *job, struct sim **out_sim) {
    if (!create_for_load(job, out_sim)) return false;
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    struct sim_load load = {.pause_ms = 300 + draw(job, timeout_ms / 3 - 300),
                            .cpu_quota_permille = one_in(job, 2) ? 10 + draw(job, 400) : 0};
    return bears_load(job, *out_sim, load, load.cpu_quota_permille == 0);
}

/* A primary is cut off several times, each time for less than the node timeout. */
static bool run_short_cuts(struct job *job, struct sim **out_sim) {
    if (!create_for_load(job, out_sim)) return false;
    uint32_t timeout_ms = (uint32_t)job->options.node_timeout_ms;
    struct sim_sickness sickness = {.ailment = SIM_FLAPPING,
                                    .sick_ms = timeout_ms / 2 + draw(job, timeout_ms * 2 / 5),
                                    .well_ms = timeout_ms * 4};
    sim_make_sick(*out_sim, 0, sickness);
    if (!sim_check_roles_stay(*out_sim, (uint64_t)timeout_ms * 20)) return false;
    sim_cure(*out_sim);
    return heal(job, *out_sim);
}

/* A primary answers no ping, but its own pings show that it is alive. */
static bool run_blocked_port(struct job *job, struct sim **out_sim) {
    if (!create_for_load(job, out_sim)) return false;
    sim_make_sick(*out_sim, 0, (struct sim_sickness){.ailment = SIM_BLOCKS_BUS_PORT});
    if (!sim_check_roles_stay(*out_sim, job->options.node_timeout_ms * 10)) return false;
    sim_cure(*out_sim);
    return heal(job, *out_sim);
}

/* Sixty idle nodes, for the figure of the manual. Even seeds run without the log. */
static bool run_idle(struct job *job, struct sim **out_sim) {
    enum { NODES = 60, MEASURED_S = 120 };
    job->options = (struct sim_options){.seed = job->seed,
                                        .node_count = NODES,
                                        .primary_count = NODES / 2,
                                        .node_timeout_ms = 15000,
                                        .foreign_count = job->seed % 2 == 0 ? NODES : 0,
                                        .prints_trace = job->prints_trace,
                                        .records_digest = job->records_digest};
    struct sim *sim = *out_sim = sim_create(&job->options);
    if (!heal(job, sim) || !sim_run(sim, MINUTES(1))) return false;
    struct sim_counts before = sim_counts_view(sim);
    if (!sim_run(sim, SECONDS(MEASURED_S))) return false;
    struct sim_counts after = sim_counts_view(sim);
    printf("%d idle nodes, log %s: %" PRIu64 " bytes and %" PRIu64 " packets a second\n", NODES,
           job->options.foreign_count > 0 ? "off" : "on", (after.bytes - before.bytes) / MEASURED_S,
           (after.packets - before.packets) / MEASURED_S);
    return true;
}

static const struct run {
    const char *name;
    bool (*run)(struct job *job, struct sim **out_sim);
    uint64_t every; /* One of so many seeds has it; 0: only on request. */
    bool has_defaults;
} runs[] = {
    {"large", run_large, 0, false},
    {"faults", run_faults, 1, false},
    {"defaults", run_faults, 2, true},
    {"year", run_year, 21, false},
    {"year-defaults", run_year, 41, true},
    {"bootstrap", run_bootstrap, 20, false},
    {"neighbours", run_neighbours, 100, false},
    {"sites", run_sites, 13, false},
    {"mass-failure", run_mass_failure, 97, false},
    {"mass-failure-defaults", run_mass_failure, 23, true},
    {"idle", run_idle, 0, false},
    {"moves", run_moves, 11, false},
    {"sick-node", run_sick_node, 0, false},
    {"bad-links", run_bad_links, 0, false},
    {"overload", run_overload, 0, false},
    {"full-links", run_full_links, 0, false},
    {"large-values", run_large_values, 0, false},
    {"throttled", run_throttled, 0, false},
    {"short-cuts", run_short_cuts, 0, false},
    {"blocked-port", run_blocked_port, 0, false},
};

/* ---- Seeds ---- */

static bool run_seed(struct job *job, const struct run *run, uint64_t seed) {
    struct sim *sim = NULL;
    job->seed = seed;
    job->has_defaults = run->has_defaults;
    rng_seed(&job->rng, ~seed);
    bool is_fine = run->run(job, &sim);
    struct sim_counts counts = sim_counts_view(sim);
#define ADD_COUNT(name, text) job->total.name += counts.name;
    SIM_COUNT_LIST(ADD_COUNT)
#undef ADD_COUNT
    if (job->records_digest) sim_print_digest(sim, run->name, seed);
    if (!is_fine) {
        if (!job->prints_trace) sim_print_trace(sim);
        print_options(&job->options);
        fprintf(stderr, "%s, seed %" PRIu64 ": %s\n",
                find_incident(job->only) != NULL && run->run == run_year ? job->only : run->name,
                seed, sim_failure_view(sim));
    }
    sim_destroy(sim);
    return is_fine;
}

static bool is_due(const char *only, const struct run *run, uint64_t seed) {
    if (only == NULL) return run->every != 0 && seed % run->every == 0;
    return strcmp(only, run->name) == 0 || (run->run == run_year && find_incident(only) != NULL);
}

struct range {
    uint64_t first, count, large_count;
    uint64_t worker, workers; /* Each worker takes the seeds that leave its number as the rest. */
};

/* Returns how many runs failed. */
static int run_seeds(const struct range *range, struct job *job) {
    int broken = 0;
    int limit = (int)number_from_environment("DUNLIN_SIM_FAILURES", FAILURES_MAX);
    for (uint64_t i = range->worker; i < range->count && broken < limit; i += range->workers)
        for (size_t j = 0; j < ARRAY_COUNT(runs); j++)
            if (is_due(job->only, &runs[j], range->first + i))
                broken += !run_seed(job, &runs[j], range->first + i);
    for (uint64_t i = range->workers - 1 - range->worker; i < range->large_count;
         i += range->workers)
        broken += !run_seed(job, &runs[0], range->first + i);
    printf("worker %" PRIu64 ":", range->worker);
#define PRINT_COUNT(name, text) printf(" %" PRIu64 " %s,", job->total.name, text);
    SIM_COUNT_LIST(PRINT_COUNT)
#undef PRINT_COUNT
    printf(" %d failures\n", broken);
    return broken;
}

static bool is_known(const char *only) {
    for (size_t i = 0; i < ARRAY_COUNT(runs); i++)
        if (only == NULL || is_due(only, &runs[i], 0)) return true;
    return false;
}

int main(void) {
    uint64_t first = number_from_environment("DUNLIN_SIM_FIRST", SEED_FIRST);
    uint64_t count = number_from_environment("DUNLIN_SIM_COUNT", SEED_COUNT);
    struct job job = {.only = getenv("DUNLIN_SIM_ONLY"),
                      .prints_trace = number_from_environment("DUNLIN_SIM_TRACE", 0) != 0,
                      .records_digest = number_from_environment("DUNLIN_SIM_DIGEST", 0) != 0};
    if (!is_known(job.only)) {
        fprintf(stderr, "DUNLIN_SIM_ONLY: there is no run named %s\n", job.only);
        return 1;
    }
    uint64_t large_count = number_from_environment("DUNLIN_SIM_LARGE", job.only == NULL);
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
        struct range range = {first, count, large_count, worker, workers};
        int broken = run_seeds(&range, &job);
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

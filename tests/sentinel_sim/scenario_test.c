/* Stories with a known end, told to the simulation. */
#include <string.h>

#include <criterion/criterion.h>

#include "tests/sentinel_sim/sim.h"

#define SECONDS(n) ((uint64_t)(n)*1000)
#define ALL UINT32_MAX

static const struct sim_options usual = {.seed = 1,
                                         .sentinel_count = 3,
                                         .node_count = 3,
                                         .down_after_ms = 3000,
                                         .failover_timeout_ms = 10000,
                                         .parallel_syncs = 1};

/* Everybody knows everybody; node 0 is the primary. */
static struct sim *start(struct sim_options options) {
    struct sim *sim = sim_create(&options);
    cr_assert(sim_run_until_agreed(sim, SECONDS(30)), "%s", sim_failure_view(sim));
    cr_assert_eq(sim_primary(sim), 0);
    return sim;
}

static void end(struct sim *sim) {
    if (!sim_run_until_agreed(sim, SECONDS(180))) {
        sim_print_trace(sim);
        cr_assert_fail("no agreement: %s", sim_failure_view(sim));
    }
    sim_destroy(sim);
}

/* How long it takes until another node than the primary takes writes. */
static uint64_t ms_until_replaced(struct sim *sim, uint32_t node_count) {
    uint64_t start_ms = sim_now_ms(sim);
    while (sim_now_ms(sim) - start_ms < SECONDS(60)) {
        cr_assert(sim_run(sim, 10), "%s", sim_failure_view(sim));
        for (uint32_t i = 1; i < node_count; i++)
            if (sim_takes_writes(sim, i)) return sim_now_ms(sim) - start_ms;
    }
    return UINT64_MAX;
}

Test(sentinel_scenario, a_dead_primary_is_replaced_after_down_after) {
    struct sim *sim = start(usual);
    sim_crash_node(sim, 0);
    uint64_t took_ms = ms_until_replaced(sim, 3);
    cr_assert(took_ms > 2900 && took_ms < 5000, "%llu ms", (unsigned long long)took_ms);
    sim_restart_node(sim, 0, true);
    end(sim);
}

Test(sentinel_scenario, fast_failover_takes_half_a_second) {
    struct sim_options options = usual;
    options.fast_failover = true;
    for (options.seed = 1; options.seed <= 50; options.seed++) {
        struct sim *sim = start(options);
        sim_crash_node(sim, 0);
        uint64_t took_ms = ms_until_replaced(sim, 3);
        if (took_ms > 500) sim_print_trace(sim);
        cr_assert(took_ms <= 500, "seed %llu: %llu ms", (unsigned long long)options.seed,
                  (unsigned long long)took_ms);
        sim_restart_node(sim, 0, true);
        end(sim);
    }
}

/* Clients write all the time. */
Test(sentinel_scenario, a_failover_by_hand_loses_no_write) {
    static const char *const commands[] = {"FAILOVER mymaster", "FAILOVER mymaster COORDINATED"};
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 40; options.seed++) {
        struct sim *sim = start(options);
        const char *answer = sim_command(sim, 1, commands[options.seed % 2]);
        cr_assert_eq(strncmp(answer, "", 1) == 0 || strncmp(answer, "+OK", 3) == 0, true, "%s",
                     answer);
        uint64_t took_ms = ms_until_replaced(sim, 3);
        if (took_ms >= 2000) sim_print_trace(sim);
        cr_assert(took_ms < 2000, "seed %llu: %llu ms", (unsigned long long)options.seed,
                  (unsigned long long)took_ms);
        cr_assert(sim_run_until_agreed(sim, SECONDS(60)), "%s", sim_failure_view(sim));
        cr_assert_neq(sim_primary(sim), 0);
        if (sim_counts_view(sim).lost_writes > 0) sim_print_trace(sim);
        cr_assert_eq(sim_counts_view(sim).lost_writes, 0, "seed %llu: %llu writes lost",
                     (unsigned long long)options.seed,
                     (unsigned long long)sim_counts_view(sim).lost_writes);
        sim_destroy(sim);
    }
}

Test(sentinel_scenario, a_minority_replaces_nobody) {
    struct sim *sim = start(usual);
    sim_cut_off(sim, 1 << 0 | 1 << 1, 1 << 0);
    sim_crash_sentinel(sim, 1);
    cr_assert(sim_run(sim, SECONDS(60)));
    cr_assert_eq(sim_counts_view(sim).failovers, 0, "one sentinel of three acted alone");
    sim_cut_off(sim, 0, 0);
    sim_restart_sentinel(sim, 1);
    end(sim);
}

/* The old primary is told whom to follow as soon as it can be reached. */
Test(sentinel_scenario, a_primary_that_was_cut_off_follows_at_once) {
    struct sim *sim = start(usual);
    sim_cut_off(sim, 1 << 0, 1 << 0);
    cr_assert(ms_until_replaced(sim, 3) < 6000);
    cr_assert(sim_run(sim, SECONDS(20)));
    cr_assert(sim_takes_writes(sim, 0), "nobody can tell it yet");
    sim_cut_off(sim, 0, 0);
    cr_assert(sim_run(sim, 4500));
    cr_assert_not(sim_takes_writes(sim, 0));
    end(sim);
}

/* Where a primary wants replicas, the sentinel that was cut off with it stops its writes before the
 * others can have replaced it, and lets it go on when they have not. */
Test(sentinel_scenario, a_primary_that_is_cut_off_takes_no_writes) {
    struct sim_options options = usual;
    options.needs_replicas = true;
    for (options.seed = 1; options.seed <= 20; options.seed++) {
        struct sim *sim = start(options);
        cr_assert(sim_run(sim, SECONDS(12))); /* Until INFO was asked for again. */
        sim_cut_off(sim, 1 << 0, 1 << 0);
        cr_assert(sim_run(sim, 300));
        cr_assert(sim_takes_writes(sim, 0), "that may be a short trouble");
        cr_assert(sim_run(sim, 2100)); /* It reports a lag of two seconds. */
        if (sim_takes_writes(sim, 0)) sim_print_trace(sim);
        cr_assert_not(sim_takes_writes(sim, 0), "seed %llu", (unsigned long long)options.seed);
        if (options.seed % 2 == 0) cr_assert(ms_until_replaced(sim, 3) < 6000);
        cr_assert(sim_run(sim, options.seed % 2 == 0 ? SECONDS(20) : 10));
        cr_assert_not(sim_takes_writes(sim, 0));
        sim_cut_off(sim, 0, 0);
        end(sim);
    }
}

/* Sentinel 2 leads a failover to node 1, and can't end it. Meanwhile the others make node 0 the
 * primary again, under a newer epoch. Once it ended its own in their epoch, and both sides stayed
 * as they were. */
Test(sentinel_scenario, a_leader_gives_way_to_a_newer_failover) {
    struct sim_options options = usual;
    options.failover_timeout_ms = 60000;
    struct sim *sim = start(options);
    sim_crash_node(sim, 2);
    cr_assert(sim_run(sim, 500));
    (void)sim_command(sim, 2, "FAILOVER mymaster TO 10.0.0.2 6379");
    cr_assert(ms_until_replaced(sim, 3) < 3000);
    sim_cut_off(sim, 1 << 2, 1 << 1 | 1 << 2);
    sim_restart_node(sim, 2, true);
    cr_assert(sim_run(sim, SECONDS(30)));
    sim_cut_off(sim, 0, 0);
    end(sim);
}

/* Before anybody would call it down, it is there again, without a key. */
Test(sentinel_scenario, a_primary_that_returns_empty_is_not_followed) {
    struct sim_options options = usual;
    options.down_after_ms = 30000;
    for (options.seed = 1; options.seed <= 20; options.seed++) {
        struct sim *sim = start(options);
        uint64_t offset = sim_offset(sim, 1);
        cr_assert(offset > 0);
        sim_crash_node(sim, 0);
        cr_assert(sim_run(sim, 100 * options.seed));
        sim_restart_node(sim, 0, false);
        cr_assert(sim_run(sim, SECONDS(1)));
        cr_assert(sim_run_until_agreed(sim, SECONDS(60)), "%s", sim_failure_view(sim));
        uint32_t primary = sim_primary(sim);
        if (sim_offset(sim, primary) < offset) sim_print_trace(sim);
        cr_assert(sim_offset(sim, primary) >= offset, "seed %llu: the data are gone",
                  (unsigned long long)options.seed);
        sim_destroy(sim);
    }
}

static void run(struct sim *sim, uint64_t duration_ms) {
    if (sim_run(sim, duration_ms)) return;
    sim_print_trace(sim);
    cr_assert_fail("%s", sim_failure_view(sim));
}

/* Bit n of the mask is sentinel n. */
static void crash_sentinels(struct sim *sim, uint32_t mask) {
    for (uint32_t i = 0; i < SIM_SENTINELS_MAX; i++)
        if ((mask >> i & 1) != 0) sim_crash_sentinel(sim, i);
}

static void restart_sentinels(struct sim *sim, uint32_t mask) {
    for (uint32_t i = 0; i < SIM_SENTINELS_MAX; i++)
        if ((mask >> i & 1) != 0) sim_restart_sentinel(sim, i);
}

/* Clients write to the restarted primary at once. Node 1 has missed the last writes before the crash. */
Test(sentinel_scenario, restarted_sentinels_promote_the_replica_that_has_what_the_primary_lost) {
    struct sim_options options = usual;
    options.down_after_ms = 30000;
    options.saves_on_request = true; // The rescue must save more writes than it costs.
    for (options.seed = 1; options.seed <= 24; options.seed++) {
        bool has_old_dump = options.seed % 2 == 0;
        uint32_t restarted = options.seed % 3 == 0 ? 3 : 7;
        struct sim *sim = start(options);
        sim_save_node(sim, 0);
        run(sim, SECONDS(20));
        sim_cut_off(sim, 0, 1 << 1);
        run(sim, 300);
        sim_crash_node(sim, 0);
        crash_sentinels(sim, restarted);
        sim_cut_off(sim, 0, 0);
        run(sim, SECONDS(options.seed));
        uint64_t offset = sim_offset(sim, 2);
        sim_restart_node(sim, 0, has_old_dump);
        cr_assert_lt(sim_offset(sim, 0), offset);
        restart_sentinels(sim, restarted);
        run(sim, SECONDS(15));
        if (sim_primary(sim) != 2) sim_print_trace(sim);
        cr_assert_eq(sim_primary(sim), 2, "seed %llu", (unsigned long long)options.seed);
        end(sim);
    }
}

Test(sentinel_scenario, a_clean_restart_with_the_sentinels_causes_no_failover) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 10; options.seed++) {
        struct sim *sim = start(options);
        sim_save_node(sim, 0);
        sim_crash_node(sim, 0);
        crash_sentinels(sim, 7);
        run(sim, SECONDS(options.seed));
        for (uint32_t i = 0; i < 3 && options.seed % 2 == 0; i++)
            sim_reset_file(sim, i);
        sim_restart_node(sim, 0, true);
        restart_sentinels(sim, 7);
        run(sim, SECONDS(30));
        cr_assert_eq(sim_counts_view(sim).failovers, 0);
        end(sim);
    }
}

/* One sentinel of three, or two of five, miss a failover. Later they alone run, with all servers. */
Test(sentinel_scenario, an_outdated_minority_changes_no_server) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 8; options.seed++) {
        options.sentinel_count = options.seed % 2 == 0 ? 3 : 5;
        uint32_t outdated = options.sentinel_count == 3 ? 1 : 3;
        uint32_t others = ((1u << options.sentinel_count) - 1) & ~outdated;
        struct sim *sim = start(options);
        run(sim, SECONDS(1));
        crash_sentinels(sim, outdated);
        sim_save_node(sim, 0);
        sim_crash_node(sim, 0);
        run(sim, SECONDS(30));
        uint32_t primary = sim_primary(sim);
        cr_assert_neq(primary, 0);
        crash_sentinels(sim, others);
        sim_restart_node(sim, 0, true);
        restart_sentinels(sim, outdated);
        run(sim, SECONDS(60));
        cr_assert(sim_takes_writes(sim, primary), "seed %llu", (unsigned long long)options.seed);
        cr_assert_eq(sim_offset(sim, 3 - primary) + 20 > sim_offset(sim, primary), true);
        restart_sentinels(sim, others);
        run(sim, SECONDS(30));
        cr_assert_eq(sim_primary(sim), primary);
        end(sim);
    }
}

/* The simulation fails if that server gets SLAVEOF, unless clients are sent to its address. It has far
 * more keys than any member. */
Test(sentinel_scenario, an_unrelated_server_never_replaces_the_data) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 16; options.seed++) {
        uint32_t lost = options.seed & 1 ? 0 : 2;
        uint32_t restarted = options.seed & 2 ? 7 : 0;
        struct sim *sim = start(options);
        run(sim, SECONDS(12));
        sim_crash_node(sim, lost);
        run(sim, options.seed & 4 ? SECONDS(20) : 200);
        crash_sentinels(sim, restarted);
        sim_start_unrelated(sim, lost, 1000000, lost == 0 && !(options.seed & 4));
        restart_sentinels(sim, restarted);
        run(sim, SECONDS(options.seed & 8 ? 3 : 30));
        if (lost != 0) sim_crash_node(sim, 0);
        run(sim, SECONDS(60));
        uint32_t primary = sim_primary(sim);
        if (primary == lost || primary == 0) sim_print_trace(sim);
        cr_assert(primary != lost && primary != 0, "seed %llu", (unsigned long long)options.seed);
        cr_assert(sim_takes_writes(sim, primary) && sim_offset(sim, primary) < 1000000);
        sim_destroy(sim);
    }
}

static void crash_all(struct sim *sim) {
    crash_sentinels(sim, 7);
    for (uint32_t i = 0; i < 3; i++)
        sim_crash_node(sim, i);
}

static uint32_t count_primaries(const struct sim *sim) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < 3; i++)
        count += sim_takes_writes(sim, i);
    return count;
}

/* Every assignment of three primaries to three sentinels. Clients write to all of them. */
Test(sentinel_scenario, fresh_sentinels_that_name_different_primaries_agree_on_one) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 54; options.seed++) {
        struct sim *sim = start(options);
        crash_all(sim);
        uint64_t choices = options.seed;
        for (uint32_t i = 0; i < 3; i++, choices /= 3) {
            sim_reset_node(sim, i, true, true);
            sim_restart_node(sim, i, false);
            sim_write_chart_file(sim, i, (uint32_t)(choices % 3));
            sim_restart_sentinel(sim, i);
            run(sim, options.seed <= 27 ? 0 : SECONDS(options.seed % 13));
        }
        for (int i = 0; i < 300; i++) {
            run(sim, 100);
            cr_assert_geq(count_primaries(sim), 1, "seed %llu", (unsigned long long)options.seed);
        }
        cr_assert_eq(count_primaries(sim), 1, "seed %llu", (unsigned long long)options.seed);
        end(sim);
    }
}

Test(sentinel_scenario, failovers_that_are_forced_on_both_sides_of_a_partition_leave_one_primary) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 10; options.seed++) {
        struct sim *sim = start(options);
        sim_crash_sentinel(sim, 0);
        sim_crash_node(sim, 0);
        sim_cut_off(sim, 1 << 1, 1 << 1);
        run(sim, SECONDS(5));
        (void)sim_command(sim, 1, "FAILOVER mymaster");
        (void)sim_command(sim, 2, "FAILOVER mymaster");
        run(sim, SECONDS(20));
        cr_assert_eq(count_primaries(sim), 2);
        sim_cut_off(sim, 0, 0);
        run(sim, SECONDS(40));
        cr_assert_eq(count_primaries(sim), 1);
        sim_restart_sentinel(sim, 0);
        sim_restart_node(sim, 0, true);
        end(sim);
    }
}

/* The site with two of the three sentinels stays down. */
Test(sentinel_scenario, the_leader_of_a_forced_failover_corrects_outdated_servers_alone) {
    struct sim_options options = usual;
    for (options.seed = 1; options.seed <= 16; options.seed++) {
        struct sim *sim = start(options);
        run(sim, SECONDS(12));
        for (uint32_t i = 0; i < 3; i++)
            sim_save_node(sim, i);
        crash_sentinels(sim, 6);
        sim_crash_node(sim, 0);
        run(sim, SECONDS(5));
        (void)sim_command(sim, 0, "FAILOVER mymaster TO 10.0.0.2 6379");
        run(sim, SECONDS(20));
        crash_sentinels(sim, options.seed & 1);
        restart_sentinels(sim, 1);
        sim_crash_node(sim, 2);
        sim_reset_node(sim, 2, options.seed & 2, options.seed & 4);
        sim_restart_node(sim, 2, options.seed & 8);
        run(sim, SECONDS(40));
        cr_assert(sim_offset(sim, 2) + 20 > sim_offset(sim, 1) && count_primaries(sim) == 1,
                  "seed %llu", (unsigned long long)options.seed);
        sim_restart_node(sim, 0, options.seed & 8);
        run(sim, SECONDS(20));
        cr_assert(sim_takes_writes(sim, 1) && count_primaries(sim) == 1, "seed %llu",
                  (unsigned long long)options.seed);
        restart_sentinels(sim, 6);
        end(sim);
    }
}

/* Node 2 returns last, with the data that the operator has discarded, and more of it. */
Test(sentinel_scenario, a_restored_primary_wins_in_any_order_of_starts) {
    struct sim_options options = usual;
    options.down_after_ms = 10000;
    for (options.seed = 1; options.seed <= 12; options.seed++) {
        struct sim *sim = start(options);
        run(sim, SECONDS(60));
        for (uint32_t i = 0; i < 3; i++)
            sim_save_node(sim, i);
        crash_all(sim);
        for (uint64_t step = 0; step < 3; step++) {
            uint64_t turn = (options.seed + (options.seed & 4 ? step : 2 * step)) % 3;
            if (turn == 0) sim_restore_node(sim, 0, 10);
            if (turn == 1) sim_restart_node(sim, 1, true);
            if (turn == 2) restart_sentinels(sim, 7);
            run(sim, SECONDS(2));
        }
        run(sim, SECONDS(15));
        cr_assert_eq(sim_counts_view(sim).failovers, 0);
        sim_crash_node(sim, 0);
        sim_restart_node(sim, 2, true);
        run(sim, SECONDS(20));
        cr_assert_eq(sim_primary(sim), 1, "seed %llu", (unsigned long long)options.seed);
        sim_restart_node(sim, 0, true);
        end(sim);
    }
}

Test(sentinel_scenario, a_paused_shard_is_left_alone) {
    struct sim *sim = start(usual);
    for (uint32_t i = 0; i < 2; i++)
        cr_assert_str_eq(sim_command(sim, i, "PAUSE mymaster 20000"), "+OK\r\n");
    sim_crash_node(sim, 0);
    uint64_t took_ms = ms_until_replaced(sim, 3);
    cr_assert(took_ms > 19000 && took_ms < 25000, "%llu ms", (unsigned long long)took_ms);
    sim_restart_node(sim, 0, true);
    end(sim);
}

Test(sentinel_scenario, nobody_is_promoted_who_must_not_be) {
    struct sim_options options = usual;
    options.node_count = 2;
    options.has_unfit_replica = true;
    struct sim *sim = start(options);
    cr_assert_str_eq(sim_command(sim, 0, "FAILOVER mymaster"),
                     "-NOGOODSLAVE No suitable replica to promote (10.0.0.2:6379 priority-0)\r\n");
    sim_crash_node(sim, 0);
    cr_assert_eq(ms_until_replaced(sim, 2), UINT64_MAX);
    sim_restart_node(sim, 0, true);
    end(sim);
}

#include "tools/cli/modes.h"

#include <stddef.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/cli/hint_test.h"
#include "tools/cli/run.h"

static bool tests_hint(const struct cli_options *options) {
    return options->hint_test != NULL;
}

static bool tests_hint_file(const struct cli_options *options) {
    return options->hint_test_file != NULL;
}

static bool manages_cluster(const struct cli_options *options) {
    return options->is_cluster_command;
}

static bool samples_latency(const struct cli_options *options) {
    return options->watch.samples_latency || options->watch.keeps_latency_history;
}

static bool shows_latency_spectrum(const struct cli_options *options) {
    return options->watch.shows_latency_spectrum;
}

static bool acts_as_replica(const struct cli_options *options) {
    return options->transfer.acts_as_replica;
}

static bool fetches_snapshot(const struct cli_options *options) {
    return options->transfer.rdb_path != NULL || options->transfer.functions_path != NULL;
}

static bool pipes(const struct cli_options *options) {
    return options->transfer.pipes;
}

static bool finds_big_keys(const struct cli_options *options) {
    return options->scan.finds_big_keys;
}

static bool finds_memory_keys(const struct cli_options *options) {
    return options->scan.finds_memory_keys;
}

static bool finds_key_stats(const struct cli_options *options) {
    return options->scan.finds_key_stats;
}

static bool finds_hot_keys(const struct cli_options *options) {
    return options->scan.finds_hot_keys;
}

static bool lists_keys(const struct cli_options *options) {
    return options->scan.lists_keys;
}

static bool removes_keys(const struct cli_options *options) {
    return options->scan.unlinks || options->scan.expire_seconds > 0;
}

static int run_removal_alone(const struct cli_options *options, bool is_terminal);

static bool shows_stat(const struct cli_options *options) {
    return options->watch.shows_stat;
}

static bool tests_lru(const struct cli_options *options) {
    return options->watch.lru_keys > 0;
}

static bool measures_system(const struct cli_options *options) {
    return options->watch.intrinsic_seconds > 0;
}

static bool debugs_script(const struct cli_options *options) {
    return options->script.is_debugged || options->script.is_debugged_in_place;
}

static bool has_command(const struct cli_options *options) {
    return !debugs_script(options) && (options->words.count > 0 || options->script.path != NULL);
}

static bool has_typist(const struct cli_options *options UNUSED) {
    return isatty(STDIN_FILENO);
}

static bool tests_recall(const struct cli_options *options) {
    return options->recall.key != NULL;
}

static bool is_left(const struct cli_options *options UNUSED) {
    return true;
}

static const struct cli_mode modes[] = {
    {"removal", removes_keys, run_removal_alone},
    {"test_hint", tests_hint, hint_test_line},
    {"test_hint_file", tests_hint_file, hint_test_file},
    {"cluster", manages_cluster, run_cluster},

    {"latency", samples_latency, run_latency},
    {"latency-dist", shows_latency_spectrum, run_latency_spectrum},
    {"replica", acts_as_replica, run_replica},
    {"rdb", fetches_snapshot, run_rdb},
    {"pipe", pipes, run_pipe},
    {"bigkeys", finds_big_keys, run_big_keys},
    {"memkeys", finds_memory_keys, run_memory_keys},
    {"keystats", finds_key_stats, run_key_stats},
    {"hotkeys", finds_hot_keys, run_hot_keys},
    {"stat", shows_stat, run_stat},
    {"scan", lists_keys, run_scan},
    {"lru-test", tests_lru, run_lru_test},
    {"vset-recall", tests_recall, run_vector_recall},
    {"intrinsic-latency", measures_system, run_intrinsic_latency},

    {"command", has_command, run_one_shot},
    {"interactive", has_typist, run_interactive},
    {"lines", is_left, run_lines},
};

/* Otherwise one mode silently overrides another, which is too risky for this one. */
static int run_removal_alone(const struct cli_options *options, bool is_terminal) {
    for (const struct cli_mode *mode = modes + 1; mode->is_wanted != has_typist; mode++) {
        if (mode->is_wanted == lists_keys || !mode->is_wanted(options)) continue;
        fprintf(stderr, "--unlink and --expire can't be combined with %s%s.\n",
                mode->is_wanted == has_command ? "a " : "--", mode->name);
        return 1;
    }
    return run_removal(options, is_terminal);
}

const struct cli_mode *cli_mode_find(const struct cli_options *options) {
    const struct cli_mode *mode = modes;
    while (!mode->is_wanted(options))
        mode++;
    return mode;
}

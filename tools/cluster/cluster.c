#include "tools/cluster/cluster.h"

#include <stdio.h>
#include <string.h>

#include "tools/client/interrupt.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/output/event.h"
#include "tools/cluster/executor/output/failure.h"
#include "tools/cluster/plan/verb_help.h"
#include "tools/cluster/verbs/verbs.h"

struct subcommand {
    const char *name;
    int arity; /* Arguments; negative: at least so many. */
    int (*run)(struct executor *executor, size_t count, const struct bytes *words);
    const char *arguments;
    const char *options[24]; /* For the help. */
};

/* What all moving of slots understands. */
#define MOVING_OPTIONS                                                                             \
    "--cluster-timeout <arg>", "--cluster-pipeline <arg>", "--cluster-replace",                    \
        "--cluster-ignore-memory", "--cluster-parallel <pairs>",                                   \
        "--cluster-rate <slots or bytes a second>", "--cluster-max-lag <bytes>",                   \
        "--cluster-window <from-until>", "--cluster-wait-idle <seconds>",                          \
        "--cluster-legacy-slot-migration", "--cluster-plan-out <file>", "--cluster-apply <file>",  \
        "--cluster-resume"

#define SOURCE_OPTIONS                                                                             \
    "--cluster-from <arg>", "--cluster-from-user <arg>", "--cluster-from-pass <arg>",              \
        "--cluster-from-askpass", "--cluster-from-plain", "--cluster-from-tls",                    \
        "--cluster-from-cacert <file>", "--cluster-from-cert <file>", "--cluster-from-key <file>", \
        "--cluster-from-sni <name>", "--cluster-from-master <name>",                               \
        "--cluster-from-sentinel-pass <arg>"
#define SHAPE_OPTIONS                                                                              \
    "--cluster-masters <arg>", "--cluster-replicas <arg>", "--cluster-threshold <arg>",            \
        "--cluster-wait <seconds>", "--cluster-ignore-memory"

#define ANY_NODE "<host:port> or <host> <port> - separated by either colon or space"

static const struct subcommand subcommands[] = {
    {"create",
     -1,
     executor_create,
     "host1:port1 ... hostN:portN",
     {"--cluster-replicas <arg>", "--cluster-zone <host=zone,...>", "--cluster-wait <seconds>",
      "--cluster-allow-few-masters"}},
    {"check",
     -1,
     executor_run_check,
     ANY_NODE,
     {"--cluster-search-multiple-owners", "--cluster-check-extra",
      "--cluster-zone <host=zone,...>"}},
    {"info", -1, executor_info, ANY_NODE, {NULL}},
    {"fix",
     -1,
     executor_fix,
     ANY_NODE,
     {"--cluster-search-multiple-owners", "--cluster-fix-with-unreachable-masters",
      "--cluster-fix-coverage"}},
    {"reshard",
     -1,
     executor_reshard,
     ANY_NODE,
     {"--cluster-from <arg>", "--cluster-to <arg>", "--cluster-slots <arg>",
      "--cluster-plan-compat", MOVING_OPTIONS}},
    {"rebalance",
     -1,
     executor_rebalance,
     ANY_NODE,
     {"--cluster-weight <node1=w1...nodeN=wN>", "--cluster-use-empty-masters", "--cluster-simulate",
      "--cluster-threshold <arg>", "--by slots|keys|memory|bytes|ops", "--cluster-spread-replicas",
      "--cluster-zone <host=zone,...>", "--cluster-wait <seconds>", MOVING_OPTIONS}},
    {"add-node",
     -2,
     executor_add_node,
     "new_host:new_port existing_host:existing_port",
     {"--cluster-slave", "--cluster-master-id <arg>", "--cluster-zone <host=zone,...>",
      "--cluster-wait <seconds>", "--cluster-force-role"}},
    {"del-node",
     -2,
     executor_del_node,
     "host:port node_id",
     {"--cluster-drain", "--cluster-ignore-memory", "--cluster-ignore-missing"}},
    {"call",
     -2,
     executor_call,
     "host:port command arg arg .. arg",
     {"--cluster-only-masters", "--cluster-only-replicas"}},
    {"set-timeout", 2, executor_set_timeout, "host:port milliseconds", {NULL}},
    {"import",
     1,
     executor_import,
     "host:port",
     {"--cluster-from <arg>", "--cluster-from-user <arg>", "--cluster-from-pass <arg>",
      "--cluster-from-askpass", "--cluster-copy", "--cluster-replace", "--cluster-from-db <arg>",
      "--cluster-match <pattern>", "--cluster-from-plain"}},
    {"backup",
     2,
     executor_backup,
     "host:port backup_directory",
     {"--cluster-pause <ms>", "--cluster-shared require|skip", "--cluster-local-users",
      "--cluster-no-note"}},
    {"restore",
     -2,
     executor_restore,
     "host:port backup_directory, or fresh nodes instead of the one for the mode seed",
     {"--cluster-restore-mode load|seed", "--cluster-restore-on-conflict fail|skip|replace",
      "--cluster-restore-partial", "--cluster-keep-users", "--cluster-start-sharing",
      "--cluster-shared require|skip", "--cluster-from-db <arg>", "--cluster-match <pattern>"}},
    {"verify-backup",
     1,
     executor_verify_backup,
     "backup_directory",
     {"--cluster-shared require|skip"}},
    {"ensure",
     -1,
     executor_ensure,
     "host1:port1 ... hostN:portN, or a name that has all their addresses",
     {"--cluster-masters <arg>", "--cluster-replicas <arg>", "--cluster-zone <host=zone,...>",
      "--cluster-threshold <arg>", "--cluster-wait <seconds>", "--cluster-allow-few-masters",
      "--cluster-exact", "--cluster-ignore-memory", "--cluster-fix-with-unreachable-masters"}},
    {"prepare",
     -1,
     executor_prepare_change,
     "host1:port1 ... hostN:portN",
     {SHAPE_OPTIONS, "--cluster-config <file>", "--cluster-memory-limit <bytes>",
      "--cluster-deployed <nodes>", "--cluster-revision <text>", "--cluster-placement <text>",
      "--cluster-runtime <text>", "--cluster-force"}},
    {"reshape", -1, executor_reshape, "host1:port1 ... hostN:portN", {SHAPE_OPTIONS}},
    {"set-access",
     -1,
     executor_set_access,
     "host1:port1 ... hostN:portN, or a name that has all their addresses",
     {"--cluster-config <file>", "--cluster-former-config <file>"}},
    {"follow",
     -1,
     executor_follow,
     ANY_NODE,
     {SOURCE_OPTIONS, "--cluster-buffer <size>", "--cluster-replace", "--cluster-keep-users",
      "--cluster-accept-loss"}},
    {"accept-loss", -1, executor_accept_loss, ANY_NODE, {NULL}},
    {"copy-back",
     -1,
     executor_copy_back,
     ANY_NODE,
     {SOURCE_OPTIONS, "--cluster-restore-on-conflict fail|skip|replace"}},
    {"switchover",
     -1,
     executor_switchover,
     ANY_NODE,
     {"--cluster-wait <seconds>", "--cluster-ignore-memory"}},
    {"promote", -1, executor_promote, ANY_NODE, {"--cluster-force", "--cluster-wait <seconds>"}},
    {"top", -1, executor_top, ANY_NODE, {"-i <seconds>", "--cluster-top-count <arg>"}},
    {"map",
     -1,
     executor_map,
     ANY_NODE,
     {"--cluster-map-by slots|keys|memory|bytes|ops", "--cluster-map-width <arg>",
      "--cluster-map-rows <arg>", "--svg <file>"}},
    {"nodes", -1, executor_nodes, ANY_NODE, {NULL}},
    {"slots", -1, executor_slots, ANY_NODE, {NULL}},
    {"slot", -1, executor_slot, "key ...", {NULL}},
    {"drain",
     -2,
     executor_drain,
     "host:port node_id ...",
     {"--cluster-parallel <pairs>", "--cluster-ignore-memory"}},
    {"failover",
     -2,
     executor_failover,
     "host:port node_id",
     {"--cluster-force", "--cluster-wait <seconds>"}},
    {"wait", -1, executor_wait, ANY_NODE, {"--cluster-wait <seconds>"}},
    {"diff", -1, executor_diff, ANY_NODE, {NULL}},
    {"config", -3, executor_config, "host:port get pattern, or set name value", {NULL}},
    {"help", 0, executor_help, "[command]", {NULL}},
};

static const struct subcommand *find(struct bytes name) {
    for (size_t i = 0; i < ARRAY_COUNT(subcommands); i++) {
        if (bytes_equal_text(name, subcommands[i].name)) return &subcommands[i];
    }
    return NULL;
}

static bool has_option(const char *const *options, const char *wanted) {
    for (size_t i = 0; options[i] != NULL; i++) {
        if (strcmp(options[i], wanted) == 0) return true;
    }
    return false;
}

/* Shows the options that are not among those `shown` before (NULL: none). */
static void show_options(struct report *report, const char *const *options,
                         const char *const *shown) {
    for (size_t i = 0; options[i] != NULL; i++) {
        if (shown != NULL && has_option(shown, options[i])) continue;
        const char *text = verb_help_option(options[i]);
        report_plain(report, "  %-42s %s\n", options[i], text == NULL ? "" : text);
    }
}

static int explain(struct executor *executor, const struct subcommand *subcommand) {
    struct report *report = &executor->report;
    const char *text = verb_help_text(subcommand->name);
    report_plain(report, "%s --cluster %s %s\n\n%s\nOptions:\n", executor->context->profile->tool,
                 subcommand->name, subcommand->arguments, text == NULL ? "" : text);
    show_options(report, subcommand->options, NULL);
    show_options(report, verb_help_moving(subcommand->name), subcommand->options);
    show_options(report, verb_help_keeping(subcommand->name), subcommand->options);
    show_options(report, verb_help_common, subcommand->options);
    report_plain(report, "\nExit status:\n%s", verb_help_status);
    return CLUSTER_DONE;
}

int executor_help(struct executor *executor, size_t count, const struct bytes *words) {
    struct report *report = &executor->report;
    const struct subcommand *wanted = count > 0 ? find(words[0]) : NULL;
    if (wanted != NULL && wanted->run != NULL) return explain(executor, wanted);
    report_plain(report, "Cluster Manager Commands:\n");
    for (size_t i = 0; i < ARRAY_COUNT(subcommands); i++) {
        if (subcommands[i].run == NULL) continue;
        report_plain(report, "  %-15s%s\n", subcommands[i].name, subcommands[i].arguments);
        for (size_t k = 0; subcommands[i].options[k] != NULL; k++) {
            report_plain(report, "%17s%s\n", "", subcommands[i].options[k]);
        }
    }
    report_plain(report,
                 "\nFor check, fix, reshard, del-node, set-timeout, info, rebalance, call, import, "
                 "backup you can specify the host and port of any working node in the cluster.\n\n"
                 "Cluster Manager Options:\n"
                 "  --cluster-yes  Automatic yes to cluster commands prompts\n"
                 "  --plan         Show each step and its risk, change nothing\n"
                 "  --json         An object on each line, for programs\n\n"
                 "help COMMAND explains a command, its options and its exit status.\n\n");
    /* redis-cli and valkey-cli end with 1 here, and so do we under their names. */
    return strcmp(executor->context->profile->tool, "dunlin-cli") == 0 ? 0 : 1;
}

/* Commands that can't predict what they would change. */
static bool has_no_plan(const struct subcommand *subcommand) {
    return subcommand->run == executor_call || subcommand->run == executor_config ||
           subcommand->run == executor_set_access;
}

static bool has_arity(const struct subcommand *subcommand, size_t count,
                      const struct bytes *words) {
    struct address address;
    if (subcommand->run == executor_help) return count <= 1;
    // An address may take two words, and these verbs need more than it.
    if (subcommand->arity == -2 && count == 2 && address_parse_words(count, words, &address) == 2)
        return false;
    if (subcommand->arity < 0) return count >= (size_t)-subcommand->arity;
    return count == (size_t)subcommand->arity;
}

/* Where a command takes one address, a further word is a mistake: an option without its dashes, or
 * a second cluster that the user believes to be served, too. */
static bool has_one_address(const struct subcommand *subcommand, size_t count,
                            const struct bytes *words) {
    struct address address;
    return strcmp(subcommand->arguments, ANY_NODE) != 0 ||
           address_parse_words(count, words, &address) == count;
}

/* The last object of --json, unless the sub-command has written one with more to say. */
static void write_result(struct executor *executor, int status) {
    struct json *json = executor->has_result ? NULL : executor_event(executor, "result");
    if (json == NULL) return;
    json_bool(json, "ok", status == CLUSTER_DONE);
    json_number(json, "status", status);
    if (executor->planned_slots > 0) {
        json_number(json, "slots_planned", (int64_t)executor->planned_slots);
        json_number(json, "slots_moved", (int64_t)executor->moved_slots);
    }
    executor_event_end(executor);
}

int cluster_run(const struct cluster_context *context, size_t count, const struct bytes *words) {
    const struct subcommand *subcommand = find(words[0]);
    bool is_own = profile_is_own(context->profile);
    if (subcommand == NULL) {
        fprintf(context->err, "Unknown --cluster subcommand\n");
        if (is_own) fprintf(context->err, "dunlin-cli --cluster help lists them.\n");
        return 1;
    }
    if (is_own && count == 1 && context->host != NULL &&
        strcmp(subcommand->arguments, ANY_NODE) == 0) {
        char port[16]; // The node of -h and -p.
        snprintf(port, sizeof(port), "%d", context->port);
        const struct bytes completed[] = {words[0], bytes_of_text(context->host),
                                          bytes_of_text(port)};
        return cluster_run(context, ARRAY_COUNT(completed), completed);
    }
    if (!has_arity(subcommand, count - 1, words + 1)) {
        fprintf(context->err,
                "[ERR] Wrong number of arguments for specified --cluster sub command\n");
        if (is_own)
            fprintf(context->err, "Usage: dunlin-cli --cluster %s %s\n", subcommand->name,
                    subcommand->arguments);
        return 1;
    }
    if (!has_one_address(subcommand, count - 1, words + 1)) {
        executor_tell_invalid_address(context);
        return 1;
    }
    if (subcommand->run == NULL) {
        fprintf(context->err, "%s: --cluster %s is not part of this version yet.\n",
                context->profile->tool, subcommand->name);
        return 1;
    }
    if (has_no_plan(subcommand) && context->options.only_plans) {
        fprintf(context->err, "--cluster %s has no --plan: nothing was done.\n", subcommand->name);
        return 1;
    }
    struct executor executor;
    interrupt_watch();
    struct cluster_context counting = *context;
    executor_init(&executor, &counting);
    counting.err = executor_open_errors(&executor);
    executor.op = subcommand->name;
    int status = CLUSTER_FAILED;
    if (executor_prepare(&executor)) status = subcommand->run(&executor, count - 1, words + 1);
    if (status != CLUSTER_DONE && interrupt_status() != 0) status = interrupt_status();
    if (status == CLUSTER_FAILED) executor_explain_failure(&executor, 0);
    write_result(&executor, status);
    executor_deinit(&executor);
    fclose(counting.err);
    return status;
}

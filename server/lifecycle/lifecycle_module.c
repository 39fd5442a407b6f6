#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "server/aof/aof.h"
#include "server/audit/audit_log.h"
#include "server/base/cgroup.h"
#include "server/base/cpu_quota.h"
#include "server/base/cpus.h"
#include "server/base/log.h"
#include "server/base/syscall_filter.h"
#include "server/base/text.h"
#include "server/base/version.h"
#include "server/cluster/cluster.h"
#include "server/config/paths.h"
#include "server/dispatch/module.h"
#include "server/dispatch/readiness.h"
#include "server/lifecycle/crash.h"
#include "server/lifecycle/lifecycle_internal.h"
#include "server/lifecycle/program.h"
#include "server/net/network.h"
#include "server/snapshot/snapshot.h"

/* -- before the configuration is read -- */

static void prepare(struct command_modules *modules) {
    config_mark_path(modules->config, "dir");
    struct lifecycle_options *settings = modules->settings.lifecycle;
    const char *program = modules->argc > 0 ? modules->argv[0] : "";
    settings->family = program_family(program);
    config_set_initial(modules->config, "syslog-ident", settings->family);
    modules->lifecycle = lifecycle_create(modules);
}

static void release(struct command_modules *modules) {
    lifecycle_destroy(modules->lifecycle);
}

/* -- the process -- */

/* CONFIG GET dir must return an absolute path: tools use it to find the files. */
static void name_directory(struct command_modules *modules) {
    char path[PATH_MAX];
    if (getcwd(path, sizeof(path)) != NULL) config_resolve(modules->config, "dir", path);
}

/* A cache that saves nothing can do without a folder for files. */
static bool needs_files(const struct module_settings *settings) {
    return (settings->cluster != NULL && settings->cluster->is_enabled) ||
           (settings->aof != NULL && settings->aof->is_on) ||
           (settings->snapshot != NULL && settings->snapshot->save_points.count > 0);
}

/* One line for all options of other servers that need nothing done: their operator knows. */
static void log_kept_options(const struct config *config) {
    struct buffer names = {0};
    config_list_kept(config, &names);
    if (names.len > 0)
        log_notice("These options are ignored, because Dunlin does not need them: %.*s",
                   (int)names.len, (const char *)names.data);
    buffer_deinit(&names);
}

static void log_config_warnings(const struct config *config) {
    struct text_splitter splitter = {.syntax = TEXT_PLAIN};
    struct bytes text = config_warnings(config);
    for (struct bytes line; text.len > 0 && text_take_line(&splitter, &text, true, &line);)
        log_warning("%.*s", BYTES_PRINTED(line));
}

static void disable_huge_pages(void) {
    if (prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL) != 0)
        log_warning("disable-thp: can't turn transparent huge pages off: %s", strerror(errno));
}

/* Applies the options to the process: log file, folder, daemon, processors. Start scripts read the
 * exit status of the process that they started, so mistakes are reported before it becomes a
 * daemon. */
static bool check_unsharded(const struct module_settings *settings, struct start_error *error) {
    uint32_t end = settings->lifecycle->unsharded.end;
    bool is_cluster = settings->cluster != NULL && settings->cluster->is_enabled;
    if (end <= (is_cluster ? settings->lifecycle->cluster_databases : 0)) return true;
    snprintf(
        error->text, sizeof(error->text),
        "cluster-unsharded-databases needs cluster-enabled yes, and cluster-databases %u or more",
        end);
    return false;
}

static void warn_of_unread_quota(void) {
    struct cgroup_failure failure;
    cpu_quota_read("", &failure);
    if (failure.error != 0)
        log_warning("Can't read the CPU quota of a control group (%s: %s). If there is one, set "
                    "worker-threads to match it.",
                    failure.path, strerror(failure.error));
}

static bool check(struct command_modules *modules, struct start_error *error) {
    const struct lifecycle_options *settings = modules->settings.lifecycle;
    enum supervisor wanted = (enum supervisor)settings->supervised;
    enum supervisor supervisor = lifecycle_supervisor(modules->lifecycle);
    if (!check_unsharded(&modules->settings, error) ||
        !lifecycle_open_log(settings, error->text, sizeof(error->text)) ||
        !lifecycle_enter_directory(settings, needs_files(&modules->settings), error->text,
                                   sizeof(error->text)))
        return false;
    // A service manager must not lose track of the process.
    if (settings->daemonize && supervisor == SUPERVISOR_NONE) {
        if (audit_log_wants_standard_output(modules)) {
            snprintf(error->text, sizeof(error->text),
                     "With daemonize yes there is no standard output: give audit-log-file a path");
            return false;
        }
        lifecycle_daemonize();
    }
    if (settings->disables_huge_pages) disable_huge_pages();
    syscall_filter_probe();
    cpu_list_apply(settings->cpus);
    modules->background_cpus = settings->background_cpus;
    network_decide_workers(modules->settings.network, cpu_count_usable());
    log_notice("Dunlin %s starts, pid=%d, %u worker thread(s), commit %s", DUNLIN_VERSION,
               (int)getpid(), modules->settings.network->worker_threads.count, version_commit);
    warn_of_unread_quota();
    log_kept_options(modules->config);
    log_config_warnings(modules->config);
    if (supervisor != wanted && wanted == SUPERVISOR_SYSTEMD)
        log_warning("supervised systemd: NOTIFY_SOCKET is not set, so systemd will not hear that "
                    "the server is ready. Its unit needs Type=notify.");
    name_directory(modules);
    return true;
}

static bool create(struct command_modules *modules, struct start_error *error UNUSED) {
    lifecycle_show_title(modules->lifecycle);
    log_notice("Running mode=%s, port=%llu.", modules_mode(modules),
               (unsigned long long)network_first_port(modules->settings.network));
    crash_take_signals(modules->settings.lifecycle->has_crash_log);
    return true;
}

/* -- options -- */

static bool apply_directory(struct command_modules *modules, struct config_change *change) {
    char error[512];
    if (!config_change_has(change, "dir")) return true;
    bool moves = !lifecycle_is_in_directory(modules->lifecycle);
    if (!lifecycle_change_directory(modules->lifecycle, config_change_is_rollback(change), error,
                                    sizeof(error)))
        return config_change_refuse(change, "dir", "%s", error);
    if (!config_change_is_rollback(change)) name_directory(modules);
    if (moves && modules->aof != NULL && aof_is_on(modules->aof))
        log_warning("The append-only file goes on in the folder in which it was switched on. To "
                    "move it to the new `dir`, switch appendonly off and on again.");
    return true;
}

static bool has_oom_score(const struct config_change *change) {
    return config_change_has(change, "oom-score-adj") ||
           config_change_has(change, "oom-score-adj-values");
}

static bool check_change(void *context, struct config_change *change) {
    struct command_modules *modules = context;
    return !has_oom_score(change) || lifecycle_allows_oom_score(modules->lifecycle) ||
           config_change_refuse(
               change, "oom-score-adj",
               "Failed to apply new oom_score_adj configuration, check server logs.");
}

static bool apply(void *context, struct config_change *change) {
    struct command_modules *modules = context;
    const struct lifecycle_options *settings = modules->settings.lifecycle;
    log_set_level((enum log_level)settings->log_level);
    log_hide_data(settings->hides_data);
    log_set_format((enum log_format)settings->log_format,
                   (enum log_time_format)settings->log_time_format);
    crash_take_signals(settings->has_crash_log);
    if (has_oom_score(change))
        lifecycle_apply_oom_score(modules->lifecycle); // A refusal is in the log.
    return apply_directory(modules, change);
}

/* The title shows options of the network, so it is set after them. */
static void follow(struct command_modules *modules, const struct config_change *change) {
    static const char *const shown[] = {"proc-title-template", "bind", "port", "tls-port"};
    for (size_t i = 0; change != NULL && i < ARRAY_COUNT(shown); i++)
        if (config_change_has(change, shown[i])) lifecycle_show_title(modules->lifecycle);
}

static void stop(struct command_modules *modules) {
    lifecycle_end_supervision(modules->lifecycle);
}

static void role_changed(const struct command_modules *modules) {
    lifecycle_note_role(modules->lifecycle);
}

static void tick(struct command_modules *modules, uint64_t monotonic_ms) {
    (void)monotonic_ms;
    lifecycle_tick(modules->lifecycle);
}

static void add_readiness(const struct command_modules *modules, struct readiness *readiness) {
    if (lifecycle_is_ending(modules->lifecycle)) readiness_add(readiness, UNREADY_STOPPING);
}

static const struct module_options options[] = {
    {
        .title = "Process, log and files",
        .rows = lifecycle_option_rows,
        .count = &lifecycle_option_count,
        .settings = MODULE_SETTINGS(lifecycle),
        .check = check_change,
        .apply = apply,
    },
    {.rows = NULL},
};

static const struct module_metrics metrics[] = {
    {lifecycle_metrics, MODULE_STATE(lifecycle)},
    {.groups = NULL},
};

const struct module lifecycle_module = {
    .name = "lifecycle",
    .settings = MODULE_SETTINGS(lifecycle),
    .settings_size = sizeof(struct lifecycle_options),
    .options = options,
    .commands = (const struct command *const[]){lifecycle_commands, NULL},
    .metrics = metrics,
    .prepare = prepare,
    .check = check,
    .create = create,
    .stop = stop,
    .release = release,
    .tick = tick,
    .tasks = (const struct module_task[]){{.run = lifecycle_watch_hand_over}, {.run = NULL}},
    .follow = follow,
    .role_changed = role_changed,
    .readiness = add_readiness,
};

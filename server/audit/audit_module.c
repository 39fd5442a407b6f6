/* The audit log's options, metrics and life. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/acl/acl_event.h"
#include "server/audit/audit_internal.h"
#include "server/audit/audit_rules_internal.h"
#include "server/base/check.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/config/paths.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/running.h"
#include "server/dispatch/module.h"

/* -- options -- */

enum { ALL_KINDS = (1 << AUDIT_LOST) - 1 };

#define X(constant, name) {name, 1 << (constant)},
static const struct option_choice kinds[] = {{"all", ALL_KINDS}, AUDIT_KINDS(X){NULL, 0}};
#undef X

static const struct option option_rows[] = {
    {
        .name = "audit-log-file",
        .field = OPTION_STRING(struct audit_options, file),
        .live = true,
        .guarded = true,
        .doc = "File for the audit log, which has a line of JSON for each login, denied request "
               "and administrative change. A relative path is relative to `dir`, and `stdout` "
               "means standard output. If empty, there is no audit log. If the file is renamed or "
               "deleted, the server automatically creates a new one.",
    },
    {
        .name = "audit-log-events",
        .field = OPTION_ENUM(struct audit_options, kinds),
        .range = {.initial = ALL_KINDS},
        .choices = kinds,
        .multi_word = true,
        .live = true,
        .doc = "The kinds of events that the audit log records, separated by spaces.",
    },
};
static const uint32_t option_count = ARRAY_COUNT(option_rows);

bool audit_log_wants_standard_output(const struct command_modules *modules) {
    return audit_writer_is_standard_output(modules->settings.audit->file);
}

/* Returns 0 or an errno. */
static int prepare_file(const struct command_modules *modules) {
    const char *file = modules->settings.audit->file;
    return file[0] == '\0' ? 0 : audit_writer_prepare(modules->audit->writer, file);
}

static bool apply(void *context, struct config_change *change) {
    if (!config_change_has(change, "audit-log-file") || config_change_is_rollback(change))
        return true;
    int error = prepare_file(context);
    return error == 0 || config_change_refuse(change, "audit-log-file",
                                              "Can't open the audit log: %s", strerror(error));
}

/* A file is replaced only after the command has been recorded in it: see end_command. */
static void follow(struct command_modules *modules, const struct config_change *change) {
    struct audit_log *log = modules->audit;
    if (change != NULL && config_change_has(change, "audit-log-file")) log->must_reopen = true;
    // A node that was away gets the shared options without the line that names their client.
    if (change != NULL && log->is_on && log->kinds != modules->settings.audit->kinds &&
        running_command() == NULL)
        audit_log_note_new_kinds(log);
    if (change != NULL && (!log->is_on || !config_change_has(change, "audit-log-file")))
        audit_log_follow_options(log);
}

/* -- metrics -- */

struct audit_sample {
    bool is_on;
    bool is_ok;
    uint64_t written;
    uint64_t lost;
    uint64_t summarized;
};

static void read_sample(void *state, struct metric_samples *out) {
    const struct audit_log *log = state;
    struct audit_writer_status status = audit_writer_status(log->writer);
    struct audit_sample *sample = metric_samples_add(out, NULL);
    *sample = (struct audit_sample){.is_on = log->is_on,
                                    .is_ok = !status.is_failing,
                                    .written = status.written_count,
                                    .lost = status.lost_count,
                                    .summarized = log->summarized_count};
}

#define OF(member) METRIC_VALUE(struct audit_sample, member)
static const struct metric metric_rows[] = {
    {.name = "audit_log_enabled", .value = OF(is_on), .help = "Whether `audit-log-file` is set."},
    {.name = "audit_log_last_write_status",
     .value = OF(is_ok),
     .words = (const char *const[]){"err", "ok"},
     .help = "`err` if the last line of the audit log was lost."},
    {.name = "audit_log_written_lines",
     .value = OF(written),
     .type = METRIC_COUNTER,
     .help = "Lines that were written to the audit log since the start."},
    {.name = "audit_log_lost_lines",
     .value = OF(lost),
     .type = METRIC_COUNTER,
     .help = "Lines of the audit log that were lost since the start, because its file was too slow "
             "or could not be written. `CONFIG RESETSTAT` does not reset it."},
    {.name = "audit_log_summarized_events",
     .value = OF(summarized),
     .type = METRIC_COUNTER,
     .help = "Events since the start that were counted in a summary line of the audit log "
             "instead of being logged individually."},
    METRIC_END,
};

static const struct metric_group stats_group = {
    .section = METRIC_SECTION_STATS,
    .order = 9,
    .rows = metric_rows,
    .sample_size = sizeof(struct audit_sample),
    .read = read_sample,
};

/* -- life -- */

static void index_rule(struct audit_log *log, const struct command *row) {
    const struct audit_rule *rule = audit_rule_find(row);
    ASSERT(rule == NULL || row->class != COMMAND_CLASS_KEYS); // See struct audit_hooks.
    log->rules[command_table_id(log->modules->commands, row)] = rule;
}

static void index_rules(struct audit_log *log) {
    const struct command_table *commands = log->modules->commands;
    log->rules = mem_alloc_zero(command_table_id_count(commands) * sizeof(struct audit_rule *));
    for (uint32_t i = 0; i < command_table_count(commands); i++) {
        const struct command *row = command_table_at(commands, i);
        index_rule(log, row);
        for (const struct command *sub = row->subcommands; sub != NULL && sub->name != NULL; sub++)
            index_rule(log, sub);
    }
}

static void prepare(struct command_modules *modules) {
    config_mark_path(modules->config, "audit-log-file");
}

static bool create(struct command_modules *modules, struct start_error *error) {
    struct audit_log *log = modules->audit = mem_alloc_zero(sizeof(*log));
    log->modules = modules;
    log->writer = audit_writer_create();
    log->pid = getpid();
    log->file = bytes_copy_text(BYTES_LITERAL(""));
    mutex_init(&log->lock, LOCK_LEAF);
    index_rules(log);
    int reason = prepare_file(modules);
    if (reason != 0) {
        snprintf(error->text, sizeof(error->text), "Can't open the audit log '%s': %s",
                 modules->settings.audit->file, strerror(reason));
        return false;
    }
    audit_log_follow_options(log);
    modules->audit_hooks = &audit_hooks;
    acl_observe(modules->acl, audit_note_access, log);
    return true;
}

/* Not in `destroy`: the modules before this one may still close sessions there. */
static void release(struct command_modules *modules) {
    struct audit_log *log = modules->audit;
    if (log == NULL) return;
    audit_log_summarize(log, UINT64_MAX);
    audit_writer_destroy(log->writer);
    pthread_mutex_destroy(&log->lock);
    mem_free(log->file);
    mem_free(log->rules);
    mem_free(log);
}

static void tick(struct command_modules *modules, uint64_t monotonic_ms) {
    audit_log_summarize(modules->audit, monotonic_ms);
}

static void role_changed(const struct command_modules *modules) {
    bool is_replica = (dispatcher_admission(modules->dispatcher) & ADMISSION_REPLICA) != 0;
    audit_log_add_own(modules->audit, AUDIT_CLUSTER,
                      is_replica ? "became-replica" : "became-primary", true);
}

const struct module audit_module = {
    .name = "audit",
    .settings = MODULE_SETTINGS(audit),
    .settings_size = sizeof(struct audit_options),
    .options = (const struct module_options[]){{.title = "Audit log",
                                                .rows = option_rows,
                                                .count = &option_count,
                                                .settings = MODULE_SETTINGS(audit),
                                                .apply = apply},
                                               {.rows = NULL}},
    .metrics =
        (const struct module_metrics[]){
            {(const struct metric_group *const[]){&stats_group, NULL}, MODULE_STATE(audit)},
            {.groups = NULL}},
    .prepare = prepare,
    .create = create,
    .release = release,
    .tick = tick,
    .follow = follow,
    .role_changed = role_changed,
};

#include "server/dispatch/dispatch_module.h"

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/command/rename.h"
#include "server/config/file_writer.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/readiness.h"
#include "server/dispatch/session/transaction.h"

static void prepare(struct command_modules *modules) {
    modules->settings.rename->commands = modules->commands;
}

static bool create(struct command_modules *modules, struct start_error *error UNUSED) {
    modules->file_writer = file_writer_create(modules->background_cpus);
    return true;
}

/* Pending saves are completed. The network stops later, and frees their requests. */
static void stop(struct command_modules *modules) {
    file_writer_destroy(modules->file_writer);
    modules->file_writer = NULL;
}

static void add_readiness(const struct command_modules *modules, struct readiness *readiness) {
    if (dispatcher_admission(modules->dispatcher) & (ADMISSION_LOADING | ADMISSION_HOLD_ALL))
        readiness_add(readiness, UNREADY_LOADING);
}

/* The kernel gives up the time stamp counter when it notices that the cores disagree. */
static uint64_t follow_clock_source(struct command_modules *modules UNUSED) {
    if (clock_follow_kernel())
        log_notice("The kernel no longer uses the processor's time stamp counter as its clock "
                   "source. Durations are measured with the system's clock from now on.");
    return 0;
}

static const struct module_task tasks[] = {
    {.run = follow_clock_source, .period_ms = 1000},
    {.run = NULL},
};

static const struct module_options options[] = {
    {
        .title = "Names of commands",
        .rows = rename_option_rows,
        .count = &rename_option_count,
        .settings = MODULE_SETTINGS(rename),
    },
    {.rows = NULL},
};

const struct module dispatch_module = {
    .name = "dispatch",
    .settings = MODULE_SETTINGS(rename),
    .settings_size = sizeof(struct rename_options),
    .options = options,
    .commands = (const struct command *const[]){transaction_commands, NULL},
    .tasks = tasks,
    .prepare = prepare,
    .create = create,
    .stop = stop,
    .readiness = add_readiness,
};

#include "server/lifecycle/lifecycle.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/dispatch/control/control.h"
#include "server/dispatch/readiness.h"
#include "server/lifecycle/lifecycle_internal.h"
#include "server/net/network.h"
#include "server/snapshot/snapshot.h"

struct lifecycle *lifecycle_create(struct command_modules *modules) {
    struct lifecycle *lifecycle = mem_alloc_zero(sizeof(*lifecycle));
    lifecycle->options = modules->settings.lifecycle;
    lifecycle->modules = modules;
    lifecycle->folder_before = -1;
    process_title_prepare(&lifecycle->title, modules->argc, modules->argv);
    return lifecycle;
}

void lifecycle_destroy(struct lifecycle *lifecycle) {
    if (lifecycle == NULL) return;
    if (lifecycle->folder_before >= 0) close(lifecycle->folder_before);
    session_ids_deinit(&lifecycle->shutdown.askers);
    mem_free(lifecycle);
}

void lifecycle_show_title(struct lifecycle *lifecycle) {
    const struct lifecycle_options *options = lifecycle->options;
    const struct command_modules *modules = lifecycle->modules;
    const struct network_options *network = modules->settings.network;
    const char *config_file = config_path(modules->config);
    if (!options->sets_title) return;
    process_title_set(&lifecycle->title, options->title_template,
                      &(struct title_facts){
                          .bind = network->bind,
                          .port = network->port,
                          .tls_port = network->tls.port,
                          .unix_socket = network->unix_socket,
                          .config_file = config_file == NULL ? "" : config_file,
                          .is_cluster = modules->is_cluster,
                      });
}

/* -- the phases of the process -- */

enum supervisor lifecycle_supervisor(const struct lifecycle *lifecycle) {
    return supervisor_find((enum supervisor)lifecycle->options->supervised);
}

static uint64_t describe_loading(void *state, struct buffer *out) {
    const struct command_modules *modules = state;
    return modules->snapshotter == NULL ? 0 : snapshot_describe_loading(modules->snapshotter, out);
}

void lifecycle_begin(struct lifecycle *lifecycle) {
    lifecycle_write_pid_file(lifecycle->options);
    lifecycle_catch_signals(lifecycle->options);
    lifecycle->supervision =
        supervision_create(lifecycle_supervisor(lifecycle), describe_loading, lifecycle->modules);
}

void lifecycle_ready(struct lifecycle *lifecycle) {
    const struct network_options *network = lifecycle->modules->settings.network;
    // Clients are served already: one may set the option.
    WITH_WORLD_STOPPED (lifecycle->modules->dispatcher, NULL)
        lifecycle_apply_oom_score(lifecycle); // A refusal is in the log.
    // Scripts that start a server wait for these lines.
    if (network->port != 0) log_notice("Ready to accept connections tcp");
    if (network->tls.port != 0) log_notice("Ready to accept connections tls");
    if (network->unix_socket[0] != '\0') log_notice("Ready to accept connections unix");
    supervision_enter(lifecycle->supervision, SUPERVISED_SERVING);
}

void lifecycle_end(struct lifecycle *lifecycle) {
    ASSERT(lifecycle->shutdown.phase == SHUTDOWN_DONE);
    supervision_enter(lifecycle->supervision, SUPERVISED_ENDED);
}

void lifecycle_end_supervision(struct lifecycle *lifecycle) {
    supervision_destroy(lifecycle->supervision);
    lifecycle->supervision = NULL;
}

/* -- dir -- */

/* A relative path means something else by now, so the way back is not by name. */
static void go_back(const struct lifecycle *lifecycle) {
    if (lifecycle->folder_before < 0 || fchdir(lifecycle->folder_before) != 0)
        log_warning("Can't return to the previous data folder");
}

/* errno says why not. */
static bool is_folder(const char *path) {
    int folder = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder >= 0) close(folder);
    return folder >= 0;
}

bool lifecycle_is_in_directory(const struct lifecycle *lifecycle) {
    struct stat current;
    struct stat named;
    return stat(".", &current) == 0 && stat(lifecycle->options->directory, &named) == 0 &&
           current.st_dev == named.st_dev && current.st_ino == named.st_ino;
}

bool lifecycle_change_directory(struct lifecycle *lifecycle, bool is_rollback, char *error,
                                size_t cap) {
    ASSERT_WORLD_STOPPED();
    if (is_rollback) {
        go_back(lifecycle);
        return true;
    }
    if (lifecycle->folder_before >= 0) close(lifecycle->folder_before);
    lifecycle->folder_before = open(".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (lifecycle_is_in_directory(lifecycle)) return true;
    if (!is_folder(lifecycle->options->directory)) {
        snprintf(error, cap, "%s", strerror(errno)); // Clients get no more from redis-server.
        return false;
    }
    if (lifecycle_enter_directory(lifecycle->options, true, error, cap)) return true;
    go_back(lifecycle);
    return false;
}

/* -- the OOM score -- */

bool lifecycle_apply_oom_score(struct lifecycle *lifecycle) {
    return oom_score_apply(&lifecycle->oom_score, lifecycle->options,
                           lifecycle_is_replica(lifecycle));
}

bool lifecycle_allows_oom_score(struct lifecycle *lifecycle) {
    return oom_score_is_allowed(&lifecycle->oom_score, lifecycle->options,
                                lifecycle_is_replica(lifecycle));
}

void lifecycle_note_role(struct lifecycle *lifecycle) {
    ASSERT_WORLD_STOPPED();
    // At the start lifecycle_ready applies it.
    if (!lifecycle_is_starting() &&
        lifecycle->oom_score.is_replica != lifecycle_is_replica(lifecycle))
        lifecycle_apply_oom_score(lifecycle); // A refusal is in the log.
}

/* -- figures -- */

struct shutdown_sample {
    uint64_t left_ms;
};

static void read_shutdown(void *state, struct metric_samples *out) {
    const struct shutdown *shutdown = &((const struct lifecycle *)state)->shutdown;
    if (!shutdown_may_abort(shutdown->phase)) return;
    struct shutdown_sample *sample = metric_samples_add(out, NULL);
    sample->left_ms = sub_or_zero(shutdown->deadline_ms, clock_monotonic_ms());
}

static const struct metric shutdown_rows[] = {
    {.name = "shutdown_in_milliseconds",
     .value = METRIC_VALUE(struct shutdown_sample, left_ms),
     .unit = UNIT_MILLISECONDS,
     .help = "Time that a shutdown will still wait for replicas. Only during a shutdown."},
    METRIC_END,
};

static const struct metric_group shutdown_group = {
    .section = METRIC_SECTION_SERVER,
    .order = 3,
    .rows = shutdown_rows,
    .sample_size = sizeof(struct shutdown_sample),
    .read = read_shutdown,
};

struct readiness_sample {
    bool is_ready;
    struct buffer reasons;
};

static void read_readiness(void *state, struct metric_samples *out) {
    const struct lifecycle *lifecycle = state;
    struct readiness readiness = modules_readiness(lifecycle->modules);
    struct readiness_sample *sample = metric_samples_add(out, NULL);
    sample->is_ready = readiness.reasons == 0;
    readiness_append_names(readiness, &sample->reasons);
}

static const struct metric readiness_rows[] = {
    {.name = "fully_ready",
     .value = METRIC_VALUE(struct readiness_sample, is_ready),
     .help =
         "Whether this node is ready to be promoted and to serve all commands, including queries."},
    {.name = "unready_reasons",
     .value = METRIC_VALUE(struct readiness_sample, reasons),
     .help =
         "Why this node is not fully ready, such as `link-down,indexing`. Empty when it is ready."},
    METRIC_END,
};

static const struct metric_group readiness_group = {
    .section = METRIC_SECTION_SERVER,
    .order = 3,
    .rows = readiness_rows,
    .sample_size = sizeof(struct readiness_sample),
    .read = read_readiness,
};

const struct metric_group *const lifecycle_metrics[] = {&shutdown_group, &readiness_group, NULL};

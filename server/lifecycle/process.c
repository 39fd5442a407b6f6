#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/buffer.h"
#include "server/base/log.h"
#include "server/lifecycle/lifecycle.h"

bool lifecycle_open_log(const struct lifecycle_options *options, char *error, size_t cap) {
    bool is_below = options->log_file[0] != '\0' && options->log_file[0] != '/';
    struct buffer path = {0};
    if (is_below) buffer_append_format(&path, "%s/", options->directory);
    buffer_append_text(&path, options->log_file);
    buffer_append_u8(&path, '\0');
    const struct log_options log = {
        .path = (const char *)path.data,
        .level = (enum log_level)options->log_level,
        .syslog_enabled = options->syslog_enabled,
        .syslog_ident = options->syslog_ident,
        .syslog_facility = options->syslog_facility,
    };
    log_hide_data(options->hides_data);
    log_set_format((enum log_format)options->log_format,
                   (enum log_time_format)options->log_time_format);
    bool is_open = log_configure(&log) == STATUS_OK;
    if (!is_open)
        snprintf(error, cap, "Can't open the log file '%s': %s", log.path, strerror(errno));
    buffer_deinit(&path);
    return is_open;
}

static bool is_without_room(int error) {
    return error == ENOSPC || error == EDQUOT || error == EROFS;
}

bool lifecycle_enter_directory(const struct lifecycle_options *options, bool needs_files,
                               char *error, size_t cap) {
    if (chdir(options->directory) != 0) {
        snprintf(error, cap, "Can't chdir to '%s': %s", options->directory, strerror(errno));
        return false;
    }
    // If the folder is not writable the first save would fail, so that is an error now. A disk that
    // is full or read-only is not: its data can still be served.
    char name[] = "temp-probe-XXXXXX";
    int fd = mkostemp(name, O_CLOEXEC);
    if (fd < 0 && (!needs_files || is_without_room(errno))) {
        log_warning("The data folder '%s' is not writable at present: %s", options->directory,
                    strerror(errno));
        return true;
    }
    if (fd < 0) {
        snprintf(error, cap,
                 "The data folder '%s' is not writable: %s. Set 'dir' to a folder that "
                 "this user may write to.",
                 options->directory, strerror(errno));
        return false;
    }
    close(fd);
    unlink(name);
    return true;
}

void lifecycle_daemonize(void) {
    pid_t child = fork();
    if (child < 0) {
        perror("dunlin: can't go to the background");
        exit(1);
    }
    if (child > 0) _exit(0);
    setsid();
    int null = open("/dev/null", O_RDWR);
    if (null < 0) return;
    dup2(null, STDIN_FILENO);
    dup2(null, STDOUT_FILENO);
    dup2(null, STDERR_FILENO);
    if (null > STDERR_FILENO) close(null);
}

/* False: none is wanted. */
static bool pid_path(const struct lifecycle_options *options, char *out, size_t cap) {
    if (options->pid_file[0] != '\0') {
        snprintf(out, cap, "%s", options->pid_file);
    } else {
        snprintf(out, cap, "/var/run/%s.pid", options->family);
    }
    return options->pid_file[0] != '\0' || options->daemonize;
}

void lifecycle_write_pid_file(const struct lifecycle_options *options) {
    char path[PATH_MAX];
    if (!pid_path(options, path, sizeof(path))) return;
    FILE *file = fopen(path, "we");
    if (file == NULL) {
        log_warning("Can't write the pid file '%s': %s", path, strerror(errno));
        return;
    }
    fprintf(file, "%d\n", (int)getpid());
    fclose(file);
}

void lifecycle_remove_pid_file(const struct lifecycle_options *options) {
    char path[PATH_MAX];
    if (pid_path(options, path, sizeof(path))) unlink(path);
}

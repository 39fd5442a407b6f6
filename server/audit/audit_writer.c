#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/audit/audit_writer_internal.h"
#include "server/base/buffer.h"
#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/log_file.h"
#include "server/base/mem.h"
#include "server/base/thread.h"

enum {
    FILE_MODE = 0600,
    FLUSH_US = 2000000,
    IDLE_US = 1000000, /* So often an idle thread looks for a rotation. */
    PIPE_POLL_MS = 10,
};

#define STANDARD_OUTPUT "/dev/stdout"

enum thread_state { THREAD_NONE, THREAD_IDLE, THREAD_WRITING };

/* The file, as only the thread knows it. */
struct destination {
    char path[PATH_MAX]; /* Absolute; empty: none. */
    int fd;              /* -1: it is not open. */
    int error;           /* Of the last write; 0: it succeeded. */
    bool has_torn_line;
};

struct audit_writer {
    pthread_mutex_t lock; /* For the members up to `thread`. */
    pthread_cond_t has_work;
    pthread_cond_t is_drained;
    enum thread_state state;
    bool is_ending;
    /* Lines, which contain no NUL, and between two NULs: the path of a new destination, or the line
     * that reports losses. */
    struct buffer queue;
    size_t last_change_bytes; /* The size of the change that ends the queue; 0: there is none. */
    uint64_t reported_count;  /* Of the lost lines, those that a written report covers, */
    uint64_t reporting_count; /* and those of a report that is not written yet. 0: there is none. */
    pthread_t thread;

    struct destination file;
    _Atomic uint64_t written_count;
    _Atomic uint64_t lost_count;
    _Atomic bool is_failing;
};

/* -- the file -- */

/* The descriptor is used as it is, because a socket, as systemd passes one, can't be opened by name. */
bool audit_writer_is_standard_output(const char *path) {
    return strcmp(path, "stdout") == 0 || strcmp(path, STANDARD_OUTPUT) == 0;
}

static void close_file(struct destination *file) {
    if (file->fd >= 0 && file->fd != STDOUT_FILENO) close(file->fd);
    *file = (struct destination){.fd = -1};
}

/* False: errno says why. */
static bool reopen_file(struct destination *file) {
    if (audit_writer_is_standard_output(file->path)) {
        file->fd = STDOUT_FILENO;
    } else if (file->fd >= 0) {
        log_file_follow(file->fd, file->path, FILE_MODE);
    } else {
        file->fd = log_file_open(file->path, FILE_MODE, false);
    }
    return file->fd >= 0;
}

/* Workers write the server's log themselves, and would block in a pipe or socket that this thread has
 * filled. So most of its buffer is left to them. This waits as long as a write to a full one would. */
static void await_space_in_output(void) {
    int capacity = 0;
    socklen_t size = sizeof(capacity);
    bool is_socket = getsockopt(STDOUT_FILENO, SOL_SOCKET, SO_SNDBUF, &capacity, &size) == 0;
    if (!is_socket) capacity = fcntl(STDOUT_FILENO, F_GETPIPE_SZ);
    struct pollfd output = {.fd = STDOUT_FILENO}; // Reports only that the reader has gone.
    for (int unread = 0; capacity > 0 &&
                         ioctl(STDOUT_FILENO, is_socket ? SIOCOUTQ : FIONREAD, &unread) == 0 &&
                         unread > capacity / 4 && poll(&output, 1, PIPE_POLL_MS) <= 0;)
        continue;
}

static uint64_t count_lines(struct bytes text) {
    uint64_t count = 0;
    for (size_t i = 0; i < text.len; i++)
        count += text.data[i] == '\n';
    return count;
}

/* The part of `text` up to its last newline. */
static struct bytes whole_lines(struct bytes text) {
    const uint8_t *last = memrchr(text.data, '\n', text.len);
    return bytes_of(text.data, last == NULL ? 0 : (size_t)(last - text.data) + 1);
}

/* A full disk may take a part of a line. If that can't be removed, the next line must not continue it. */
static void remove_torn_line(struct destination *file, size_t len) {
    struct stat status;
    file->has_torn_line = file->fd == STDOUT_FILENO || fstat(file->fd, &status) != 0 ||
                          !S_ISREG(status.st_mode) || (size_t)status.st_size < len ||
                          !disk_truncate(file->fd, (uint64_t)status.st_size - len);
}

/* Writes at most PIPE_BUF bytes, which a pipe takes in one piece. Removes the lines that it has written
 * from `lines`. False: errno says why. */
static bool write_some(struct audit_writer *writer, struct bytes *lines) {
    struct destination *file = &writer->file;
    if (file->fd == STDOUT_FILENO) await_space_in_output();
    if (file->has_torn_line && !disk_write(file->fd, BYTES_LITERAL("\n"), NULL)) return false;
    file->has_torn_line = false;
    size_t done = 0;
    struct bytes piece =
        whole_lines(bytes_of(lines->data, lines->len < PIPE_BUF ? lines->len : PIPE_BUF));
    bool is_written = disk_write(file->fd, piece, &done);
    int error = errno;
    piece = whole_lines(bytes_of(lines->data, done));
    if (done > piece.len) remove_torn_line(file, done - piece.len);
    writer->written_count += count_lines(piece);
    *lines = bytes_from(*lines, piece.len);
    errno = error;
    return is_written;
}

/* Returns the number of lines that could not be written. */
static uint64_t write_lines(struct audit_writer *writer, struct bytes lines) {
    struct destination *file = &writer->file;
    if (file->path[0] == '\0') return 0;
    bool is_fine = reopen_file(file);
    if (lines.len == 0) return 0;
    while (is_fine && lines.len > 0)
        is_fine = write_some(writer, &lines);
    int error = is_fine ? 0 : errno;
    writer->is_failing = !is_fine;
    if (error != 0 && file->error == 0)
        log_warning("Can't write the audit log %s: %s. Its lines are lost until this is repaired",
                    file->path, strerror(error));
    if (error == 0 && file->error != 0)
        log_notice("The audit log %s can be written again", file->path);
    file->error = error;
    return count_lines(lines);
}

/* -- the thread -- */

static bool has_work(const struct audit_writer *writer) {
    return writer->queue.len > 0;
}

/* Removes the bytes before the first NUL from `rest`, and returns them. */
static struct bytes take_lines(struct bytes *rest) {
    const uint8_t *end = rest->len == 0 ? NULL : memchr(rest->data, '\0', rest->len);
    struct bytes lines = bytes_of(rest->data, end == NULL ? rest->len : (size_t)(end - rest->data));
    *rest = bytes_from(*rest, lines.len);
    return lines;
}

static void change_destination(struct audit_writer *writer, const char *path) {
    close_file(&writer->file);
    snprintf(writer->file.path, sizeof(writer->file.path), "%s", path);
    writer->is_failing = false;
}

/* A report that can't be written is no further loss, because the next one covers its lines. */
static void write_report(struct audit_writer *writer, const char *line) {
    bool is_written = write_lines(writer, bytes_of_text(line)) == 0;
    pthread_mutex_lock(&writer->lock);
    if (is_written) writer->reported_count += writer->reporting_count;
    writer->reporting_count = 0;
    pthread_mutex_unlock(&writer->lock);
}

/* The lock is held, and released meanwhile. */
static void write_queue(struct audit_writer *writer) {
    struct buffer queue = writer->queue;
    writer->queue = (struct buffer){.account = LEDGER_CLIENTS};
    writer->last_change_bytes = 0;
    writer->state = THREAD_WRITING;
    pthread_mutex_unlock(&writer->lock);

    struct bytes rest = buffer_view(&queue);
    writer->lost_count += write_lines(writer, take_lines(&rest));
    while (rest.len > 0) {
        const char *text = (const char *)rest.data + 1;
        (text[0] == '{' ? write_report : change_destination)(writer, text);
        rest = bytes_from(rest, strlen(text) + 2);
        writer->lost_count += write_lines(writer, take_lines(&rest));
    }
    buffer_deinit(&queue);

    pthread_mutex_lock(&writer->lock);
    writer->state = THREAD_IDLE;
    pthread_cond_broadcast(&writer->is_drained);
}

static void *run(void *arg) {
    struct audit_writer *writer = arg;
    pthread_mutex_lock(&writer->lock);
    while (!writer->is_ending) {
        if (!has_work(writer))
            thread_wait_until(&writer->has_work, &writer->lock, clock_monotonic_us() + IDLE_US);
        if (!writer->is_ending) write_queue(writer);
    }
    pthread_mutex_unlock(&writer->lock);
    return NULL;
}

/* -- for callers -- */

struct audit_writer *audit_writer_create(void) {
    struct audit_writer *writer = mem_alloc_zero(sizeof(*writer));
    mutex_init(&writer->lock, LOCK_LOG_AND_LEDGER);
    pthread_cond_init(&writer->has_work, NULL);
    pthread_cond_init(&writer->is_drained, NULL);
    writer->queue.account = LEDGER_CLIENTS;
    writer->file.fd = -1;
    return writer;
}

/* The lock is held. */
static bool await_drained(struct audit_writer *writer) {
    uint64_t deadline_us = clock_monotonic_us() + FLUSH_US;
    while (writer->state == THREAD_WRITING || (writer->state == THREAD_IDLE && has_work(writer))) {
        if (!thread_wait_until(&writer->is_drained, &writer->lock, deadline_us)) return false;
    }
    return true;
}

bool audit_writer_flush(struct audit_writer *writer) {
    pthread_mutex_lock(&writer->lock);
    bool is_drained = await_drained(writer);
    pthread_mutex_unlock(&writer->lock);
    return is_drained;
}

void audit_writer_destroy(struct audit_writer *writer) {
    pthread_mutex_lock(&writer->lock);
    bool is_drained = await_drained(writer);
    bool has_thread = writer->state != THREAD_NONE;
    writer->is_ending = true;
    pthread_cond_signal(&writer->has_work);
    pthread_mutex_unlock(&writer->lock);
    if (!is_drained) {
        log_warning("The last lines of the audit log are lost, because its file takes no writes");
        pthread_detach(writer->thread);
        return;
    }
    if (has_thread) pthread_join(writer->thread, NULL);
    close_file(&writer->file);
    buffer_deinit(&writer->queue);
    pthread_cond_destroy(&writer->has_work);
    pthread_cond_destroy(&writer->is_drained);
    pthread_mutex_destroy(&writer->lock);
    mem_free(writer);
}

/* A named pipe is not opened here, because its reader would see the end of the file. */
static int check_path(const char *path) {
    char absolute[PATH_MAX];
    struct stat status;
    if (audit_writer_is_standard_output(path)) return 0;
    log_file_absolute_path(path, absolute);
    if (absolute[0] == '\0') return ENAMETOOLONG;
    if (stat(absolute, &status) == 0 && S_ISFIFO(status.st_mode))
        return access(absolute, W_OK) == 0 ? 0 : errno;
    int fd = log_file_open(absolute, FILE_MODE, false);
    // A full disk must not keep the server from starting. The thread tries again.
    if (fd < 0) return errno == ENOSPC || errno == EDQUOT ? 0 : errno;
    close(fd);
    return 0;
}

int audit_writer_prepare(struct audit_writer *writer, const char *path) {
    int error = check_path(path);
    pthread_mutex_lock(&writer->lock);
    if (error == 0 && writer->state == THREAD_NONE) {
        error = thread_try_start(&writer->thread, "audit-log", run, writer);
        if (error == 0) writer->state = THREAD_IDLE;
    }
    pthread_mutex_unlock(&writer->lock);
    return error;
}

void audit_writer_redirect(struct audit_writer *writer, const char *path) {
    char absolute[PATH_MAX] = STANDARD_OUTPUT;
    if (!audit_writer_is_standard_output(path)) log_file_absolute_path(path, absolute);
    size_t size = strlen(absolute) + 1;
    pthread_mutex_lock(&writer->lock);
    // A change that no line follows is replaced, so a full queue does not grow with further changes.
    writer->queue.len -= writer->last_change_bytes;
    buffer_append_u8(&writer->queue, '\0');
    buffer_append(&writer->queue, absolute, size);
    writer->last_change_bytes = 1 + size;
    pthread_cond_signal(&writer->has_work);
    pthread_mutex_unlock(&writer->lock);
}

void audit_writer_add(struct audit_writer *writer, struct bytes line, size_t limit_bytes) {
    ASSERT(memchr(line.data, '\0', line.len) == NULL);
    pthread_mutex_lock(&writer->lock);
    if (writer->queue.len + line.len > limit_bytes) {
        writer->is_failing = true;
        writer->lost_count++;
    } else {
        if (writer->queue.len == 0) pthread_cond_signal(&writer->has_work);
        buffer_append_bytes(&writer->queue, line);
        writer->last_change_bytes = 0;
    }
    pthread_mutex_unlock(&writer->lock);
}

uint64_t audit_writer_unreported_count(struct audit_writer *writer) {
    pthread_mutex_lock(&writer->lock);
    uint64_t count = writer->reporting_count > 0 ? 0 : writer->lost_count - writer->reported_count;
    pthread_mutex_unlock(&writer->lock);
    return count;
}

void audit_writer_add_report(struct audit_writer *writer, struct bytes line, uint64_t count) {
    ASSERT(line.data[0] == '{' && count > 0);
    pthread_mutex_lock(&writer->lock);
    ASSERT(writer->reporting_count == 0);
    writer->reporting_count = count;
    buffer_append_u8(&writer->queue, '\0');
    buffer_append_bytes(&writer->queue, line);
    buffer_append_u8(&writer->queue, '\0');
    writer->last_change_bytes = 0;
    pthread_cond_signal(&writer->has_work);
    pthread_mutex_unlock(&writer->lock);
}

struct audit_writer_status audit_writer_status(const struct audit_writer *writer) {
    return (struct audit_writer_status){.written_count = writer->written_count,
                                        .lost_count = writer->lost_count,
                                        .is_failing = writer->is_failing};
}

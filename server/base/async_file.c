#include "server/base/async_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/base/background.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/mem.h"

enum { PATH_BYTES = 1024, CHUNK_BYTES = 65536, FILE_MAX_BYTES = 256 << 20 };

struct async_file {
    char path[PATH_BYTES];
    char new_path[PATH_BYTES + 8]; /* Written first, then renamed. */
    struct async_file_events events;
    struct background *thread;
    bool has_failed; /* The thread's: the contents are unknown since a failed write. */
};

struct write {
    struct async_file *file;
    uint64_t tag;
    bool replaces;
    size_t len;
    uint8_t data[];
};

/* Returns 0 or errno. */
static int read_file(const char *path, struct buffer *out) {
    int fd = disk_open_private(AT_FDCWD, path, O_RDONLY);
    if (fd < 0) return errno;
    ssize_t got = 1;
    while (got != 0 && out->len <= FILE_MAX_BYTES) {
        got = read(fd, buffer_reserve(out, CHUNK_BYTES), CHUNK_BYTES);
        if (got < 0 && errno != EINTR) break;
        if (got > 0) out->len += (size_t)got;
    }
    int error = got == 0 ? 0 : got < 0 ? errno : EFBIG;
    close(fd);
    return error;
}

struct async_file *async_file_open(const char *path, const struct async_file_events *events,
                                   struct buffer *out) {
    struct async_file *file = mem_alloc_zero(sizeof(*file));
    snprintf(file->path, sizeof(file->path), "%s", path);
    snprintf(file->new_path, sizeof(file->new_path), "%s.tmp", file->path);
    file->events = *events;
    size_t old_len = out->len;
    int error = read_file(path, out);
    /* The caller takes the contents for durable, and a killed process may have left them unsynced. */
    if (error == 0 && !(disk_sync_name(AT_FDCWD, path) && disk_sync_folder_of(path)))
        log_warning("Can't fsync %s: %s", path, strerror(errno));
    if (error != 0) out->len = old_len;
    if (error != 0 && error != ENOENT)
        log_warning("Can't read %s: %s. Its contents will be fetched from the other nodes.", path,
                    strerror(error));
    file->thread = background_create("metadata-log", "");
    return file;
}

void async_file_close(struct async_file *file) {
    if (file == NULL) return;
    background_destroy(file->thread);
    mem_free(file);
}

/* The file is opened by name for each write, so an append to a deleted file fails. */
static bool write_durably(const char *path, int flags, struct bytes bytes) {
    int fd = disk_open_private(AT_FDCWD, path, O_WRONLY | flags);
    if (fd < 0) return false;
    bool is_written = disk_write(fd, bytes, NULL) && disk_sync_data(fd);
    int error = errno;
    close(fd);
    errno = error;
    return is_written;
}

static bool replace(const struct async_file *file, struct bytes bytes) {
    if (bytes.len == 0) {
        if (!disk_remove(AT_FDCWD, file->path) && errno != ENOENT) return false;
    } else if (!write_durably(file->new_path, O_CREAT | O_TRUNC, bytes) ||
               !disk_rename(AT_FDCWD, file->new_path, AT_FDCWD, file->path)) {
        disk_clean_up(AT_FDCWD, file->new_path);
        return false;
    }
    return disk_sync_folder_of(file->path);
}

static void carry_out(void *arg) {
    struct write *write = arg;
    struct async_file *file = write->file;
    struct bytes bytes = bytes_of(write->data, write->len);
    file->events.before(file->events.context, write->tag);
    bool is_written = write->replaces
                          ? replace(file, bytes)
                          : !file->has_failed && write_durably(file->path, O_APPEND, bytes);
    if (!is_written && !file->has_failed)
        log_warning("Can't write %s: %s. %s", file->path, strerror(errno),
                    file->events.consequence);
    if (is_written && file->has_failed) log_notice("%s can be written again", file->path);
    file->has_failed = !is_written;
    mem_free(write);
    file->events.written(file->events.context, !is_written);
}

void async_file_write(struct async_file *file, struct bytes bytes, bool replaces, uint64_t tag) {
    struct write *write = mem_alloc(sizeof(*write) + bytes.len);
    *write = (struct write){.file = file, .tag = tag, .replaces = replaces, .len = bytes.len};
    if (bytes.len > 0) memcpy(write->data, bytes.data, bytes.len);
    background_defer(file->thread, carry_out, write);
}

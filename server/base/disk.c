#include "server/base/disk.h"

#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/disk_fault.h"

enum { FILE_MODE = 0640, PRIVATE_MODE = 0600 };

/* The fault that was ordered for an operation (disk_fault.h). The name may be NULL: then the file's
 * own name counts. */
static inline struct disk_fault fault_of(enum disk_operation operation, int file,
                                         const char *name) {
    if (LIKELY(!atomic_load_explicit(&disk_fault_is_ordered, memory_order_relaxed)))
        return (struct disk_fault){0};
    return disk_fault_of(operation, file, name);
}

/* Called before an operation. Returns false when the operation must not happen; errno is set
 * then. */
static bool may_go_on(const struct disk_fault *fault) {
    if (LIKELY(fault->error == 0)) return true;
    errno = fault->error;
    return false;
}

/* Called after an operation. Keeps errno. */
static bool end(const struct disk_fault *fault, enum disk_operation operation, int file,
                bool is_done) {
    int error = errno;
    if (UNLIKELY(fault->is_tracked)) disk_fault_note(operation, file, is_done);
    if (UNLIKELY(fault->kills_after)) disk_fault_kill();
    errno = error;
    return is_done;
}

static int open_with_mode(int folder, const char *name, int flags, unsigned mode) {
    bool is_for_writing = (flags & O_ACCMODE) != O_RDONLY;
    struct disk_fault fault = {0};
    if (is_for_writing) fault = fault_of(DISK_OPEN, -1, name);
    if (!may_go_on(&fault)) return -1;
    int file = openat(folder, name, flags | O_CLOEXEC, mode);
    end(&fault, DISK_OPEN, -1, file >= 0);
    return file;
}

int disk_open(int folder, const char *name, int flags) {
    return open_with_mode(folder, name, flags, FILE_MODE);
}

int disk_open_private(int folder, const char *name, int flags) {
    int file = open_with_mode(folder, name, flags, PRIVATE_MODE);
    struct stat facts;
    if (file >= 0 && fstat(file, &facts) == 0 && S_ISREG(facts.st_mode) &&
        (facts.st_mode & (S_IRWXG | S_IRWXO)) != 0)
        (void)fchmod(file, PRIVATE_MODE); // It may be another user's, or on a read-only disk.
    return file;
}

static bool write_all(int file, struct bytes bytes, size_t *out_done) {
    size_t done = 0;
    bool is_good = true;
    while (done < bytes.len && is_good) {
        ssize_t written = write(file, bytes.data + done, bytes.len - done);
        if (written < 0 && errno == EINTR) continue;
        if (written == 0) errno = ENOSPC;
        is_good = written > 0;
        if (is_good) done += (size_t)written;
    }
    if (out_done != NULL) *out_done = done;
    return is_good;
}

/* The first half, as far as there is room for it. */
static bool write_half(int file, struct bytes bytes, size_t *out_done,
                       const struct disk_fault *fault) {
    size_t half = fault->error == ENOSPC || fault->kills_amid ? bytes.len / 2 : 0;
    bool is_written = write_all(file, bytes_of(bytes.data, half), out_done);
    if (fault->kills_amid) disk_fault_kill();
    if (is_written) errno = fault->error;
    return false;
}

bool disk_write(int file, struct bytes bytes, size_t *out_done) {
    struct disk_fault fault = fault_of(DISK_WRITE, file, NULL);
    if (UNLIKELY(fault.error != 0 || fault.kills_amid))
        return write_half(file, bytes, out_done, &fault);
    bool is_written = write_all(file, bytes, out_done);
    return end(&fault, DISK_WRITE, file, is_written);
}

bool disk_truncate(int file, uint64_t len) {
    struct disk_fault fault = fault_of(DISK_TRUNCATE, file, NULL);
    return may_go_on(&fault) && end(&fault, DISK_TRUNCATE, file, ftruncate(file, (off_t)len) == 0);
}

bool disk_sync(int file) {
    struct disk_fault fault = fault_of(DISK_SYNC, file, NULL);
    return may_go_on(&fault) && end(&fault, DISK_SYNC, file, fsync(file) == 0);
}

bool disk_sync_data(int file) {
    struct disk_fault fault = fault_of(DISK_SYNC, file, NULL);
    return may_go_on(&fault) && end(&fault, DISK_SYNC, file, fdatasync(file) == 0);
}

/* The file system lacks the operation, as opposed to having failed at it. */
static bool is_unsupported(int error) {
    return error == EINVAL || error == ENOTSUP || error == ENOSYS;
}

bool disk_sync_name(int folder, const char *name) {
    int file = openat(folder, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (file < 0) return false;
    bool is_synced = disk_sync(file) || is_unsupported(errno) || errno == EROFS;
    int error = errno;
    close(file);
    errno = error;
    return is_synced;
}

bool disk_sync_folder(int folder) {
    struct disk_fault fault = fault_of(DISK_SYNC_FOLDER, folder, NULL);
    if (!may_go_on(&fault)) return false;
    // Some file systems say EBADF, because a folder can't be opened for writing.
    bool is_done = fsync(folder) == 0 || is_unsupported(errno) || errno == EBADF;
    return end(&fault, DISK_SYNC_FOLDER, -1, is_done);
}

bool disk_sync_folder_of(const char *path) {
    char name[PATH_MAX];
    const char *slash = strrchr(path, '/');
    size_t len = slash == NULL ? 0 : (size_t)(slash - path);
    if (slash == NULL) {
        snprintf(name, sizeof(name), ".");
    } else if (len == 0) {
        snprintf(name, sizeof(name), "/");
    } else {
        bytes_to_text(bytes_of(path, len), name, sizeof(name));
    }
    int folder = open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return false;
    bool is_synced = disk_sync_folder(folder);
    int error = errno;
    close(folder);
    errno = error;
    return is_synced;
}

bool disk_rename(int from_folder, const char *from, int to_folder, const char *to) {
    struct disk_fault fault = fault_of(DISK_RENAME, -1, to);
    return may_go_on(&fault) &&
           end(&fault, DISK_RENAME, -1, renameat(from_folder, from, to_folder, to) == 0);
}

enum status disk_lock(int file) {
    if (flock(file, LOCK_EX | LOCK_NB) == 0) return STATUS_OK;
    if (errno == EWOULDBLOCK) return STATUS_BUSY;
    return is_unsupported(errno) || errno == ENOLCK ? STATUS_UNSUPPORTED : STATUS_IO_ERROR;
}

bool disk_set_mode(int file, unsigned mode) {
    return fchmod(file, mode) == 0 || is_unsupported(errno) || errno == EPERM;
}

bool disk_remove(int folder, const char *name) {
    struct disk_fault fault = fault_of(DISK_REMOVE, -1, name);
    return may_go_on(&fault) && end(&fault, DISK_REMOVE, -1, unlinkat(folder, name, 0) == 0);
}

void disk_clean_up(int folder, const char *name) {
    int error = errno;
    disk_remove(folder, name);
    errno = error;
}

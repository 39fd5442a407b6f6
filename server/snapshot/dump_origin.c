#include "server/snapshot/dump_origin.h"

#include <errno.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/snapshot/snapshot_internal.h"

enum { SAMPLE_BYTES = 4096 };

static uint64_t add_sample(uint64_t digest, int file, off_t offset) {
    uint8_t sample[SAMPLE_BYTES];
    ssize_t len = pread(file, sample, sizeof(sample), offset);
    return len > 0 ? crc64(digest, bytes_of(sample, (size_t)len)) : digest;
}

uint64_t file_digest(int folder, const char *name) {
    int file = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) return 0;
    struct stat about;
    uint64_t digest = 0;
    if (fstat(file, &about) == 0 && S_ISREG(about.st_mode)) {
        // In two parts: the CRC of bytes that end with their own CRC does not depend on them.
        off_t tail =
            about.st_size > SAMPLE_BYTES ? about.st_size - SAMPLE_BYTES : about.st_size / 2;
        digest = add_sample(add_sample((uint64_t)about.st_size, file, 0), file, tail);
    }
    close(file);
    return digest;
}

static uint64_t place_of(int folder, const char *name) {
    struct stat about;
    return crc64(fstatat(folder, ".", &about, 0) == 0 ? about.st_ino : 0, bytes_of_text(name));
}

/* The reason is in errno. */
static void warn_unwatched(const char *name) {
    log_warning("Can't watch '%s' with inotify: %s. To restore a backup of this very dump, stop "
                "the server first.",
                name, strerror(errno));
}

/* Watches the present dump file. True if that is another one, or was written, since the last call.
 * The kernel also reports a write if the modification time alone is set. */
static bool renew_watch(struct dump_origin *origin, const char *name) {
    uint8_t events[SAMPLE_BYTES];
    int watch = inotify_add_watch(origin->inotify, name, IN_MODIFY);
    if (watch < 0 && errno != ENOENT) warn_unwatched(name);
    bool is_other = watch != origin->watch;
    if (is_other) inotify_rm_watch(origin->inotify, origin->watch);
    origin->watch = watch;
    return read(origin->inotify, events, sizeof(events)) > 0 || is_other;
}

void snapshot_watch_dump(struct snapshotter *snapshotter) {
    struct dump_origin *origin = &snapshotter->origin;
    origin->watched_digest = 0;
    if (atomic_load(&origin->digest) == 0 || snapshot_wants_save(snapshotter)) return;
    if (!origin->has_inotify) origin->inotify = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    origin->has_inotify = origin->inotify >= 0;
    const char *name = snapshotter->options.options->file_name;
    if (!origin->has_inotify) return warn_unwatched(name);
    renew_watch(origin, name);
    if (origin->watch >= 0) origin->watched_digest = atomic_load(&origin->digest);
}

void snapshot_guard_dump(struct snapshotter *snapshotter, uint64_t digest,
                         void (*keep)(void *state, int folder, const char *name), void *state) {
    snapshotter->origin =
        (struct dump_origin){.digest = digest,
                             .place = place_of(AT_FDCWD, snapshotter->options.options->file_name),
                             .keep = keep,
                             .state = state};
    snapshot_watch_dump(snapshotter);
}

uint64_t snapshot_own_dump(const struct snapshotter *snapshotter) {
    const char *name = snapshotter->options.options->file_name;
    return atomic_load(&snapshotter->origin.place) == place_of(AT_FDCWD, name)
               ? atomic_load(&snapshotter->origin.digest)
               : file_digest(AT_FDCWD, name);
}

bool snapshot_replace_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                           const char *name, bool is_from_sync) {
    struct dump_origin *origin = &snapshotter->origin;
    if (origin->keep == NULL) return disk_rename(folder, temporary, folder, name);
    uint64_t fresh = file_digest(folder, temporary);
    uint64_t old = file_digest(folder, name);
    if (old != 0 && old != atomic_load(&origin->digest)) origin->keep(origin->state, folder, name);
    if (!disk_rename(folder, temporary, folder, name)) return false;
    atomic_store(&origin->kind, is_from_sync ? DUMP_OF_SYNC : DUMP_SAVED);
    atomic_store(&origin->digest, fresh);
    atomic_store(&origin->place, place_of(folder, name));
    return true;
}

void snapshot_mark_dump_outdated(struct snapshotter *snapshotter) {
    const char *name = snapshotter->options.options->file_name;
    struct dump_origin *origin = &snapshotter->origin;
    uint64_t digest = file_digest(AT_FDCWD, name);
    if (digest == 0 || digest != atomic_load(&origin->digest)) return;
    if (digest == origin->watched_digest && renew_watch(origin, name)) {
        atomic_store(&origin->digest, 0);
        return;
    }
    int file = disk_open(AT_FDCWD, name, O_WRONLY | O_APPEND);
    if (file < 0) return;
    // A second link is a backup. The line is an annotation, since a dump may become the base of a log.
    struct stat about;
    if (fstat(file, &about) == 0 && about.st_nlink == 1 &&
        !(disk_write(file, BYTES_LITERAL("#OUTDATED\r\n"), NULL) && disk_sync(file)))
        log_warning("Can't mark '%s' as outdated: %s", name, strerror(errno));
    close(file);
    atomic_store(&origin->digest, file_digest(AT_FDCWD, name));
}

void snapshot_set_dump_kind(struct snapshotter *snapshotter, enum dump_kind kind) {
    atomic_store(&snapshotter->origin.kind, (int)kind);
}

enum dump_kind snapshot_dump_kind(const struct snapshotter *snapshotter) {
    const struct dump_origin *origin = &snapshotter->origin;
    uint64_t digest = file_digest(AT_FDCWD, snapshotter->options.options->file_name);
    bool is_own = digest != 0 && digest == atomic_load(&origin->digest);
    return is_own ? (enum dump_kind)atomic_load(&origin->kind) : DUMP_SAVED;
}

void snapshot_renew_dump(struct snapshotter *snapshotter) {
    ASSERT_PARKED();
    if (snapshot_wants_save(snapshotter)) {
        snapshotter->is_save_scheduled = true;
        return;
    }
    const char *name = snapshotter->options.options->file_name;
    const struct dump_origin *origin = &snapshotter->origin;
    // A background save may be about to put its file in that place.
    pthread_mutex_lock(&snapshotter->name_lock);
    enum dump_kind kind = snapshot_dump_kind(snapshotter);
    if (kind == DUMP_OF_SYNC) disk_clean_up(AT_FDCWD, name);
    if (kind == DUMP_UNKNOWN) origin->keep(origin->state, AT_FDCWD, name);
    pthread_mutex_unlock(&snapshotter->name_lock);
}

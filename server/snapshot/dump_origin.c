#include "server/snapshot/dump_origin.h"

#include <endian.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/snapshot/file_claims.h"
#include "server/snapshot/origin_record.h"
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

/* file_digest is the same for two dumps that differ only near their ends, since their checksums cancel
 * the difference. It can't change, because records of a stop have it. */
static uint64_t digest_with_checksum(int folder, const char *name) {
    uint64_t digest = file_digest(folder, name);
    int file = digest == 0 ? -1 : openat(folder, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) return digest;
    uint64_t checksum = 0;
    off_t at = lseek(file, -(off_t)sizeof(checksum), SEEK_END);
    if (at >= 0 && pread(file, &checksum, sizeof(checksum), at) > 0) digest += le64toh(checksum);
    close(file);
    return digest;
}

struct dump_identity dump_identify(int folder, const char *name) {
    return (struct dump_identity){crc64(0, bytes_of_text(name)),
                                  digest_with_checksum(folder, name)};
}

struct dump_identity snapshot_own_identity(const struct snapshotter *snapshotter) {
    const struct dump_origin *origin = &snapshotter->origin;
    return (struct dump_identity){atomic_load(&origin->identity_name),
                                  atomic_load(&origin->identity_digest)};
}

static void note_identity(struct dump_origin *origin, int folder, const char *name) {
    const struct dump_identity identity = dump_identify(folder, name);
    struct stat about;
    atomic_store(&origin->bytes,
                 fstatat(folder, name, &about, 0) == 0 ? (uint64_t)about.st_size : 0);
    atomic_store(&origin->identity_name, identity.name);
    atomic_store(&origin->identity_digest, atomic_load(&origin->digest) == 0 ? 0 : identity.digest);
}

struct dump_change dump_change_of(int folder, const char *temporary, const char *name,
                                  uint64_t save_number) {
    const struct dump_identity old = dump_identify(folder, name);
    return (struct dump_change){.folder = folder,
                                .save_number = save_number,
                                .old = old,
                                .fresh = {old.name, digest_with_checksum(folder, temporary)}};
}

void snapshot_watch_dump(struct snapshotter *snapshotter, const struct dump_watcher *watcher) {
    snapshotter->watcher = *watcher;
}

static uint64_t place_of(int folder, const char *name) {
    struct stat about;
    return crc64(fstatat(folder, ".", &about, 0) == 0 ? about.st_ino : 0, bytes_of_text(name));
}

void snapshot_guard_dump(struct snapshotter *snapshotter, uint64_t digest,
                         void (*keep)(void *state, int folder, const char *name), void *state) {
    const char *name = snapshotter->options.options->file_name;
    snapshotter->origin = (struct dump_origin){
        .digest = digest, .place = place_of(AT_FDCWD, name), .keep = keep, .state = state};
    note_identity(&snapshotter->origin, AT_FDCWD, name);
}

uint64_t snapshot_own_dump(const struct snapshotter *snapshotter) {
    const char *name = snapshotter->options.options->file_name;
    return atomic_load(&snapshotter->origin.place) == place_of(AT_FDCWD, name)
               ? atomic_load(&snapshotter->origin.digest)
               : file_digest(AT_FDCWD, name);
}

uint64_t snapshot_dump_bytes(const struct snapshotter *snapshotter) {
    return atomic_load(&snapshotter->origin.bytes);
}

bool snapshot_replace_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                           const char *name) {
    struct dump_origin *origin = &snapshotter->origin;
    if (origin->keep == NULL) return disk_rename(folder, temporary, folder, name);
    uint64_t fresh = file_digest(folder, temporary);
    uint64_t old = file_digest(folder, name);
    if (old != 0 && (old != atomic_load(&origin->digest) ||
                     origin_record_judge_dump(folder, name) == STARTUP_ORIGIN_COPY))
        origin->keep(origin->state, folder, name);
    file_claims_add_dump(snapshotter, name);
    if (!origin_record_rename_dump(snapshotter, folder, temporary, name)) return false;
    atomic_store(&origin->digest, fresh);
    note_identity(origin, folder, name);
    atomic_store(&origin->place, place_of(folder, name));
    return true;
}

void snapshot_renew_dump(struct snapshotter *snapshotter) {
    ASSERT_PARKED();
    snapshotter->is_save_scheduled |= snapshot_wants_save(snapshotter);
}

#include "server/snapshot/disk_room.h"

#include <errno.h>
#include <sys/statvfs.h>

#include "server/base/disk.h"
#include "server/snapshot/snapshot_internal.h"

enum { FULL_BELOW_BYTES = 64 << 20 };

/* ENOSPC with many free blocks has a cause that deleting a file does not remove. */
static bool is_full(int file, int error) {
    struct statvfs disk;
    return error == EDQUOT || (error == ENOSPC && fstatvfs(file, &disk) == 0 &&
                               (uint64_t)disk.f_bavail * disk.f_frsize < FULL_BELOW_BYTES);
}

bool disk_room_write(const struct room_maker *maker, int file, struct bytes bytes,
                     size_t *out_done) {
    for (size_t total = 0;;) {
        size_t done = 0;
        bool is_written = disk_write(file, bytes_from(bytes, total), &done);
        total += done;
        if (out_done != NULL) *out_done = total;
        if (is_written) return true;
        int error = errno;
        if (maker->free_space == NULL || !is_full(file, error) ||
            !maker->free_space(maker->state, file)) {
            errno = error;
            return false;
        }
    }
}

void snapshot_set_room_maker(struct snapshotter *snapshotter, struct room_maker maker) {
    snapshotter->room_maker = maker;
}

const struct room_maker *snapshot_room_maker(const struct snapshotter *snapshotter) {
    return &snapshotter->room_maker;
}

#include "server/snapshot/file_claims.h"

#include <fcntl.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/snapshot/snapshot_internal.h"

void file_claims_reset(struct snapshotter *snapshotter) {
    int folder = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return;
    int known = -1;
    if (atomic_compare_exchange_strong(&snapshotter->claims, &known, folder)) return;
    dup3(folder, known, O_CLOEXEC); // Other threads may be using that descriptor.
    close(folder);
}

static struct flock lock_of(const char *name, short type) {
    return (struct flock){
        .l_type = type,
        .l_whence = SEEK_SET,
        .l_start = (off_t)(crc64(0, bytes_of_text(name)) >> 2),
        .l_len = 1,
    };
}

void file_claims_add(const struct snapshotter *snapshotter, const char *name) {
    struct flock lock = lock_of(name, F_RDLCK);
    fcntl(atomic_load(&snapshotter->claims), F_OFD_SETLK, &lock);
}

bool file_claims_is_foreign(const struct snapshotter *snapshotter, const char *name) {
    struct flock lock = lock_of(name, F_WRLCK);
    return fcntl(atomic_load(&snapshotter->claims), F_OFD_GETLK, &lock) == 0 &&
           lock.l_type != F_UNLCK;
}

void file_claims_set_dump_use(struct snapshotter *snapshotter, enum dump_use use) {
    atomic_store(&snapshotter->dump_use, use);
}

void file_claims_add_dump(const struct snapshotter *snapshotter, const char *name) {
    if (atomic_load(&snapshotter->dump_use) != DUMP_USE_SHARED) file_claims_add(snapshotter, name);
}

bool file_claims_may_write_dump(const struct snapshotter *snapshotter, const char *name) {
    return atomic_load(&snapshotter->dump_use) != DUMP_USE_OPTIONAL ||
           !file_claims_is_foreign(snapshotter, name);
}

#include "server/base/spill_file.h"

#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/ledger.h"
#include "server/base/temp_file.h"

struct spill_file {
    int fd;
    bool has_failed;
    void *pages;
    size_t len;
    size_t max_bytes;
    _Atomic uint32_t *open_count;
};

/* The files of a tmpfs count as memory. */
static bool disk_has_room(uint64_t bytes) {
    struct statfs disk;
    return statfs(".", &disk) == 0 && disk.f_type != TMPFS_MAGIC &&
           disk.f_bavail / 2 * (uint64_t)disk.f_bsize >= bytes;
}

struct spill_file *spill_file_create(size_t max_bytes, _Atomic uint32_t *open_count,
                                     uint64_t fd_ceiling) {
    char name[TEMP_FILE_NAME_SIZE];
    struct spill_file *file = ledger_alloc(LEDGER_CLIENTS, sizeof(*file));
    *file = (struct spill_file){
        .fd = -1, .pages = MAP_FAILED, .max_bytes = max_bytes, .open_count = open_count};
    uint32_t count = open_count == NULL ? 1 : atomic_fetch_add(open_count, 1) + 1;
    if (!disk_has_room(count * max_bytes)) goto fail;
    file->fd = temp_file_create(AT_FDCWD, name);
    if (file->fd < 0) goto fail;
    disk_clean_up(AT_FDCWD, name);
    if ((uint64_t)file->fd >= fd_ceiling) goto fail;
    file->pages = mmap(NULL, max_bytes, PROT_READ, MAP_SHARED, file->fd, 0);
    if (file->pages == MAP_FAILED) goto fail;
    return file;

fail:
    spill_file_destroy(file);
    return NULL;
}

void spill_file_destroy(struct spill_file *file) {
    if (file == NULL) return;
    if (file->pages != MAP_FAILED) munmap(file->pages, file->max_bytes);
    if (file->fd >= 0) close(file->fd);
    if (file->open_count != NULL) atomic_fetch_sub(file->open_count, 1);
    ledger_free(LEDGER_CLIENTS, file);
}

bool spill_file_append(struct spill_file *file, struct bytes bytes) {
    file->has_failed = file->has_failed || bytes.len > file->max_bytes - file->len ||
                       !disk_write(file->fd, bytes, NULL);
    if (!file->has_failed) file->len += bytes.len;
    return !file->has_failed;
}

bool spill_file_sync(struct spill_file *file) {
    return disk_sync_data(file->fd);
}

void spill_file_load(const struct spill_file *file, size_t max_bytes) {
    const volatile uint8_t *pages = file->pages;
    size_t page_bytes = (size_t)sysconf(_SC_PAGESIZE);
    for (size_t at = 0; at < file->len && at < max_bytes; at += page_bytes)
        (void)pages[at]; // Unlike MADV_WILLNEED, a read waits for the page.
}

struct bytes spill_file_view(const struct spill_file *file) {
    return bytes_of(file->pages, file->len);
}

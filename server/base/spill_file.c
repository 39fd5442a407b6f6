#include "server/base/spill_file.h"

#include <errno.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/base/temp_file.h"

bool spill_file_open(struct spill_file *file, int folder) {
    char name[TEMP_FILE_NAME_SIZE];
    struct statfs disk;
    *file = (struct spill_file){.fd = temp_file_create(folder, name)};
    if (file->fd < 0) return false;
    disk_clean_up(folder, name);
    if (fstatfs(file->fd, &disk) != 0) return false;
    if (disk.f_type != TMPFS_MAGIC || !pressure_is_limited())
        file->max_bytes = disk.f_bavail / 2 * (uint64_t)disk.f_bsize;
    errno = ENOSPC;
    return file->max_bytes > 0;
}

void spill_file_close(struct spill_file *file) {
    if (file->fd >= 0) close(file->fd);
    file->fd = -1;
}

static uint32_t checksum_of(const uint8_t *page) {
    return (uint32_t)crc64(1, bytes_of(page, SPILL_PAGE_BYTES));
}

bool spill_file_write(const struct spill_file *file, struct spill_block *block,
                      const uint8_t *data) {
    for (size_t i = 0; i < ARRAY_COUNT(block->checksums); i++)
        block->checksums[i] = checksum_of(data + i * SPILL_PAGE_BYTES);
    errno = ENOSPC;
    return block->offset + SPILL_BLOCK_BYTES <= file->max_bytes &&
           lseek(file->fd, (off_t)block->offset, SEEK_SET) >= 0 &&
           disk_write(file->fd, bytes_of(data, SPILL_BLOCK_BYTES), NULL);
}

bool spill_file_read(const struct spill_file *file, const struct spill_block *block, size_t from,
                     size_t len, uint8_t *out) {
    uint8_t pages[SPILL_BLOCK_BYTES];
    size_t begin = from / SPILL_PAGE_BYTES * SPILL_PAGE_BYTES;
    size_t end = (from + len + SPILL_PAGE_BYTES - 1) / SPILL_PAGE_BYTES * SPILL_PAGE_BYTES;
    ssize_t got = TEMP_FAILURE_RETRY(
        pread(file->fd, pages + begin, end - begin, (off_t)(block->offset + begin)));
    if (got >= 0) errno = EIO;
    if (got != (ssize_t)(end - begin)) return false;
    for (size_t at = begin; at < end; at += SPILL_PAGE_BYTES) {
        if (checksum_of(pages + at) != block->checksums[at / SPILL_PAGE_BYTES]) return false;
    }
    memcpy(out, pages + from, len);
    return true;
}

struct spill_mapping {
    void *pages;
    size_t len;
};

static bool write_and_check(const struct spill_file *file, struct bytes bytes) {
    size_t count = (bytes.len + SPILL_BLOCK_BYTES - 1) / SPILL_BLOCK_BYTES;
    struct spill_block *blocks = mem_alloc(count * sizeof(*blocks));
    uint8_t *data = mem_alloc_zero(SPILL_BLOCK_BYTES);
    bool is_good = true;
    for (size_t i = 0; is_good && i < count; i++) {
        size_t at = blocks[i].offset = i * SPILL_BLOCK_BYTES;
        memcpy(data, bytes.data + at, min_u64(bytes.len - at, SPILL_BLOCK_BYTES));
        is_good = spill_file_write(file, &blocks[i], data);
    }
    is_good = is_good && disk_sync_data(file->fd);
    for (size_t i = 0; is_good && i < count; i++)
        is_good = spill_file_read(file, &blocks[i], 0, SPILL_BLOCK_BYTES, data);
    mem_free(data);
    mem_free(blocks);
    return is_good;
}

struct spill_mapping *spill_mapping_create(struct bytes *inout_bytes) {
    struct spill_file file;
    void *pages = MAP_FAILED;
    if (spill_file_open(&file, AT_FDCWD) && write_and_check(&file, *inout_bytes))
        pages = mmap(NULL, inout_bytes->len, PROT_READ, MAP_SHARED, file.fd, 0);
    spill_file_close(&file);
    if (pages == MAP_FAILED) return NULL;
    struct spill_mapping *mapping = mem_alloc(sizeof(*mapping));
    *mapping = (struct spill_mapping){pages, inout_bytes->len};
    inout_bytes->data = pages;
    return mapping;
}

void spill_mapping_destroy(struct spill_mapping *mapping) {
    if (mapping != NULL) munmap(mapping->pages, mapping->len);
    mem_free(mapping);
}

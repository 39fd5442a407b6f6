/* The kernel's cache of the server's large files. A container's usage includes it: it sets off alerts,
 * and Kubernetes lowers no limit below it. The server reads such a file only once, so it drops it. */
#pragma once

#include <fcntl.h>
#include <stdint.h>

enum {
    PAGE_CACHE_WHOLE_FILE = 0,
    PAGE_CACHE_STEP =
        4 << 20, /* A file that grows or is read bit by bit is dropped in such steps. */
};

/* Drops the file's first `bytes`. Pages that are not on disk yet stay, so sync the file first. */
static inline void page_cache_drop(int file, uint64_t bytes) {
    (void)posix_fadvise(file, 0, (off_t)bytes, POSIX_FADV_DONTNEED); // A failure loses nothing.
}

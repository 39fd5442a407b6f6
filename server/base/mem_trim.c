#include "server/base/mem_trim.h"

#include <sys/mman.h>
#include <unistd.h>

#include "server/base/mem.h"
#include "server/base/mem_internal.h"

static size_t spare_bytes(size_t size, size_t len) {
    return len <= MEM_TRIM_MIN_BYTES ? 0 : (size - len) & -(size_t)getpagesize();
}

size_t mem_trimmed_bytes(const void *block, size_t len) {
    return len <= MEM_TRIM_MIN_BYTES ? 0 : spare_bytes(mem_usable_size(block), len);
}

size_t mem_trimmed_size(size_t len) {
    size_t size = mem_good_size(len);
    return size - spare_bytes(size, len);
}

void mem_trim(void *block, size_t len) {
    size_t bytes = mem_trimmed_bytes(block, len);
    if (bytes == 0) return;
    // Not every allocator starts a large block at a page.
    size_t page = (size_t)getpagesize();
    size_t kept = len + -((uintptr_t)block + len) % page;
    size_t rest = (mem_usable_size(block) - kept) & -page;
    (void)madvise((uint8_t *)block + kept, rest, MADV_DONTNEED); // Or the pages stay.
    mem_count_trimmed((int64_t)bytes);
}

void mem_untrim(const void *block, size_t len) {
    size_t bytes = mem_trimmed_bytes(block, len);
    if (bytes > 0) mem_count_trimmed(-(int64_t)bytes);
}

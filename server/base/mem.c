#include "server/base/mem.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#ifdef DUNLIN_JEMALLOC
#include <jemalloc/jemalloc.h>
#endif

#include "server/base/check.h"
#include "server/base/mem_arenas.h"
#include "server/base/mem_internal.h"
#include "server/base/mem_reuse.h"
#include "server/base/mem_watch.h"
#include "server/base/memory_limit.h"
#include "server/base/minmax.h"

#ifdef DUNLIN_DEBUG_ASSERTS
#define WATCH(call) call
#else
#define WATCH(call) ((void)0)
#endif

#ifdef DUNLIN_JEMALLOC
#define QUOTE(number) #number
#define ARENA_STAT(arena, name) "stats.arenas." QUOTE(arena) "." name
#define OVERSIZE_OPTION(bytes) "oversize_threshold:" QUOTE(bytes)

/* Read by the allocator when it starts. By default it would split no free run that is 64 times as
 * large as a request, and would take fresh pages from the kernel while that run stays resident. */
const char *malloc_conf = OVERSIZE_OPTION(MEM_REUSE_MAX_BYTES) ",lg_extent_max_active_fit:16";

/* Distributions build jemalloc to add a page to each block from 16 KB on, which no counter shows.
 * Version 5.3.0 has the variable for `cache_oblivious:false`, but rejects that option. The variable
 * is visible only if the library is linked in, and must be set before the first allocation. */
extern bool je_opt_cache_oblivious __attribute__((weak));

static void turn_padding_off(void) {
    if (&je_opt_cache_oblivious != NULL) je_opt_cache_oblivious = false;
}

static void (*const before_libraries)(void)
    __attribute__((section(".preinit_array"), used)) = turn_padding_off;

enum { MOVE_STEP_BYTES = 512 << 10, OUTGROWN_MIN_BYTES = 8 << 20 };

/* A block that grows in steps leaves several times its size behind, in pieces that are too small for
 * its next step. Above the reuse limit, its pages would not be kept anyway. */
static bool gives_pages_back(size_t size) {
    return size >= OUTGROWN_MIN_BYTES || size >= mem_reuse_limit();
}

/* Each piece goes back to the kernel when it is copied, so the block is never resident twice. */
static void move_pages(uint8_t *to, uint8_t *from, size_t size) {
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t at = -(uintptr_t)from % page;
    memcpy(to, from, at);
    while (at < size) {
        size_t len = size - at < MOVE_STEP_BYTES ? size - at : MOVE_STEP_BYTES;
        memcpy(to + at, from + at, len);
        (void)madvise(from + at, len / page * page, MADV_DONTNEED); // Or the pages stay.
        at += len;
    }
}

static NOINLINE void *resize_large(void *block, size_t size, int flags) {
    size_t old_size = mem_usable_size(block);
    if (size <= old_size || old_size < MOVE_STEP_BYTES || !gives_pages_back(old_size))
        return rallocx(block, size, flags);
    if (xallocx(block, size, 0, 0) >= size) return block;
    void *grown = mallocx(size, flags);
    if (grown == NULL) return NULL;
    move_pages(grown, block, old_size);
    WATCH(mem_watch_move(old_size));
    free(block);
    return grown;
}

/* jemalloc counts each thread's bytes itself. */
#define COUNT(counter, block) ((void)0)
#else
static _Thread_local struct {
    _Atomic uint64_t allocated;
    _Atomic uint64_t freed;
} own_bytes;

#define COUNT(counter, block) (own_bytes.counter += mem_usable_size(block))
#endif

static NORETURN void out_of_memory(size_t size) {
    fprintf(stderr, "dunlin: out of memory: an allocation of %zu bytes failed\n", size);
    abort();
}

void *mem_alloc(size_t size) {
    void *block = mem_try_alloc(size);
    if (UNLIKELY(block == NULL)) out_of_memory(size);
    return block;
}

void *mem_alloc_zero(size_t size) {
    WATCH(mem_watch_alloc(size));
    void *block = calloc(1, size);
    if (UNLIKELY(block == NULL)) out_of_memory(size);
    COUNT(allocated, block);
    return block;
}

void *mem_alloc_aligned(size_t size, size_t alignment) {
    WATCH(mem_watch_alloc(size));
    void *block = NULL;
    if (posix_memalign(&block, alignment, size) != 0) out_of_memory(size);
    COUNT(allocated, block);
    return block;
}

void *mem_try_alloc(size_t size) {
    WATCH(mem_watch_alloc(size));
    void *block = malloc(size);
    COUNT(allocated, block);
    return block;
}

void *mem_try_alloc_zero(size_t size) {
    WATCH(mem_watch_alloc(size));
    void *block = calloc(1, size);
    COUNT(allocated, block);
    return block;
}

void *mem_try_realloc(void *block, size_t size) {
    if (block == NULL) return mem_try_alloc(size); // jemalloc's realloc has no fast path for this.
    WATCH(mem_watch_alloc(size));
#ifdef DUNLIN_JEMALLOC
    if (UNLIKELY(size > MOVE_STEP_BYTES)) return resize_large(block, size, 0);
#endif
    COUNT(freed, block);
    void *grown = realloc(block, size);
    COUNT(allocated, grown == NULL && size > 0 ? block : grown);
    return grown;
}

void *mem_realloc(void *block, size_t size) {
    void *grown = mem_try_realloc(block, size);
    if (UNLIKELY(grown == NULL && size > 0)) out_of_memory(size);
    return grown;
}

void *mem_realloc_in_common_arena(void *block, size_t size) {
#ifdef DUNLIN_JEMALLOC
    void *grown = block == NULL ? NULL : resize_large(block, size, MALLOCX_ARENA(0));
    if (grown != NULL) return grown;
#endif
    return mem_realloc(block, size);
}

void mem_free(void *block) {
    WATCH(mem_watch_free(block));
    COUNT(freed, block);
    free(block);
}

size_t mem_usable_size(const void *block) {
    return block == NULL ? 0 : malloc_usable_size((void *)(uintptr_t)block);
}

size_t mem_resident_bytes(void) {
    return memory_limit_resident().bytes;
}

#ifdef DUNLIN_JEMALLOC

void *mem_alloc_dense(size_t size, size_t alignment) {
    void *block = mallocx(size, MALLOCX_LG_ALIGN(__builtin_ctzl(alignment)) | MALLOCX_TCACHE_NONE);
    if (UNLIKELY(block == NULL)) out_of_memory(size);
    return block;
}

void *mem_alloc_aligned_zero(size_t size, size_t alignment) {
    void *block = mallocx(size, MALLOCX_LG_ALIGN(__builtin_ctzl(alignment)) | MALLOCX_ZERO);
    if (UNLIKELY(block == NULL)) out_of_memory(size);
    return block;
}

size_t mem_good_size(size_t size) {
    return size == 0 ? 0 : nallocx(size, 0);
}

static size_t read_stat(const char *name) {
    size_t value = 0;
    size_t len = sizeof(value);
    return mallctl(name, &value, &len, NULL, 0) == 0 ? value : 0;
}

static const _Atomic uint64_t *find_counter(const char *name) {
    const _Atomic uint64_t *counter = NULL;
    size_t len = sizeof(counter);
    int error = mallctl(name, (void *)&counter, &len, NULL, 0);
    ASSERT(error == 0); // The allocator was built without statistics.
    return counter;
}

struct mem_counters mem_own_counters(void) {
    return (struct mem_counters){find_counter("thread.allocatedp"),
                                 find_counter("thread.deallocatedp")};
}

void mem_stats_read(struct mem_stats *out) {
    uint64_t epoch = 1;
    size_t len = sizeof(epoch);
    // The figures stand still until the epoch is renewed.
    if (mallctl("epoch", &epoch, &len, &epoch, len) != 0) memset(out, 0, sizeof(*out));
    out->allocated_bytes = read_stat("stats.allocated");
    out->active_bytes = read_stat("stats.active");
    out->resident_bytes = read_stat("stats.resident");
    out->mapped_bytes = read_stat("stats.mapped");
    char muzzy_pages[48];
    snprintf(muzzy_pages, sizeof(muzzy_pages), "stats.arenas.%u.pmuzzy", MALLCTL_ARENAS_ALL);
    out->muzzy_bytes = read_stat(muzzy_pages) * read_stat("arenas.page");
}

/* Unless turn_padding_off has worked, a block of four pages or more takes one further page. */
size_t mem_padded_size(size_t bytes) {
    enum { LARGE_PAGES = 4, UNMEASURED_BYTES = 2 << 20 };
    bool is_padded = &je_opt_cache_oblivious == NULL || je_opt_cache_oblivious;
    if (!is_padded || bytes < UNMEASURED_BYTES) return bytes;
    mem_stats_read(&(struct mem_stats){0}); // Renews the counters.
    size_t count = read_stat(ARENA_STAT(MALLCTL_ARENAS_ALL, "large.nmalloc")) -
                   read_stat(ARENA_STAT(MALLCTL_ARENAS_ALL, "large.ndalloc"));
    return bytes + min_u64(bytes / LARGE_PAGES, count * read_stat("arenas.page"));
}

#define DOTTED(major, minor, patch) #major "." #minor "." #patch
#define VERSION_TEXT(major, minor, patch) DOTTED(major, minor, patch)

const char *mem_allocator_name(void) {
    return "jemalloc-" VERSION_TEXT(JEMALLOC_VERSION_MAJOR, JEMALLOC_VERSION_MINOR,
                                    JEMALLOC_VERSION_BUGFIX);
}

void mem_report(void (*append)(void *arg, const char *text), void *arg) {
    malloc_stats_print(append, arg, NULL);
}

void mem_give_back_cache(void) {
    (void)mallctl("thread.tcache.flush", NULL, NULL, NULL, 0); // Fails where there is none.
}

void mem_purge(void) {
    char name[64];
    snprintf(name, sizeof(name), "arena.%u.purge", (unsigned)MALLCTL_ARENAS_ALL);
    (void)mallctl(name, NULL, NULL, NULL, 0); // Best effort: pages that stay are no error.
}

void mem_purge_in_background(bool is_on) {
    (void)mallctl("background_thread", NULL, NULL, &is_on, sizeof(is_on)); // Or it stays as it is.
}

#else

void *mem_alloc_dense(size_t size, size_t alignment) {
    return mem_alloc_aligned(size, alignment);
}

void *mem_alloc_aligned_zero(size_t size, size_t alignment) {
    return memset(mem_alloc_aligned(size, alignment), 0, size);
}

size_t mem_good_size(size_t size) {
    return (size + 15) & ~(size_t)15;
}

struct mem_counters mem_own_counters(void) {
    return (struct mem_counters){&own_bytes.allocated, &own_bytes.freed};
}

void mem_stats_read(struct mem_stats *out) {
    size_t resident = mem_resident_bytes();
    *out = (struct mem_stats){.resident_bytes = resident};
}

size_t mem_padded_size(size_t bytes) {
    return bytes;
}

const char *mem_allocator_name(void) {
    return "libc";
}

void mem_report(void (*append)(void *arg, const char *text), void *arg) {
    append(arg, "The allocator of this build tells nothing.\n");
}

void mem_give_back_cache(void) {
}

void mem_purge(void) {
}

void mem_purge_in_background(bool is_on) {
    (void)is_on;
}

#endif

/* No counter tells how much one thread has added to the resident memory. Each meter here is an upper
 * bound for it, so a command is at fault only if all of them exceed its grants. */
#include "server/base/mem_watch.h"

#include <sys/resource.h>
#include <unistd.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/memory_limit.h"

enum meter {
    METER_FAULTS,   /* Of the thread; also of pages that it has given back since. */
    METER_RESIDENT, /* Of the process; also of other threads. */
    METER_COUNT,
};

enum { CHECK_BYTES = 128 << 10 }; /* A command that allocates less makes no system call. */

static _Thread_local struct watch {
    int64_t step_bytes; /* 0: off. */
    int64_t began_at;   /* mem_thread_bytes */
    int64_t granted_until[METER_COUNT];
    size_t unchecked_bytes;
    bool is_measuring;
} watch;

static int64_t faulted_bytes(void) {
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? usage.ru_minflt * getpagesize() : 0;
}

static void check(void) {
    if (!watch.is_measuring) return;
    bool command_has_asked_for_memory =
        mem_thread_bytes() <= watch.began_at + watch.step_bytes ||
        faulted_bytes() <= watch.granted_until[METER_FAULTS] + watch.step_bytes ||
        (int64_t)memory_limit_usage() <= watch.granted_until[METER_RESIDENT] + watch.step_bytes;
    if (!command_has_asked_for_memory) watch = (struct watch){0}; // The crash report allocates.
    ASSERT(command_has_asked_for_memory);
}

void mem_watch_begin(size_t step_bytes) {
    watch = (struct watch){.step_bytes = (int64_t)step_bytes, .began_at = mem_thread_bytes()};
}

void mem_watch_end(void) {
    check();
    watch = (struct watch){0};
}

void mem_watch_allow(size_t bytes) {
    check();
    if (watch.step_bytes == 0) return;
    watch.is_measuring = true;
    const int64_t now[METER_COUNT] = {faulted_bytes(), (int64_t)memory_limit_usage()};
    for (int meter = 0; meter < METER_COUNT; meter++) {
        if (now[meter] + (int64_t)bytes > watch.granted_until[meter])
            watch.granted_until[meter] = now[meter] + (int64_t)bytes;
    }
}

void mem_watch_exempt(size_t bytes) {
    if (!watch.is_measuring) mem_watch_allow(0);
    for (int meter = 0; meter < METER_COUNT; meter++)
        watch.granted_until[meter] += (int64_t)bytes;
}

void mem_watch_alloc(size_t size) {
    if (LIKELY(watch.step_bytes == 0 || (watch.unchecked_bytes += size) < CHECK_BYTES)) return;
    watch.unchecked_bytes = 0;
    if (watch.is_measuring) return check();
    mem_watch_allow(0);
}

void mem_watch_free(const void *block) {
    if (UNLIKELY(watch.is_measuring) && mem_usable_size(block) >= CHECK_BYTES) check();
}

void mem_watch_move(size_t size) {
    watch.granted_until[METER_FAULTS] += (int64_t)size;
}

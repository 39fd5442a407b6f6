/* Makes computation cost virtual time. A program is compiled with -fsanitize-coverage=trace-pc and
 * linked with this file; its source does not change. Outside a simulation it runs as usual. */
#include <stddef.h>
#include <stdint.h>

/* Defined by the preloaded library. It charges the basic blocks that it has granted before, may run
 * other threads, and returns the number of blocks until the next call. */
extern int32_t world_compute(void) __attribute__((weak));

/* The compiler chooses this name, and inserts a call into each basic block. */
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
__attribute__((visibility("hidden"))) void __sanitizer_cov_trace_pc(void);

/* In a simulation only one thread runs at a time. Elsewhere the value does not matter. */
static int32_t blocks_left;

void __sanitizer_cov_trace_pc(void) {
    if (--blocks_left > 0) return;
    blocks_left = world_compute != NULL ? world_compute() : INT32_MAX;
}

/* Bounds commands whose work is a product, such as items times rows, or sources times counters. A step
 * is about as much work as reading one counter. */
#pragma once

#include "server/dispatch/context.h"

enum { SKETCH_STEPS_MAX = 1 << 30 };

/* False after an error reply. A primary's command is never refused. */
static inline bool sketch_work_require(const struct command_context *context, __uint128_t steps) {
    if (steps <= SKETCH_STEPS_MAX || context->is_from_primary) return true;
    reply_error(context->reply, "ERR too much work for one command: use fewer items or sources");
    return false;
}

/* The steps to hash the items once for each row. The items are every `stride`-th argument after the key. */
static inline __uint128_t sketch_work_of_items(const struct command_context *context,
                                               uint32_t stride, uint32_t depth) {
    enum { ROW_STEPS = 64, BYTES_PER_STEP = 2 };
    uint64_t steps = 0;
    for (uint32_t i = 2; i < context->argc; i += stride)
        steps += ROW_STEPS + context->argv[i].len / BYTES_PER_STEP;
    return (__uint128_t)steps * depth;
}

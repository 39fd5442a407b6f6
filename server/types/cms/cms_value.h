/* A count-min sketch: `depth` rows of `width` counters. An item has one counter in each row. */
#pragma once

#include "server/types/sketch_bytes.h"

struct cms {
    uint32_t width;
    uint32_t depth;
    uint64_t total;               /* Of all increments; wraps. */
    struct sketch_bytes counters; /* uint32_t, row after row. They stop at UINT32_MAX. */
};

/* The size of the counters; 0 if a dimension is 0, or the size is above SKETCH_BYTES_MAX. */
size_t cms_counter_bytes(uint64_t width, uint64_t depth);

/* cms_counter_bytes must accept the dimensions. NULL: there is no such memory. */
struct cms *cms_create(uint32_t width, uint32_t depth);
struct cms *cms_copy(const struct cms *cms);
void cms_destroy(struct cms *cms);

/* Both return the item's smallest counter. O(depth) */
uint32_t cms_add(struct cms *cms, struct bytes item, uint64_t increment);
uint32_t cms_count(const struct cms *cms, struct bytes item);

struct cms_source {
    const struct cms *cms;
    int64_t weight;
};

/* Replaces the counters and the total by weighted sums. The sources have the dimensions of `cms`, and
 * may include it. False: a sum is negative or too large, and nothing has changed. O(count * counters) */
MUST_USE bool cms_merge(struct cms *cms, const struct cms_source *sources, uint32_t count);

/* Stores a piece of CMS.LOADCHUNK: the total at position 0, or else bytes of the counters that end at
 * `position`. False: it does not fit. */
MUST_USE bool cms_load_chunk(struct cms *cms, int64_t position, struct bytes chunk);

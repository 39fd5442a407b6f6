/* A top-k sketch: `depth` rows of `width` cells, and a min-heap of the k items with the highest counts.
 *
 * A cell counts for one fingerprint. Other items that hash to it lower its count by chance, and take it
 * over at 0. The random numbers follow from a counter that is saved with the value, so equal sketches
 * stay equal under equal commands.
 */
#pragma once

#include "server/types/sketch_bytes.h"

enum { TOPK_K_MAX = 1 << 24, TOPK_INCREMENT_MAX = 100000 };

struct topk_shape {
    uint64_t k;
    uint64_t width;
    uint64_t depth;
    double decay;
};

struct topk_cell {
    uint32_t fingerprint;
    uint32_t count; /* Wraps, as in Redis. */
};

/* An entry of the heap, laid out as in RDB files. */
struct topk_entry {
    uint32_t fingerprint;
    uint32_t item_len;
    uint64_t unused;
    uint32_t count;
    uint32_t draw_count; /* In the first entry: the random numbers used so far. Padding to Redis. */
};

struct topk {
    struct topk_shape shape;
    struct sketch_bytes cells;       /* struct topk_cell, row after row. */
    struct sketch_bytes heap;        /* k times struct topk_entry. */
    char **items;                    /* For each entry its item and a NUL, or NULL. */
    size_t item_bytes;               /* Their memory. */
    struct cow_reader *item_readers; /* A part is one item with its entry. */
};

/* The memory of an empty sketch; 0 if the shape is invalid or above the limits. */
size_t topk_shape_bytes(const struct topk_shape *shape);

/* topk_shape_bytes must accept the shape. NULL: there is no such memory. */
struct topk *topk_create(const struct topk_shape *shape);
struct topk *topk_copy(const struct topk *topk);
void topk_destroy(struct topk *topk); /* Its arrays may be missing. */

static inline const struct topk_entry *topk_entries(const struct topk *topk) {
    return (const void *)topk->heap.data;
}

/* Empty for an unused entry. A NUL follows the bytes. The view ends with the next change. */
static inline struct bytes topk_item_view(const struct topk *topk, size_t index) {
    return bytes_of(topk->items[index] == NULL ? "" : topk->items[index],
                    topk_entries(topk)[index].item_len);
}

/* Counts the item up to TOPK_INCREMENT_MAX times. Returns the item that has left the heap, which the
 * caller frees, or NULL. O(depth * log(increment) + k) */
MUST_USE char *topk_add(struct topk *topk, struct bytes item, uint32_t increment, size_t *out_len);

/* Whether the item is in the heap. O(k) */
bool topk_has(const struct topk *topk, struct bytes item);
/* The estimate of how often the item was added. O(depth + k) */
uint32_t topk_count(const struct topk *topk, struct bytes item);

/* Sets an entry as it was saved. It is unused if `cell` is all-zero and the item is empty. */
void topk_load_entry(struct topk *topk, size_t index, struct topk_cell cell, struct bytes item);

/* Stores a piece of TOPK.LOADCHUNK. False: it does not fit. By `position` it is:
 *
 *     above 0      bytes of the cells that end there
 *     0            the draw count
 *     -1 - index   an entry's fingerprint, count and item
 */
MUST_USE bool topk_load_chunk(struct topk *topk, int64_t position, struct bytes chunk);

/* A scalable Bloom filter (Almeida and others, 2007): a list of layers, each an ordinary Bloom filter
 * with half the error rate of the one before. Items go into the last layer. */
#pragma once

#include "server/types/filter_chain.h"

/* A double reaches 0 before it is halved so often. Each halving of the error rate adds one probe. */
enum { BLOOM_LAYERS_MAX = 1100, BLOOM_PROBES_MAX = 1100 };

/* Only filters of old releases of RedisBloom lack the first two. */
enum bloom_flag {
    BLOOM_EXACT_SIZE = 1, /* New layers are not rounded up to a power of two. */
    BLOOM_HASH_64 = 4,
    BLOOM_NONSCALING = 8,
};

struct bloom_layer {
    uint64_t bit_count;
    uint64_t exponent; /* If not 0, only the first 2^exponent bits are used. */
    uint64_t probe_count;
    uint64_t item_count;
    uint64_t capacity;
    double error_rate;
    double bits_per_item;
    uint64_t reciprocal; /* Of the bits in use, times 2^64. Set when the layer joins a filter. */
};

struct bloom {
    struct filter_chain chain;  /* Must be first. */
    struct bloom_layer *layers; /* One for each array of the chain. */
    uint32_t flags;
    uint32_t expansion;
};

struct bloom_hash {
    uint64_t first;
    uint64_t step;
};

/* It has no layers yet. */
struct bloom *bloom_create(uint32_t flags, uint32_t expansion);
struct bloom *bloom_copy(const struct bloom *filter);
void bloom_destroy(struct bloom *filter);

/* Both compute an empty layer. False: its error rate or capacity is 0. It may be too big to append. */
MUST_USE bool bloom_plan_layer(uint32_t flags, uint64_t capacity, double error_rate,
                               struct bloom_layer *out);
MUST_USE bool bloom_plan_next_layer(const struct bloom *filter, struct bloom_layer *out);

/* For what comes from a file or a client. */
bool bloom_head_is_valid(uint64_t layer_count, uint64_t flags, uint64_t expansion);
bool bloom_layer_is_valid(const struct bloom_layer *layer);

/* Appends a valid layer without any bit set. False: there is no memory. */
MUST_USE bool bloom_append_layer(struct bloom *filter, const struct bloom_layer *layer);
/* For a caller that has appended the layer's bits to the chain itself. */
void bloom_set_last_layer(struct bloom *filter, const struct bloom_layer *layer);

uint64_t bloom_item_count(const struct bloom *filter); /* O(layers) */

static inline struct bloom_layer *bloom_last_layer(const struct bloom *filter) {
    return &filter->layers[filter->chain.count - 1];
}

static inline bool bloom_is_full(const struct bloom *filter) {
    return bloom_last_layer(filter)->item_count >= bloom_last_layer(filter)->capacity;
}

struct bloom_hash bloom_hash_item(const struct bloom *filter, struct bytes item);
bool bloom_contains(const struct bloom *filter, struct bloom_hash hash);
/* The filter is not full, and does not contain the item. */
void bloom_add(struct bloom *filter, struct bloom_hash hash);
/* Prefetches the item's bits in the last layer. */
void bloom_prefetch(const struct bloom *filter, struct bytes item);

/* -- the header of SCANDUMP and LOADCHUNK -- */

void bloom_write_header(const struct bloom *filter, struct buffer *out);
/* The bytes of all layers that the header asks for; 0: it is not valid. */
uint64_t bloom_measure_header(struct bytes header);
/* The header is valid. NULL: there is no memory. */
struct bloom *bloom_create_from_header(struct bytes header);

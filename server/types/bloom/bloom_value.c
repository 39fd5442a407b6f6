#include "server/types/bloom/bloom_value.h"

#include <math.h>

#include "server/base/mem.h"
#include "server/base/murmur.h"

/* With exactly the digits that RedisBloom uses, since results are stored. */
#define LN_2 0.693147180559945
#define LN_2_SQUARED 0.480453013918201

struct bloom *bloom_create(uint32_t flags, uint32_t expansion) {
    struct bloom *filter = mem_alloc(sizeof(*filter));
    *filter = (struct bloom){.flags = flags, .expansion = expansion};
    return filter;
}

struct bloom *bloom_copy(const struct bloom *filter) {
    struct bloom *copy = bloom_create(filter->flags, filter->expansion);
    size_t bytes = filter->chain.count * sizeof(*filter->layers);
    copy->layers = memcpy(mem_alloc(bytes), filter->layers, bytes);
    filter_chain_init_copy(&copy->chain, &filter->chain);
    return copy;
}

void bloom_destroy(struct bloom *filter) {
    filter_chain_deinit(&filter->chain);
    mem_free(filter->layers);
    mem_free(filter);
}

/* -- layers -- */

bool bloom_plan_layer(uint32_t flags, uint64_t capacity, double error_rate,
                      struct bloom_layer *out) {
    if (capacity == 0 || error_rate <= 0) return false;
    double bits_per_item = -log(error_rate) / LN_2_SQUARED;
    double wanted_bits = fmin(fmax((double)capacity * bits_per_item, 1), 0x1p60);
    uint64_t bits = (uint64_t)wanted_bits;
    uint64_t exponent = 0;
    if ((flags & BLOOM_EXACT_SIZE) == 0) {
        exponent = (uint64_t)ilogb(wanted_bits) + 1;
        bits = UINT64_C(1) << exponent;
        capacity += (uint64_t)(floor((double)bits - wanted_bits) / bits_per_item);
    }
    *out = (struct bloom_layer){
        .bit_count = (bits + 63) / 64 * 64,
        .exponent = exponent,
        .probe_count = (uint64_t)ceil(LN_2 * bits_per_item),
        .capacity = capacity,
        .error_rate = error_rate,
        .bits_per_item = bits_per_item,
    };
    return true;
}

bool bloom_plan_next_layer(const struct bloom *filter, struct bloom_layer *out) {
    const struct bloom_layer *last = bloom_last_layer(filter);
    uint64_t capacity;
    if (__builtin_mul_overflow(last->capacity, filter->expansion, &capacity)) capacity = UINT64_MAX;
    return filter->chain.count < BLOOM_LAYERS_MAX &&
           bloom_plan_layer(filter->flags, capacity, last->error_rate / 2, out);
}

bool bloom_head_is_valid(uint64_t layer_count, uint64_t flags, uint64_t expansion) {
    const uint64_t known_flags = BLOOM_EXACT_SIZE | BLOOM_HASH_64 | BLOOM_NONSCALING;
    return layer_count > 0 && layer_count <= BLOOM_LAYERS_MAX && (flags & ~known_flags) == 0 &&
           expansion <= UINT32_MAX;
}

bool bloom_layer_is_valid(const struct bloom_layer *layer) {
    bool has_bits = layer->bit_count % 8 == 0 && layer->bit_count / 8 <= SKETCH_BYTES_MAX &&
                    layer->exponent < 64 && layer->bit_count >> layer->exponent > 0;
    bool has_probes = layer->probe_count > 0 && layer->probe_count <= BLOOM_PROBES_MAX &&
                      (double)layer->probe_count == ceil(LN_2 * layer->bits_per_item);
    return has_bits && has_probes && layer->capacity > 0 && layer->error_rate > 0 &&
           layer->error_rate < 1;
}

static inline uint64_t modulus_of(const struct bloom_layer *layer) {
    return layer->exponent == 0 ? layer->bit_count : UINT64_C(1) << layer->exponent;
}

void bloom_set_last_layer(struct bloom *filter, const struct bloom_layer *layer) {
    filter->layers = mem_realloc(filter->layers, filter->chain.count * sizeof(*layer));
    *bloom_last_layer(filter) = *layer;
    bloom_last_layer(filter)->reciprocal = UINT64_MAX / modulus_of(layer);
}

bool bloom_append_layer(struct bloom *filter, const struct bloom_layer *layer) {
    if (!filter_chain_append(&filter->chain, layer->bit_count / 8)) return false;
    bloom_set_last_layer(filter, layer);
    return true;
}

uint64_t bloom_item_count(const struct bloom *filter) {
    uint64_t count = 0;
    for (uint32_t i = 0; i < filter->chain.count; i++)
        count += filter->layers[i].item_count;
    return count;
}

/* -- items -- */

struct bloom_hash bloom_hash_item(const struct bloom *filter, struct bytes item) {
    if (UNLIKELY((filter->flags & BLOOM_HASH_64) == 0)) {
        uint32_t first = murmur_hash32(item, 0x9747b28cu);
        return (struct bloom_hash){first, murmur_hash32(item, first)};
    }
    uint64_t first = murmur_hash64(item, 0xc6a4a7935bd1e995u);
    return (struct bloom_hash){first, murmur_hash64(item, first)};
}

static inline uint64_t probed_bit(const struct bloom_layer *layer, struct bloom_hash hash,
                                  uint64_t probe) {
    // The remainder by Barrett's reduction: on many processors divisions would take most of the time.
    uint64_t modulus = modulus_of(layer);
    uint64_t sum = hash.first + probe * hash.step;
    uint64_t rest = sum - (uint64_t)((__uint128_t)sum * layer->reciprocal >> 64) * modulus;
    return rest >= modulus ? rest - modulus : rest;
}

/* Half of the bits of a full layer are set, so a branch after each probe would be mispredicted half
 * of the time. A group of probes also waits for its cache misses together. */
static inline bool layer_contains(const struct bloom_layer *layer, const uint8_t *bits,
                                  struct bloom_hash hash) {
    enum { GROUP = 4 };
    unsigned all = 1;
    for (uint64_t probe = 0; all != 0 && probe < layer->probe_count;) {
        uint64_t end = probe + GROUP < layer->probe_count ? probe + GROUP : layer->probe_count;
        for (; probe < end; probe++) {
            uint64_t bit = probed_bit(layer, hash, probe);
            all &= (unsigned)bits[bit / 8] >> bit % 8;
        }
    }
    return all != 0;
}

/* Later layers hold more items, so they come first. */
bool bloom_contains(const struct bloom *filter, struct bloom_hash hash) {
    for (uint32_t i = filter->chain.count; i-- > 0;)
        if (layer_contains(&filter->layers[i], filter->chain.arrays[i].data, hash)) return true;
    return false;
}

void bloom_add(struct bloom *filter, struct bloom_hash hash) {
    struct sketch_bytes *bits = &filter->chain.arrays[filter->chain.count - 1];
    const struct bloom_layer layer = *bloom_last_layer(filter);
    for (uint64_t probe = 0; probe < layer.probe_count; probe++) {
        uint64_t bit = probed_bit(&layer, hash, probe);
        *sketch_bytes_change(bits, bit / 8, 1) |= (uint8_t)(1u << bit % 8);
    }
    bloom_last_layer(filter)->item_count++;
}

void bloom_prefetch(const struct bloom *filter, struct bytes item) {
    enum { PROBES_MAX = 12 };
    const uint8_t *bits = filter->chain.arrays[filter->chain.count - 1].data;
    const struct bloom_layer *layer = bloom_last_layer(filter);
    struct bloom_hash hash = bloom_hash_item(filter, item);
    for (uint64_t probe = 0; probe < layer->probe_count && probe < PROBES_MAX; probe++)
        PREFETCH(bits + probed_bit(layer, hash, probe) / 8);
}

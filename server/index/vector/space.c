#include "server/index/vector/space.h"

#include <float.h>
#include <math.h>

#include "server/base/mem.h"
#include "server/base/mem_mover.h"

enum { QUANTISED_DIM_MIN = 32, QUANTISED_BLOCK = 32 };

/* For COSINE the copy is scaled to the length sqrt(1/2), at which L2 gives the same distances. */
struct header {
    double squared_norm;
    double copy_norm;
    float scale; /* What 1 stands for in the copy. */
    float error; /* The Euclidean distance of the copy from the vector; infinite without a copy. */
};

static struct header header_of(const uint8_t *stored) {
    struct header header;
    memcpy(&header, stored, sizeof(header));
    return header;
}

void *space_block(const struct space *space, const uint8_t *stored) {
    void *block = NULL;
    if (space->quantised_bytes > 0)
        memcpy(&block, stored + space->shape.bytes - sizeof(block), sizeof(block));
    return block;
}

static void set_block(const struct space *space, uint8_t *stored, const void *block) {
    memcpy(stored + space->shape.bytes - sizeof(block), &block, sizeof(block));
}

void space_own_elements(const struct space *space, uint8_t *stored) {
    const void *lent = space_block(space, stored);
    if (lent != NULL)
        set_block(space, stored,
                  memcpy(mem_alloc(space->element_bytes), lent, space->element_bytes));
}

void space_compact_block(const struct space *space, uint8_t *stored, struct mem_mover *mover) {
    void *block = space_block(space, stored);
    if (block != NULL) set_block(space, stored, mem_mover_compact(mover, block));
}

struct bytes space_elements_view(const struct space *space, const uint8_t *stored) {
    const void *block = space_block(space, stored);
    return bytes_of(block != NULL ? block : stored + sizeof(struct header), space->element_bytes);
}

static double dot_of_copies(const struct space *space, const uint8_t *a, const uint8_t *b) {
    return (double)space->shape.kernels->dot_bytes(
        a + sizeof(struct header), b + sizeof(struct header), space->quantised_bytes);
}

/* -- encoding -- */

/* Compares the bits as integers, which has the same result and can be vectorised. */
static float largest_magnitude(const float *values, size_t dim) {
    int32_t largest = 0;
    for (size_t i = 0; i < dim; i++) {
        int32_t bits;
        memcpy(&bits, &values[i], sizeof(bits));
        bits &= INT32_MAX;
        largest = bits > largest ? bits : largest;
    }
    float magnitude;
    memcpy(&magnitude, &largest, sizeof(magnitude));
    return magnitude;
}

static void quantise(const struct space *space, uint8_t *stored, struct header *header) {
    size_t dim = space->spec.dimensions;
    float *values = mem_alloc(dim * sizeof(*values));
    space->kernels->to_floats(space_elements_view(space, stored).data, dim, values);
    float factor = 127 / largest_magnitude(values, dim);
    for (size_t i = 0; i < dim; i++) {
        int32_t rounded = (int32_t)(values[i] * factor + 128.5f) - 128;
        stored[sizeof(*header) + i] = (uint8_t)rounded;
        values[i] = values[i] * factor - (float)rounded;
    }
    const uint8_t *residue = (const uint8_t *)values;
    double error = sqrt(kernels_fastest(SCHEMA_FLOAT32)->dot(residue, residue, dim));
    mem_free(values);

    double divisor = space->spec.metric == SCHEMA_COSINE ? sqrt(2 * header->squared_norm) : 1;
    header->scale = (float)(1 / (factor * divisor));
    header->copy_norm = header->scale * sqrt(dot_of_copies(space, stored, stored));
    // The second term covers the rounding of this function.
    header->error = (float)(header->scale * error + 8 * FLT_EPSILON * header->copy_norm);
}

uint8_t *space_encode(const struct space *space, const uint8_t *elements) {
    uint8_t *stored = mem_alloc_zero(space->shape.bytes);
    struct header header = {
        .squared_norm = space->kernels->dot(elements, elements, space->spec.dimensions),
        .error = INFINITY,
    };
    if (space->quantised_bytes > 0) {
        set_block(space, stored, elements);
    } else {
        memcpy(stored + sizeof(header), elements, space->element_bytes);
    }
    // Near the ends of a float's range, underflow and overflow would break the bound on the error.
    bool is_ordinary = header.squared_norm > 1e-20 && header.squared_norm < 1e30;
    if (space->quantised_bytes > 0 && is_ordinary) quantise(space, stored, &header);
    memcpy(stored, &header, sizeof(header));
    return stored;
}

/* -- distances -- */

double space_round(const struct space *space, double distance) {
    return space->spec.element == SCHEMA_FLOAT64 ? distance : (float)distance;
}

static double exact_distance(const struct space *space, enum schema_metric metric, const uint8_t *a,
                             const uint8_t *b) {
    const uint8_t *left = space_elements_view(space, a).data;
    const uint8_t *right = space_elements_view(space, b).data;
    size_t dim = space->spec.dimensions;
    double distance;
    if (metric == SCHEMA_L2) {
        distance = space->kernels->squared_distance(left, right, dim);
    } else if (metric == SCHEMA_IP) {
        distance = 1 - space->kernels->dot(left, right, dim);
    } else {
        double norms = sqrt(header_of(a).squared_norm * header_of(b).squared_norm);
        distance = norms == 0 ? 1 : 1 - space->kernels->dot(left, right, dim) / norms;
        if (distance < 0) distance = 0;
    }
    return isnan(distance) ? INFINITY : space_round(space, distance);
}

/* What the quantised copies tell about a pair of vectors. */
struct estimate {
    double distance;
    double norms; /* Their product. */
    double error; /* A bound: for IP on the distance, and otherwise on its square root. */
};

static ALWAYS_INLINE bool estimate(const struct space *space, enum schema_metric metric,
                                   const uint8_t *a, const uint8_t *b, struct estimate *out) {
    struct header left = header_of(a);
    struct header right = header_of(b);
    out->error = left.error + right.error;
    if (out->error == INFINITY) return false;
    double dot = dot_of_copies(space, a, b) * ((double)left.scale * right.scale);
    out->norms = left.copy_norm * right.copy_norm;
    if (metric == SCHEMA_IP) {
        out->distance = 1 - dot;
        out->error = left.error * (right.copy_norm + right.error) + right.error * left.copy_norm;
    } else {
        out->distance =
            left.copy_norm * left.copy_norm + right.copy_norm * right.copy_norm - 2 * dot;
    }
    return true;
}

static double lower_bound(enum schema_metric metric, const struct estimate *guess) {
    const double rounding = 2e-4; // Above what the sums of floats in exact_distance can lose.
    if (metric == SCHEMA_IP) return guess->distance - guess->error - rounding * (1 + guess->norms);
    if (guess->distance <= guess->error * guess->error) return 0;
    double root = sqrt(guess->distance) - guess->error;
    return metric == SCHEMA_L2 ? root * root * (1 - rounding) : root * root - rounding;
}

double space_distance(const struct space *space, const uint8_t *a, const uint8_t *b, double limit) {
    enum schema_metric metric = space->spec.metric;
    struct estimate guess;
    if (limit < INFINITY && estimate(space, metric, a, b, &guess) &&
        lower_bound(metric, &guess) > limit)
        return INFINITY;
    return exact_distance(space, metric, a, b);
}

/* Whether the vectors lie much farther apart than their copies are wrong. For IP that concerns their
 * directions. In a tight cluster far from the origin they don't, and the copies would mislead a search. */
static bool is_reliable(enum schema_metric metric, const struct estimate *guess) {
    double margin = 8 * guess->error;
    double squared_gap = metric == SCHEMA_IP
                             ? 2 * guess->norms * (guess->norms + guess->distance - 1)
                             : guess->distance;
    return squared_gap > margin * margin;
}

static ALWAYS_INLINE double approximate(const struct space *space, enum schema_metric metric,
                                        const uint8_t *a, const uint8_t *b) {
    struct estimate guess;
    if (estimate(space, metric, a, b, &guess) && is_reliable(metric, &guess)) return guess.distance;
    return exact_distance(space, metric, a, b);
}

static float finite_float(double distance) {
    return distance < -FLT_MAX ? -FLT_MAX : distance < FLT_MAX ? (float)distance : FLT_MAX;
}

static float measure(const void *arg, const uint8_t *a, const uint8_t *b) {
    const struct space *space = arg;
    return finite_float(approximate(space, space->spec.metric, a, b));
}

/* By IP the longest vectors are everybody's nearest, and have no room for so many links. So nodes are
 * linked by L2 after an inversion in the unit sphere, which brings the long ones together. */
static float measure_inverted(const void *arg, const uint8_t *a, const uint8_t *b) {
    return finite_float(approximate(arg, SCHEMA_L2, a, b) /
                        (header_of(a).squared_norm * header_of(b).squared_norm));
}

void space_init(struct space *space, const struct schema_vector *spec) {
    *space = (struct space){
        .spec = *spec,
        .kernels = kernels_fastest(spec->element),
        .shape = vector_shape_of(VECTOR_BYTES, spec->dimensions),
        .element_bytes = schema_vector_bytes(spec),
    };
    if (spec->dimensions >= QUANTISED_DIM_MIN && space->element_bytes > spec->dimensions)
        space->quantised_bytes =
            (spec->dimensions + QUANTISED_BLOCK - 1) / QUANTISED_BLOCK * QUANTISED_BLOCK;
    space->shape.bytes = sizeof(struct header) + (space->quantised_bytes > 0
                                                      ? space->quantised_bytes + sizeof(void *)
                                                      : space->element_bytes);
    space->shape.measure = measure;
    space->shape.measure_arg = space;
    space->search_shape = space->shape;
    if (spec->metric == SCHEMA_IP) space->shape.measure = measure_inverted;
}

/* How the vectors of a field are stored, and the distances between them.
 *
 * A search spends its time waiting for memory. So a long vector of floats is stored with a quantised
 * copy of one byte for each element, and with that copy's distance from the original. A comparison reads
 * the original only if that error could matter.
 *
 *     | norms, scale and error | quantised copy, if any | the elements as they were given |
 *
 * L2 is the square of the Euclidean distance, IP is 1 minus the inner product, and COSINE is 1 minus the
 * cosine, or 1 for a vector of zeros. A distance that is no number counts as infinite.
 */
#pragma once

#include "server/index/vector/kernels.h"
#include "server/structs/hnsw/vectors.h"

struct space {
    struct schema_vector spec;
    const struct element_kernels *kernels;
    struct vector_shape shape; /* For the graph, with an estimate of the distance. */
    uint32_t quantised_bytes;
    size_t element_bytes;
};

void space_init(struct space *space, const struct schema_vector *spec); /* It must not move then. */

/* The stored form of a client's vector: shape.bytes bytes, which the caller frees with mem_free. */
uint8_t *space_encode(const struct space *space, const uint8_t *elements);

struct bytes space_elements_view(const struct space *space, const uint8_t *stored);

/* Rounds to the precision of distances, which is a float's except for FLOAT64. */
double space_round(const struct space *space, double distance);

/* The exact distance of two stored vectors. If it is above `limit`, the result may be infinity. */
double space_distance(const struct space *space, const uint8_t *a, const uint8_t *b, double limit);

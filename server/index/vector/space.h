/* How the vectors of a field are stored, and the distances between them.
 *
 * A search spends its time waiting for memory. So a long vector of floats is stored with a quantised
 * copy of one byte for each element, and with that copy's distance from the original. A comparison reads
 * the original only if that error could matter.
 *
 *     | header | elements |
 *     | header | quantised copy | pointer |  ->  | elements |
 *
 * The elements then have a block of their own, so that the copies lie densely in caches and pages.
 *
 * L2 is the square of the Euclidean distance, IP is 1 minus the inner product, and COSINE is 1 minus the
 * cosine, or 1 for a vector of zeros. A distance that is no number counts as infinite.
 */
#pragma once

#include "server/index/vector/kernels.h"
#include "server/structs/hnsw/vectors.h"

struct mem_mover;

struct space {
    struct schema_vector spec;
    const struct element_kernels *kernels;
    /* For the graph. `shape` measures which nodes should be linked, and `search_shape` estimates the
     * distance from a target. They differ only for IP. */
    struct vector_shape shape;
    struct vector_shape search_shape;
    uint32_t quantised_bytes;
    size_t element_bytes;
};

void space_init(struct space *space, const struct schema_vector *spec); /* It must not move then. */

/* The stored form of a client's vector: shape.bytes bytes, which the caller frees with mem_free.
 * It may point to `elements`. */
uint8_t *space_encode(const struct space *space, const uint8_t *elements);

/* Ends that loan, by copying the elements to a block. The stored form may be moved with memcpy. */
void space_own_elements(const struct space *space, uint8_t *stored);
void *space_block(const struct space *space,
                  const uint8_t *stored); /* For mem_free; may be NULL. */
void space_compact_block(const struct space *space, uint8_t *stored, struct mem_mover *mover);

struct bytes space_elements_view(const struct space *space, const uint8_t *stored);

/* Rounds to the precision of distances, which is a float's except for FLOAT64. */
double space_round(const struct space *space, double distance);

/* The exact distance of two stored vectors. If it is above `limit`, the result may be infinity. */
double space_distance(const struct space *space, const uint8_t *a, const uint8_t *b, double limit);

/* The seed of the hash that orders the elements of a new hash, set or sorted set. */
#pragma once

#include "server/dispatch/context.h"

/* Returns `own`, so that copying elements from one collection to another does not fill one bucket
 * after the other. With hash-seed it returns the seed of loaded values: the order must not depend on
 * the node, nor on how the value came to its key. */
static inline uint64_t element_seed_or(const struct command_context *context, uint64_t own) {
    return data_type_has_fixed_seed(context->types) ? databases_seed(context->databases) : own;
}

static inline uint64_t element_seed(const struct command_context *context) {
    return element_seed_or(context, rng_next(context->rng));
}

/* Objects of one type in the shared memory. Pages are touched only when they are first needed. */
#pragma once

#include <stddef.h>

#define POOL(type, capacity)                                                                       \
    struct {                                                                                       \
        struct pool state;                                                                         \
        type items[capacity];                                                                      \
    }
/* Returns an uninitialized object. Ends the simulation if there is none. */
#define POOL_TAKE(pool, name)                                                                      \
    ((__typeof__(&(pool).items[0]))pool_take(&(pool).state, (pool).items, sizeof((pool).items[0]), \
                                             COUNT_OF((pool).items),                               \
                                             "the simulation has too many " name))
/* Overwrites the first eight bytes of the object. */
#define POOL_RETURN(pool, item) pool_return(&(pool).state, item)

struct pool {
    void *first_free;
    size_t end; /* Objects from this index on have never been used. */
};

void *pool_take(struct pool *pool, void *items, size_t size, size_t capacity, const char *failure);
void pool_return(struct pool *pool, void *item);

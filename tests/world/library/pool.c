#include "tests/world/library/pool.h"

#include "tests/world/library/libc.h"

void *pool_take(struct pool *pool, void *items, size_t size, size_t capacity, const char *failure) {
    void *item = pool->first_free;
    if (item != NULL) {
        pool->first_free = *(void **)item;
        return item;
    }
    REQUIRE(pool->end < capacity, failure);
    return (char *)items + size * pool->end++;
}

void pool_return(struct pool *pool, void *item) {
    *(void **)item = pool->first_free;
    pool->first_free = item;
}

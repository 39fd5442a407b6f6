#include "server/types/json/scratch.h"

void scratch_grow(struct scratch *scratch, size_t extra) {
    enum { DOUBLING_MAX = 1 << 20 };
    size_t spare = scratch->cap < DOUBLING_MAX ? scratch->cap : scratch->cap / 4;
    scratch->cap = scratch->len + extra + spare;
    scratch->data = scratch->data == scratch->first
                        ? memcpy(mem_alloc(scratch->cap), scratch->first, scratch->len)
                        : mem_realloc(scratch->data, scratch->cap);
}

/* A binary heap of pointers. Unlike a sort it takes short steps, between which a query can pause. */
#pragma once

#include "server/base/buffer.h"

/* Set `is_before`, and zero the rest. */
struct heap {
    bool (*is_before)(const void *left, const void *right);
    struct buffer items;
};

/* NULL: it is empty. */
static inline void *heap_first(const struct heap *heap) {
    return heap->items.len == 0 ? NULL : *(void **)heap->items.data;
}

void heap_push(struct heap *heap, void *item);
void *heap_pop(struct heap *heap); /* As heap_first, but removes the item. */

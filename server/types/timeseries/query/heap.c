#include "server/types/timeseries/query/heap.h"

static void sift_up(const struct heap *heap, size_t at, void *item) {
    void **items = (void **)heap->items.data;
    for (; at > 0 && heap->is_before(item, items[(at - 1) / 2]); at = (at - 1) / 2)
        items[at] = items[(at - 1) / 2];
    items[at] = item;
}

void heap_push(struct heap *heap, void *item) {
    buffer_append(&heap->items, &item, sizeof(item));
    sift_up(heap, heap->items.len / sizeof(item) - 1, item);
}

/* The last item mostly belongs near the bottom, so the hole goes all the way down first. */
void *heap_pop(struct heap *heap) {
    void *first = heap_first(heap);
    if (first == NULL) return NULL;
    void **items = (void **)heap->items.data;
    heap->items.len -= sizeof(first);
    size_t count = heap->items.len / sizeof(first);
    size_t at = 0;
    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        child += child + 1 < count && heap->is_before(items[child + 1], items[child]);
        items[at] = items[child];
    }
    sift_up(heap, at, items[count]);
    return first;
}

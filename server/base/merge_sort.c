#include "server/base/merge_sort.h"

#include "server/base/compiler.h"
#include "server/base/mem.h"

/* Merges from[0 .. middle) and from[middle .. end) into `to`. */
static void merge(const struct sort_item *from, size_t middle, size_t end, struct sort_item *to,
                  sort_tie_fn *break_tie, void *arg) {
    size_t left = 0;
    size_t right = middle;
    while (left < middle && right < end) {
        size_t takes_right = from[right].key < from[left].key;
        if (UNLIKELY(from[right].key == from[left].key))
            takes_right = break_tie(from[left].element, from[right].element, arg) > 0;
        *to++ = from[left + takes_right * (right - left)];
        right += takes_right;
        left += 1 - takes_right;
    }
    while (left < middle)
        *to++ = from[left++];
    while (right < end)
        *to++ = from[right++];
}

/* Both arrays begin with the same items. */
static void sort_into(struct sort_item *spare, struct sort_item *to, size_t count,
                      sort_tie_fn *break_tie, void *arg) {
    size_t half = count / 2;
    if (half > 1) sort_into(to, spare, half, break_tie, arg);
    if (count - half > 1) sort_into(to + half, spare + half, count - half, break_tie, arg);
    merge(spare, half, count, to, break_tie, arg);
}

void merge_sort(struct sort_item *items, size_t count, sort_tie_fn *break_tie, void *arg) {
    if (count < 2) return;
    struct sort_item *spare = mem_alloc(count * sizeof(*items));
    memcpy(spare, items, count * sizeof(*items));
    sort_into(spare, items, count, break_tie, arg);
    mem_free(spare);
}

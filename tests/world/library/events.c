#include "tests/world/library/events.h"

#include "tests/world/library/libc.h"

static bool is_before(const struct event *a, const struct event *b) {
    return a->time_ns != b->time_ns ? a->time_ns < b->time_ns : a->order < b->order;
}

void events_add(struct event_queue *queue, struct event event) {
    REQUIRE(queue->count < EVENTS_MAX, "the simulation has too many packets under way");
    event.order = queue->added_count++;
    uint32_t at = queue->count++;
    for (; at > 0 && is_before(&event, &queue->heap[(at - 1) / 2]); at = (at - 1) / 2)
        queue->heap[at] = queue->heap[(at - 1) / 2];
    queue->heap[at] = event;
}

uint64_t events_next_ns(const struct event_queue *queue) {
    return queue->count == 0 ? NEVER : queue->heap[0].time_ns;
}

struct event events_take(struct event_queue *queue) {
    const struct event first = queue->heap[0];
    const struct event moved = queue->heap[--queue->count];
    uint32_t at = 0;
    for (uint32_t child; (child = 2 * at + 1) < queue->count; at = child) {
        if (child + 1 < queue->count && is_before(&queue->heap[child + 1], &queue->heap[child]))
            child++;
        if (!is_before(&queue->heap[child], &moved)) break;
        queue->heap[at] = queue->heap[child];
    }
    queue->heap[at] = moved;
    return first;
}

/* The packets that are under way and the timers of TCP, ordered by time. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { EVENTS_MAX = 1 << 20 };

enum event_kind {
    /* Packets, which arrive at `end`. */
    EVENT_SYN,
    EVENT_SYN_ACK,
    EVENT_DATA, /* From `first` to `last` in the peer's stream. */
    EVENT_ACK,  /* Up to `last` in its own. */
    EVENT_RESET,
    /* Timers of `end`. */
    EVENT_RETRANSMIT,
    EVENT_KEEPALIVE,
};

struct event {
    uint64_t time_ns;
    uint64_t order; /* Among events of the same time. */
    enum event_kind kind;
    struct tcp_end *end;
    uint64_t serial; /* Of the connection, whose memory may have been reused since. */
    uint64_t first;
    uint64_t last;
};

struct event_queue {
    uint64_t added_count;
    uint32_t count;
    struct event heap[EVENTS_MAX];
};

void events_add(struct event_queue *queue, struct event event);
/* NEVER if there is none. */
uint64_t events_next_ns(const struct event_queue *queue);
struct event events_take(struct event_queue *queue);

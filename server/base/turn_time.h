/* How long the world has been stopped (turn.h). */
#pragma once

#include <stdint.h>

struct exclusive;

/* A section counts from its request that the other threads stop until it lets them go on. */
struct exclusive_time {
    uint64_t sum_us;
    uint64_t max_us;
};

/* Covers the sections that have ended. Any thread. */
struct exclusive_time exclusive_time_read(const struct exclusive *exclusive);

/* A time in which clients add no data. The memory budget sets it, and the owners of sessions put
 * their writes aside meanwhile. Any thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct dispatcher;

/* Pauses follow each other, so the pace of growth does not rise with the number of workers. The
 * pause ends by itself, at most `max_us` from now. */
void growth_pause_extend(struct dispatcher *dispatcher, uint64_t pause_us, uint64_t max_us);
void growth_pause_end(struct dispatcher *dispatcher);

/* 0: there is no pause. */
uint64_t growth_pause_left_us(const struct dispatcher *dispatcher);

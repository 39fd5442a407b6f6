/* Finds commands that grow without asking for memory (invariant 7 of docs/internals/memory.md). It
 * concerns the calling thread's share of the data account. A release build checks nothing. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* From now on, an allocation asserts that the thread's share, now `held_bytes`, has grown by at most
 * `step_bytes` more than it has asked for. A step of 0 ends that. */
void mem_watch_begin(int64_t held_bytes, size_t step_bytes);
/* The thread has asked for so many bytes. */
void mem_watch_allow(size_t bytes);
/* For mem.c, before a block gets this size. `block` is NULL for a new one. */
void mem_watch_check(const void *block, size_t size);

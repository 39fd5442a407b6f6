/* Finds commands that grow without asking for memory (invariant 7 of docs/internals/memory.md). Like
 * the kernel it counts resident pages, whatever their account. It concerns the calling thread, and a
 * release build checks nothing. */
#pragma once

#include <stddef.h>

/* Until mem_watch_end, the thread may grow by `step_bytes` more than it was granted. */
void mem_watch_begin(size_t step_bytes);
void mem_watch_end(void);
/* The thread was granted so many bytes. */
void mem_watch_allow(size_t bytes);
/* The thread takes so many bytes beside its grants, for an account that has its own bound. */
void mem_watch_exempt(size_t bytes);
/* For mem.c, before a block is allocated with this size, and before one is freed. */
void mem_watch_alloc(size_t size);
void mem_watch_free(const void *block);
/* For mem.c: so many bytes have moved to new pages, and the old ones went back to the kernel. */
void mem_watch_move(size_t size);

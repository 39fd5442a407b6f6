/* Which free memory the allocator keeps for reuse.
 *
 * Free pages go back to the kernel within ten seconds. A run of adjacent free pages that reaches the
 * *reuse limit* goes back at once. Writing to such pages again costs a page fault for each, which is
 * several times the cost of receiving a value into them. A block of 8 MB or more that mem_realloc
 * has outgrown goes back at once, too.
 */
#pragma once

#include <stddef.h>

/* The highest limit. Larger blocks always go back at once. */
#define MEM_REUSE_MAX_BYTES 67108864

/* Sets the limit for all threads, also for later ones. Any thread, one at a time. */
void mem_reuse_set_limit(size_t bytes);
size_t mem_reuse_limit(void); /* About a microsecond. */

/* Gives the calling thread's arena the current limit. mem_count_thread calls it. */
void mem_reuse_adopt_limit(void);

/* Lets workers reuse the memory of loaded data, and each other's.
 *
 * jemalloc gives each thread an arena, and a freed block returns to the arena that it came from. The
 * threads that load a file end, so nobody would fill the gaps in their arenas. Instead, loaders and
 * workers take turns in one set of arenas. Each worker visits all of them, because one worker may
 * do all the writing, as on a replica.
 */
#pragma once

#include <stddef.h>

/* From now on mem_arenas_rotate moves threads through so many arenas. Any thread. */
void mem_arenas_share(unsigned count);

/* Moves the calling thread to the next shared arena, if it has allocated enough in this one.
 * Otherwise it takes some nanoseconds. */
void mem_arenas_rotate(void);

/* As mem_realloc, but a block that moves goes to one arena for all threads. That takes a common lock,
 * so it is for large blocks only. */
void *mem_realloc_in_common_arena(void *block, size_t size);

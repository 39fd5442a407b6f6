/* Makes a large block take only the pages that it uses.
 *
 * The allocator rounds a size up by as much as a quarter, and the rest of a reused block is resident.
 * Trimming gives the whole pages of that rest back to the kernel, and the ledger counts them as freed.
 * The owner of the block remembers `len`, and touches no byte beyond it.
 */
#pragma once

#include <stddef.h>

/* Up to this length, size classes are at most a page apart, and nothing is trimmed. */
enum { MEM_TRIM_MIN_BYTES = 32 << 10 };

/* Keeps the first `len` bytes. A system call, if a page is left over. */
void mem_trim(void *block, size_t len);

/* Counts the whole block again. It must precede mem_free and mem_realloc, in the same account. */
void mem_untrim(const void *block, size_t len);

/* What mem_trim has taken off the block's mem_usable_size. */
size_t mem_trimmed_bytes(const void *block, size_t len);

/* The bytes that an allocation of `len` holds once it is trimmed. */
size_t mem_trimmed_size(size_t len);

/* The copy by which a string gets into a value. The owner of a long string can take that copy over, to
 * free the source as it goes (dispatch/execution/consume.h). */
#pragma once

#include <string.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

enum { MEM_COPY_LONG_BYTES = 256 << 10 };

/* The calling thread's long copies go through `copy` from now on. NULL ends that. */
void mem_copy_divert(void (*copy)(void *arg, uint8_t *to, struct bytes from), void *arg);
void mem_copy_long(uint8_t *to, struct bytes from);

/* The caller must not read `from` afterwards, unless it knows the owner. */
static inline void mem_copy_last_use(uint8_t *to, struct bytes from) {
    if (UNLIKELY(from.len >= MEM_COPY_LONG_BYTES)) return mem_copy_long(to, from);
    if (from.len > 0) memcpy(to, from.data, from.len);
}

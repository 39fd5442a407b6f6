/* Bytes that are written once and read once: in memory, and beyond half of a limit in a file.
 *
 * Appending never waits for the disk. A thread of the stash, started on first need, moves memory to
 * a nameless file in the working folder. So the limit is exceeded while appends outrun the disk,
 * and the owner decides how long it tolerates that. Any thread may call.
 */
#pragma once

#include <stdbool.h>

#include "server/base/buffer.h"
#include "server/base/ledger.h"

struct stash;

/* Where one sequence of appends continues. All-zero at first. Its user serialises the appends. */
struct stash_tail {
    struct stash_chunk *chunk;
    size_t offset;
};

/* Bytes that are not read yet. All-zero: none. */
struct stash_range {
    struct stash_chunk *chunk;
    size_t offset;
    size_t len;
};

/* It has no limit at first. */
struct stash *stash_create(enum ledger_account account);
/* Also frees what was not read. May wait for the disk. */
void stash_destroy(struct stash *stash);
void stash_set_limit(struct stash *stash, size_t bytes); /* 0: none. */

struct stash_range stash_append(struct stash *stash, struct stash_tail *tail, struct bytes bytes);

/* No more is appended at this tail, so its last bytes can be spilled and freed, too. It is all-zero again. */
void stash_end_tail(struct stash *stash, struct stash_tail *tail);

/* Adds the range that was appended next at the same tail. */
static inline void stash_range_extend(struct stash_range *range, struct stash_range next) {
    if (range->len == 0) {
        *range = next;
    } else {
        range->len += next.len;
    }
}

/* Moves up to `max_bytes` from the front of the range to the end of `out`. May wait for the disk.
 * False, with errno: the file can't be read, and the bytes are lost. */
MUST_USE bool stash_read(struct stash *stash, struct stash_range *range, size_t max_bytes,
                         struct buffer *out);

struct stash_state {
    size_t memory_bytes;
    uint64_t over_since_ms; /* Since when that is above the limit (monotonic); 0: it is not. */
    int error;              /* The errno of why the file takes no more; 0: it does. */
};
struct stash_state stash_state(const struct stash *stash);

/* All that search asks about a memory limit (docs/internals/search.md).
 *
 * A handler uses command_room.h. Indexing and queries can't: they run after their command or on search
 * threads, where those functions grant everything. Nor may they have keys evicted, since they read values
 * outside a command's guard. Any thread may call these functions.
 */
#pragma once

#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"

/* Whether the process can take so much more. Some microseconds under a limit. */
static inline bool search_room_fits(size_t bytes) {
    return !pressure_is_limited() || pressure_fits(PRESSURE_WORK, bytes);
}

/* The bound of what is kept for queries: `bytes`, or under a limit a quarter of the bound of clients. */
static inline size_t search_room_bound(size_t bytes) {
    return pressure_cap(SHARE_HEAVY_CLIENT, bytes);
}

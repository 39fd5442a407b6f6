/* For a node whose users come from other nodes, and may change while it stands still. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

struct dispatcher;

/* A monotonic time in ms; at first UINT64_MAX. A batch of commands that begins later sets
 * ADMISSION_ACCESS. Whoever has set the time clears that bit. */
_Atomic uint64_t *dispatcher_users_lease(struct dispatcher *dispatcher);

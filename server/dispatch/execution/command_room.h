/* Memory for a command that finds out only while it runs how much it needs (adr/0139).
 *
 * If the process has no room under its memory limit, the command stands still while keys of other slots
 * are evicted. These functions concern the calling thread's running command, which holds no leaf lock.
 */
#pragma once

#include "server/dispatch/context.h"
#include "server/dispatch/dispatch.h"

#define NO_ROOM_ERROR "OOM the request or its reply does not fit into the server's memory limit."

enum { COMMAND_ROOM_STEP = 1 << 20 }; /* Less than this fits into the margin without asking. */

/* Before a handler allocates `bytes`, and before its first effect. False: they don't fit, and it has
 * answered with an error. Never false for a primary's command, or after a write of its script or transaction. */
MUST_USE bool command_room_require(const struct command_context *context, size_t bytes);

/* For one of an unknown number of allocations. False: `bytes` don't fit. Some microseconds. */
bool command_room_make(size_t bytes);

/* The same for a script's heap. Until its first write, keys are evicted only while its memory is in
 * proportion to its arguments and to what it has read: a script that just grows will fail anyway. */
void command_room_make_for_heap(size_t bytes);

/* For a loop that allocates a little in each round: keeps a step of room ahead of it, if possible.
 * Some nanoseconds, except once in a step. */
void command_room_keep_ahead(void);

/* The same for a loop that builds a collection, which now has `count` elements. */
static inline void command_room_note_element(uint64_t count) {
    if (count % 16 == 0) command_room_keep_ahead();
}

/* For a command that names keys in its reply: they must stay until its script or transaction ends. */
void command_room_spare_slot(const struct command_context *context, uint16_t slot);

/* -- for the owner of a session -- */

/* Around the second run of a read whose reply was taken back for lack of memory; NULL afterwards. MONITOR,
 * keyspace events and the statistics have seen the first run, and don't see this one. */
void command_room_set_repeating(struct dispatch_worker *worker, const struct session *session);

/* -- for server/upkeep -- */

struct command_need {
    uint64_t taken_bytes; /* Since the command began. */
    uint64_t extra_bytes;
    bool may_be_endless; /* A script that can still fail without an effect. */
};

/* `evict` runs on a thread of its own, one at a time. Its worker has no turn, and gets only idle slots. */
void command_room_start_evictor(struct dispatcher *dispatcher,
                                void (*evict)(void *state, struct dispatch_worker *worker,
                                              const struct command_need *need),
                                void *state);
void command_room_stop_evictor(struct dispatcher *dispatcher); /* No command runs. */

/* -- for dispatch -- */

/* A script or transaction that has stopped the world holds no locks, so its slots are recorded for the
 * evictor: before a script and each inner command, and before a script gives up its locks. */
void command_room_spare_keys(const struct command_context *context);
void command_room_spare_guard(struct dispatch_worker *worker);

/* At the end of a command, if the worker's `room.has_asked` or `room.spared_slots` is set. */
void command_room_end(struct dispatch_worker *worker);

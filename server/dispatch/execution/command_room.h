/* Memory for a command that finds out only while it runs how much it needs (docs/internals/memory.md).
 *
 * If the process is at its memory limit, the command stands still while keys of other slots
 * are evicted. These functions concern the calling thread's running command, which holds no leaf lock.
 */
#pragma once

#include "server/dispatch/context.h"
#include "server/dispatch/dispatch.h"

#define NO_ROOM_ERROR "OOM the request or its reply does not fit into the server's memory limit."

enum {
    COMMAND_ROOM_STEP = 1 << 20, /* Less than this fits into the margin without asking, */
    COMMAND_ROOM_LONG_BYTES = COMMAND_ROOM_STEP / 4, /* and less than this with all its copies. */
    ARGUMENT_FRAME_BYTES = 16,                       /* The most that RESP adds to an argument. */
    DELETION_FRAME_BYTES = 64, /* The effect of a deletion, without the name. */
};

/* Before a handler allocates `bytes`, and before its first effect. False: they don't fit, and it has
 * answered with an error. History, and a script or transaction that has written,
 * are refused only where the kernel would end the process. */
MUST_USE bool command_room_require(const struct command_context *context, size_t bytes);

/* command_room_require for a write whose effects may be longer than its request: up to `len` bytes.
 * The command's later claims, such as for its reply, leave the effects their memory. */
MUST_USE bool command_room_require_effects(const struct command_context *context, size_t len,
                                           size_t bytes);

/* For one of an unknown number of allocations. False: `bytes` don't fit. Some microseconds. */
bool command_room_make(size_t bytes);

/* The same for a script's heap. Until its first write, keys are evicted only while its memory is in
 * proportion to its arguments and to what it has read: a script that just grows will fail anyway. */
void command_room_make_for_heap(size_t bytes);

/* For a loop that builds a result, before each round. `bytes` is what the round and the loop's end will
 * allocate. False, from then on: the loop must stop. Some nanoseconds, except once in a step. */
MUST_USE bool command_room_grow(size_t bytes);
/* command_room_grow for a round that appends `len` bytes to `buffer`. Spare capacity takes memory as it is
 * written, which no count of allocations shows. */
MUST_USE bool command_room_grow_buffer(const struct buffer *buffer, size_t len);
/* After such a loop. False: it was stopped, and this has answered with an error. */
MUST_USE bool command_room_check(const struct command_context *context);

/* As command_room_grow, for a loop that can't fail. False: it should end early, if it can. */
bool command_room_keep_ahead(size_t bytes);

/* The memory that an effect of `len` bytes takes on its way to replicas and the append-only file. */
size_t command_room_effect_bytes(const struct command_modules *modules, size_t len);

/* Before the server deletes keys or fields by itself, with their slot locked: the effect repeats their names.
 * False: it does not fit now. A running command may always evict. */
bool command_room_for_deletion(struct dispatch_worker *worker, size_t name_len, bool may_evict);

/* For a command that names keys in its reply: they must stay until its script or transaction ends. */
void command_room_spare_slot(const struct command_context *context, uint16_t slot);

/* -- for the owner of a session -- */

/* Around the second run of a read whose reply was taken back for lack of memory; NULL afterwards. MONITOR,
 * keyspace events and the statistics have seen the first run, and don't see this one. */
void command_room_set_repeating(struct dispatch_worker *worker, const struct session *session);

/* Around a command that was put aside: it waits only so long for the writers' brake, or for memory. */
void command_room_set_waited(struct dispatch_worker *worker, uint64_t waited_ms);

/* -- for server/upkeep -- */

struct pressure_claim;

/* The evictor's experience with one command, which may ask thousands of times. */
struct eviction_effort {
    uint64_t vain_us;           /* Spent on walks that left too little headroom. */
    uint64_t lasting_gap_bytes; /* Fragmentation that a walk could not recover. */
};

/* Runs on a thread of its own, one call at a time. Its worker has no turn, and gets only idle slots. */
typedef void command_evict_fn(void *state, struct dispatch_worker *worker,
                              const struct pressure_claim *claim, struct eviction_effort *effort);

void command_room_start_evictor(struct dispatcher *dispatcher, command_evict_fn *evict,
                                void *state);
void command_room_stop_evictor(struct dispatcher *dispatcher); /* No command runs. */

/* -- for dispatch -- */

/* Whether deleted keys, running commands or clients above their bound will soon give memory back. */
bool command_room_expects_memory(void);

/* Before the handler of a script or of a long request. False as for command_room_require. */
MUST_USE bool command_room_admit(const struct command_context *context);

/* Before EXEC, or before a script's first write. False: not even the unasked step fits, so the caller
 * answers NO_ROOM_ERROR and writes nothing. */
MUST_USE bool command_room_admit_writes(const struct command_context *context);

/* Before a command of a script or transaction. False as for command_room_require. */
MUST_USE bool command_room_admit_inner(const struct command_context *context);

/* A script or transaction that has stopped the world holds no locks, so its slots are recorded for the
 * evictor: before a script and each inner command, and before a script gives up its locks. */
void command_room_spare_keys(const struct command_context *context);
void command_room_spare_guard(struct dispatch_worker *worker);

/* At the end of a command, if the worker's `room.has_asked` or `room.spared_slots` is set. */
void command_room_end(struct dispatch_worker *worker);

/* Eviction: deletes keys when data takes more memory than `maxmemory`.
 *
 * Only the ledger's data account counts. Before a command runs, with no slot locked, its worker
 * compares data with the limit and evicts keys (victims.h) until it is below. The arguments of a
 * large write count in advance. If no key can be evicted, commands that could use more memory are
 * refused with OOM. The check costs a few nanoseconds: a worker that may still take some kilobytes
 * only looks at how much it has taken since the last check.
 *
 * maxmemory-eviction-tenacity limits how long a command works off a backlog, as after the limit was
 * lowered. It does not let data grow: a write always evicts enough to make up for earlier writes.
 *
 * Values that are being freed in the background count as gone. A write is put aside when
 * new data outruns the reclaimer by more than the bound of the account "freeing".
 */
#pragma once

#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/command_room.h"
#include "server/keyspace/memory_options.h"

struct background;
struct defrag;
struct eviction;

struct eviction_options {
    struct dispatcher *dispatcher;
    const struct memory_options *limits;   /* They change while everything is parked. */
    const struct background *reclaimer;    /* NULL: values are freed at once. */
    struct defrag *defrag;                 /* May be NULL. */
    const struct command_modules *modules; /* For compression; may be NULL. */
};

struct eviction *eviction_create(const struct eviction_options *options);
void eviction_destroy(struct eviction *eviction);

/* The limits have changed. Everything parked, or before the workers start. */
void eviction_apply_limits(struct eviction *eviction);

/* For hooks.make_room, `eviction` being its state: before a command, with nothing locked. False
 * when the command's data does not fit and no key can go. */
bool eviction_make_room(void *eviction, struct dispatch_worker *worker, uint64_t write_bytes);

/* For the hooks of these names. */
bool eviction_relieve(void *eviction, struct dispatch_worker *worker);
bool eviction_has_victims(void *eviction);

/* For command_room_start_evictor. Evicts and defragments until the process has the headroom. */
void eviction_run_for_command(void *eviction, struct dispatch_worker *worker,
                              const struct pressure_claim *claim, struct eviction_effort *effort);

/* Goes on with what commands left undone, for instance after the limit was lowered; for a timer.
 * The worker's turn is held, no slot locked. Returns after how many milliseconds to call again; 0:
 * with the next tick. */
uint64_t eviction_continue(struct eviction *eviction, struct dispatch_worker *worker);

struct eviction_stats {
    uint64_t evicted_keys;
    uint64_t exceeded_us;         /* Time with more used than allowed, up to now, */
    uint64_t current_exceeded_us; /* and of the time that has not ended yet. */
};
void eviction_stats_read(const struct eviction *eviction, struct eviction_stats *out);

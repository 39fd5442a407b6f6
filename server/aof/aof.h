/* The append-only file: every change on disk, in the order of the journal.
 *
 * The journal gathers the log's bytes under its lock, while the changed slots are locked. They are
 * written to the current *increment* before any client gets a reply: the first worker that ends its
 * iteration writes them for all. With appendfsync always, this module's thread writes and fsyncs in a
 * loop and moves the network's gate, so that replies wait for the disk and workers do not. With
 * everysec the thread fsyncs once a second.
 *
 * A *rewrite* makes the files short again: a snapshot pass writes a new *base*, and changes since
 * its beginning go to a new increment. The manifest (manifest.h) lists the files that count.
 *
 * A log that was switched on *waits* until its first base is listed. If the process ends before that,
 * the next start loads what was saved last: the dump file, or the older log. *Marks* record which
 * that is (aof_recency.c). enum aof_state says what a write can rely on in each state. With
 * appendfsync always, replies wait for that base only until it is *overdue*: an attempt has failed, or
 * makes no progress. Writes then get errors, and the base is tried again every few seconds.
 *
 * A failed fsync is never retried. Writes are refused, and the log waits for a new base, which is
 * written from memory (adr/0071).
 *
 * Threads: states change while the world is stopped, or before the workers start. Figures are
 * atomics. While clients are served, a change of state leaves its fsyncs to this module's threads.
 *
 * Source: docs/internals/spec/aof.md.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/aof/history_note.h"
#include "server/base/buffer.h"
#include "server/base/turn.h"
#include "server/config/config.h"
#include "server/config/option.h"
#include "server/dispatch/dispatch.h"
#include "server/lifecycle/core/startup.h"
#include "server/metrics/metric.h"
#include "server/snapshot/origin_record.h"

struct command_context;
struct module;
struct aof;

enum aof_sync { AOF_SYNC_NO, AOF_SYNC_EVERY_SECOND, AOF_SYNC_ALWAYS };

struct aof_options {
    bool is_on;        /* appendonly */
    char *file_prefix; /* appendfilename */
    char *folder;      /* appenddirname */
    char *cpus;        /* aof-rewrite-cpulist */
    int sync;          /* appendfsync: enum aof_sync */
    bool pauses_sync;  /* no-appendfsync-on-rewrite */
    bool loads_truncated;
    uint64_t corrupt_tail_max_bytes;
    bool has_rdb_base; /* aof-use-rdb-preamble; else bases are commands. */
    bool has_timestamps;
    bool syncs_rewrite_in_pieces; /* aof-rewrite-incremental-fsync */
    bool keeps_history;           /* aof-disable-auto-gc */
    uint64_t rewrite_percentage;  /* Growth in percent that starts a rewrite; 0: never. */
    uint64_t rewrite_min_bytes;
};
extern const struct option aof_option_rows[];
extern const uint32_t aof_option_count;
config_apply aof_apply_options; /* Context: struct command_modules. */
extern const struct module aof_module;

extern const struct command aof_commands[]; /* BGREWRITEAOF */

/* Call it before the network starts, since it adds itself to the network's iterations. */
struct aof *aof_create(struct command_modules *modules);

/* Calls fn whenever more is on the disk than before, on the thread that fsyncs. Before clients are
 * served. */
void aof_on_synced(struct aof *aof, void (*fn)(void *state), void *state);

/* No worker runs any more: writes and fsyncs what is left, and ends the threads. NULL is fine. */
void aof_stop(struct aof *aof);
void aof_destroy(struct aof *aof); /* It was stopped. NULL is fine. */

/* -- start and end -- */

/* Reads what startup_choose needs to know about the files. It changes none of them. */
struct startup_log aof_read_facts(struct aof *aof, enum startup_origin origin);

/* The append-only file that the working folder has now, which need not be the open one. */
struct log_identity aof_identify(const struct aof *aof);
/* Whether dunlin-check-aof has cut the files at a timestamp. That holds until aof_forget_cut. */
bool aof_was_cut(const struct aof *aof);
void aof_forget_cut(struct aof *aof);
/* Tells other servers in the working folder that this one owns the append-only file. */
void aof_claim(const struct aof *aof);
bool aof_is_owned_by_other(const struct aof *aof);

/* Loads the files of the manifest into the databases, which are empty, through `worker`. Nobody
 * else uses them: clients are refused with LOADING. False: the reason is in the server's log, and
 * the process must exit. */
bool aof_load(struct aof *aof, struct dispatch_worker *worker);
/* The same for the files of this manifest in `folder` (taken), except that no file is changed. The process
 * must exit afterwards. */
struct aof_manifest;
bool aof_try_load(struct aof *aof, struct dispatch_worker *worker, int folder,
                  const struct aof_manifest *manifest);

/* True while the log lacks its base, because it was switched on or an fsync has failed: exiting now
 * would lose writes of this process. Any thread. */
bool aof_is_beginning(const struct aof *aof);

/* After aof_load: fsyncs the files and their names, which a killed process may have left in the page
 * cache. After a failure, which is logged, nothing may be appended to them. */
bool aof_sync_loaded(struct aof *aof);

/* After aof_load: what it has found. */
struct startup_load aof_loaded(const struct aof *aof);

/* After aof_load: the last note in the files. It has no offset if commands follow it. */
struct history_note aof_loaded_history(const struct aof *aof);
/* After aof_load, until the next note: where the files end in the history of that note; 0: they don't
 * tell. */
uint64_t aof_loaded_end_offset(const struct aof *aof);
/* After aof_load: how many bytes before the offset of that note are known to be only pings. */
uint64_t aof_loaded_idle_bytes(const struct aof *aof);

/* Starts the log with a base of the current data. Returns when that is complete, or has failed and
 * will be tried again later. Writes are refused until then. The data must not change
 * meanwhile. See STARTUP_REWRITE_AS_DUMP for `is_as_dump`. False: as aof_load. */
bool aof_start_waiting(struct aof *aof, bool is_as_dump);

/* Opens the last increment for appending and creates missing files. False: as aof_load. */
bool aof_start(struct aof *aof);

/* DEBUG LOADAOF: empties the databases and loads again. The world is stopped. False: as aof_load;
 * if the log is on, the data is lost. */
bool aof_reload(struct aof *aof, struct dispatch_worker *worker);

/* Writes and fsyncs before the process exits. Everything is parked. False: a first base is being
 * written, or the disk has failed, and exiting would lose changes; `is_forced` returns true all the
 * same. */
bool aof_prepare_end(struct aof *aof, bool is_forced);

/* True if the file that this process appends to has been moved, replaced or cut from outside.
 * The world is stopped. */
bool aof_is_replaced(struct aof *aof);

/* A replication offset beyond the end of the loaded files. 0: they name none. */
uint64_t aof_offset_after_loaded(const struct aof *aof);

/* -- while it runs -- */

/* The dump file that a full synchronisation has received and loaded. */
struct aof_dump {
    int folder;
    const char *name;
    uint64_t inode;
    bool has_skipped; /* Some of its data was not loaded. */
};

/* Called when a full synchronisation has replaced the data: the log starts anew, waiting. With `dump`
 * (borrowed; may be NULL) the dump file has the new data, and no later start loads the old log instead.
 * If the disk lacks the space for a second copy, that file is moved into the log as its base.
 * The world is stopped. */
void aof_begin_anew(struct aof *aof, const struct aof_dump *dump);

/* The node's role has changed. The world is stopped. */
void aof_note_role(struct aof *aof);

/* After a command has switched the log on or off: blocks its client, which gets OK when that change is
 * durable. False: there is nothing to wait for, or the client can't wait, and the caller replies. */
bool aof_await_switch(struct aof *aof, struct command_context *context);

/* Appends the note after all changes so far. Everything is parked. */
void aof_note_history(struct aof *aof, const struct history_note *note);
/* The same while other workers run, for the first one. False, and there is no note: the journal has
 * gone beyond `log_position` or the note's offset. */
bool aof_try_note_history(struct aof *aof, const struct history_note *note, uint64_t log_position);

/* Writes what the journal has now, without waiting for an fsync. For changes outside a worker's iteration. */
void aof_flush(struct aof *aof);

/* Starts rewrites that are due, and notices a first base that stalls. The node's loop calls it once a cron period. */
void aof_tick(struct aof *aof, uint64_t monotonic_ms);

/* True if a primary in this state refuses writes because of the log. A replica may still apply its
 * stream and answer PING. Any thread; reads only atomics. */
bool aof_refuses_writes(const struct aof *aof);
/* The same for every cause of MISCONF, including a failed save: whether this node would refuse writes
 * because of its disk if it were a primary now. */
bool aof_disk_refuses_writes(const struct aof *aof);

/* The MISCONF error text while ADMISSION_LOG_ERROR is set. */
const char *aof_error_text(const struct aof *aof);

/* True when a restart would restore everything up to this log position. Never while the log is off
 * or waiting, not even for writes before it was switched on (position 0). Any thread. */
bool aof_has(const struct aof *aof, uint64_t position);
/* On a replica: the primary's replication offset up to which its data is durable here. */
uint64_t aof_synced_offset(const struct aof *aof);
bool aof_is_on(const struct aof *aof); /* appendonly; also while waiting. */
/* True if the log is on with appendfsync always. Any thread. */
bool aof_syncs_always(const struct aof *aof);
/* With appendfsync always: the log position that the disk has reached, whether or not replies wait for
 * a base as well. Otherwise UINT64_MAX. Any thread. */
uint64_t aof_disk_position(const struct aof *aof);

extern const struct metric_group *const aof_metrics[]; /* Their state is the aof. */
uint64_t aof_buffer_bytes(const struct aof *aof);      /* Bytes not written yet. */

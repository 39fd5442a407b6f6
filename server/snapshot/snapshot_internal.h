/* What the files of this folder share. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "server/base/lock.h"
#include "server/base/thread_group.h"
#include "server/image/image.h"
#include "server/snapshot/disk_room.h"
#include "server/snapshot/dump_origin.h"
#include "server/snapshot/snapshot.h"

/* A slot of a part has the *number* `part << 16 | slot`. */
#define PASS_NO_SLOT UINT64_MAX

/* A thread that scans slots for a pass. Other threads read only its atomic members. */
struct pass_scanner {
    struct snapshot_pass *pass;
    struct turn *turn;
    /* The number of the slot that it has claimed, and the order in that slot up to which everything
     * is written. After the claim they change only with that slot locked. */
    _Atomic uint64_t slot_place;
    _Atomic uint64_t order_place;
    struct rdb_writer writer;
    int database;        /* The one that the writer has selected; -1: none. */
    uint64_t step_begin; /* The writer's offset where the step began. */
    uint64_t rested_us;  /* When it last slept. */
    uint64_t keys_written;
};

/* A keyspace as it was when the pass began: a reference, and the number it had then. */
struct pass_part {
    struct keyspace *keyspace;
    unsigned number;
    /* Groups of slots that had keys (keyspace_used_groups); the pass visits no others. */
    uint64_t groups;
};

struct snapshot_pass {
    struct keyspace_pass base; /* Must be first: the keyspace knows a pass by it. */
    struct snapshotter *snapshotter;
    struct snapshot_sink sink;
    unsigned turn_index;
    _Atomic bool is_aborted;

    struct pass_part *parts;
    unsigned part_count;
    unsigned part_cap;
    struct pass_fingerprint *fingerprints; /* See pass_check.c. Read-only once the pass runs. */
    unsigned fingerprint_count;

    /* Slots with lower numbers are claimed or done. Changes under `lock`. */
    _Atomic uint64_t next_slot;
    _Atomic uint64_t helped_keys; /* Those that the helper has handed over. */

    /* Its stash also has the side lane and the output for the sink. */
    struct image_store store;
    _Atomic bool is_hurried;         /* Deleted values take much memory until they are written. */
    _Atomic bool is_link_fast;       /* `compression` has decided on plain strings. */
    _Atomic uint64_t saved_bytes;    /* By compression. */
    _Atomic size_t flushed_bytes;    /* Flushed keys, which stay until the pass ends. */
    _Atomic bool has_yielded;        /* Aborted to free those. */
    _Atomic uint64_t headroom_at_ms; /* When the process's memory was last looked at. */

    /* For the pass's thread. */
    struct pass_scanner main; /* The scanner that writes the main lane. */
    struct stash_tail main_tail;
    struct stash_tail string_tail;
    pthread_t pump;

    /* For the sink's thread. */
    struct compression_pace compression;
    uint64_t sent_bytes;

    /* For the fields of this group. Nothing is encoded while it is held. */
    pthread_mutex_t lock;
    pthread_cond_t has_output;
    pthread_cond_t has_room;
    pthread_cond_t has_taken; /* From `side` or `values`. */
    pthread_cond_t scan_over;
    struct stash_range side; /* From writers and the helper. The pass moves it to the main lane. */
    struct stash_tail side_tail;
    int side_database;
    struct stash_range outgoing; /* Waits for the sink. */
    size_t unsent_bytes;         /* That, and what the sink's thread has taken but not written. */
    bool is_complete;            /* The output is complete. */
    struct pass_value *values;   /* In the order in which they will be written. */
    struct pass_value *last_value;
    _Atomic size_t value_count;
    uint64_t preimages_written;
    bool is_scan_over; /* No slot is left to claim. */
    bool has_helper_ended;

    struct pass_scanner helper;
};

/* See dump_origin.h. */
struct dump_origin {
    _Atomic uint64_t digest;
    _Atomic uint64_t bytes;
    _Atomic uint64_t identity_name, identity_digest;
    _Atomic uint64_t place; /* Of the file with `digest`: dir and dbfilename may change. */
    void (*keep)(void *state, int folder, const char *name); /* NULL before the start. */
    void *state;
};

struct snapshotter {
    struct snapshotter_create_options options;
    void (*read_history)(void *state, struct snapshot_replication *out); /* Or NULL. */
    void *history_state;
    struct dump_origin origin;
    struct room_maker room_maker;
    struct skipped_keys *skipped_keys;
    _Atomic uint32_t loaded_origin; /* Of the last load; it applies once that data is adopted. */
    struct turn turns[PASS_MAX];
    struct turn helper_turns[PASS_MAX];
    bool turn_is_used[PASS_MAX];
    _Atomic uint32_t pass_count;
    _Atomic uint64_t size_for_buffer; /* From sizing_server_bytes. */
    struct thread_group threads;      /* Threads of passes, and that of origin_record.c. */
    bool is_stopped;                  /* Changes while everything is parked. */
    /* The running passes, by the index of their turn; changes while everything is parked. */
    struct snapshot_pass *passes[PASS_MAX];

    /* Progress of the pass that began last; 0 and 0 when it has ended. */
    const struct snapshot_pass *shown_pass; /* Changes while everything is parked. */
    _Atomic uint64_t keys_processed;
    _Atomic uint64_t keys_total;

    /* The dump file; changes while everything is parked. */
    bool is_saving;
    struct snapshot_pass *saving_pass; /* Set while a save runs in the background. */
    bool is_cancelled;                 /* Aborted by BGSAVE CANCEL, which is no failure. */
    bool is_save_scheduled;
    uint64_t saves;        /* Saves begun for SAVE, BGSAVE, save points and replicas. */
    uint64_t last_save_s;  /* Unix time of the last successful save, or of the start. */
    uint64_t last_try_ms;  /* Monotonic time. */
    uint64_t last_save_ms; /* The same on the monotonic clock, for save points. */
    bool is_failure_told;  /* The client that asked for the failed save got an error. */
    uint64_t failures;     /* Saves that have failed since the last one succeeded. */
    bool last_failed;      /* The last background save failed, and none has succeeded since. */
    int64_t last_seconds;  /* -1: none yet. */
    uint64_t save_began_ms;
    _Atomic uint64_t changes_at_save; /* INFO also reads it while a load ends. */
    uint64_t changes_at_begin;
    _Atomic uint64_t last_save_number;
    struct dump_watcher watcher;        /* May be all zero. */
    _Atomic uint64_t moves;             /* Numbers of snapshot_set_moves: the latest, */
    uint64_t moves_at_begin;            /* that of the running save, */
    _Atomic uint64_t moves_saved;       /* and that of the dump file. */
    _Atomic bool has_dump;              /* There is a dump file, or will be soon. */
    pthread_mutex_t name_lock;          /* A leaf lock. Serialises the renames to the dump file. */
    char dump_name[512];                /* dbfilename, for origin_record.c; under that lock. */
    _Atomic bool has_replicated;        /* See origin_record_note_replica. */
    _Atomic int claims;                 /* The folder of file_claims.h; -1: none. */
    _Atomic int dump_use;               /* enum dump_use */
    _Atomic uint64_t named_save_number; /* Number of the save that has written the dump file. */

    _Atomic bool is_loading;
    _Atomic uint64_t loading_bytes;
    _Atomic uint64_t loading_total_bytes; /* 0: unknown. */
    _Atomic uint64_t loading_used_memory; /* Estimated from the memory size in the file's header. */
    _Atomic uint64_t keys_not_slept_for;  /* key-load-delay: keys loaded since the last sleep. */
    _Atomic uint64_t loading_began_s;
    _Atomic uint64_t loading_began_ms; /* Monotonic time, as is: */
    _Atomic uint64_t loading_told_ms;
    _Atomic uint64_t loaded_keys; /* Of the last RDB load, from any source. */
    _Atomic uint64_t loaded_expired;
    _Atomic uint64_t preimage_us_max;
    _Atomic uint64_t step_us_max;
    _Atomic uint64_t preimages;
    _Atomic uint64_t held_bytes_max;
};

/* Writes the header of a file and the libraries. The writer's sink is set. */
void snapshot_write_libraries(const struct snapshotter *snapshotter, struct rdb_writer *writer);

/* The definitions of the search indexes that are served. The world is stopped for these two. */
const struct definitions *snapshot_indexes_view(const struct snapshotter *snapshotter);
void snapshot_adopt_indexes(const struct snapshotter *snapshotter, struct definitions *loaded);
void snapshot_write_head(const struct snapshotter *snapshotter, struct rdb_writer *writer,
                         bool is_log_base, uint64_t used_bytes);
/* Writes a key with its attributes: deadline, and idle time or counter where the eviction policy
 * uses them. */
void snapshot_write_record(const struct snapshotter *snapshotter, struct rdb_writer *writer,
                           const struct record *record);
/* Writes what comes between a key's attributes and its value. */
void snapshot_write_key(const struct snapshotter *snapshotter, struct rdb_writer *writer,
                        const struct record *record);
void snapshot_note_longest(_Atomic uint64_t *longest, uint64_t us);

/* -- dump_file.c -- */

/* Sets whether writes are refused after a failed save, as the options say now. The world is
 * stopped. */
void dump_file_apply_options(struct snapshotter *snapshotter);
/* Whether writes get MISCONF because a background save has failed. */
bool dump_file_refuses_writes(const struct snapshotter *snapshotter);
/* Counts a background save that found no thread as failed. `is_told`: its client gets an error.
 * The world is stopped. */
void dump_file_note_no_thread(struct snapshotter *snapshotter, bool is_told);

/* Aborts the running background save (saving_pass); the old file stays. The world is stopped. */
void snapshot_cancel_save(struct snapshotter *snapshotter);

/* -- pass_check.c: for DEBUG_ASSERT -- */

/* Samples the `keys` of the pass's parts. The world is stopped. */
void pass_check_begin(struct snapshot_pass *pass, uint64_t keys);
/* False when the record's value or expiry time is known to have changed since the pass began. */
bool pass_check_is_unchanged(const struct snapshot_pass *pass, unsigned number,
                             const struct record *record);

static inline bool pass_wants_slot(const struct snapshot_pass *pass, uint16_t slot) {
    return pass->sink.slots == NULL || slot_set_has(pass->sink.slots, slot);
}

/* -- pass_scan.c: the scan of the slots. The scanner's turn is held. -- */

/* Claims the next slot, passing over most empty ones. False: there is none. */
bool pass_scan_claim(struct pass_scanner *scanner);
/* Locks the claimed slot, and writes about a hundred records. False: the slot is done. */
bool pass_scan_step(struct pass_scanner *scanner);
/* Whether the scan has passed this order in this slot. Any thread that has the slot locked. */
bool pass_scan_is_behind(const struct snapshot_pass *pass, uint64_t slot_number, uint64_t order);
size_t pass_effort_of(const struct snapshot_pass *pass, const struct record *record);

/* -- pass_helper.c: the second scanner. Called by the pass's thread, in its turn. -- */

/* False: the pass goes on alone. */
bool pass_helper_start(struct snapshot_pass *pass, pthread_t *out);
/* When all slots are claimed: writes the helper's output until its thread has ended. */
void pass_helper_finish(struct snapshot_pass *pass, pthread_t thread);

/* -- pass_output.c: lanes and the sink -- */

/* A writer without a sink, in the pass's dialect and account. */
void pass_output_init_writer(const struct snapshot_pass *pass, struct rdb_writer *writer);
void pass_output_init(struct snapshot_pass *pass); /* The sink is set. */
/* Leaves the store, whose end may wait for the disk. */
void pass_output_deinit(struct snapshot_pass *pass);
/* The work of the thread `pump`: feeds the sink until pass_output_finish. */
void pass_output_feed(struct snapshot_pass *pass);
/* After everything was written: waits until the sink has it all. */
void pass_output_finish(struct snapshot_pass *pass);

/* Returns the scanner's writer with this database selected. */
struct rdb_writer *pass_output_select(struct pass_scanner *scanner, unsigned number);
/* Moves the helper's output to the side lane. */
void pass_output_hand_over(struct pass_scanner *helper);
/* Writes a record to the side lane. Its slot is locked, and `effort` is its pass_effort_of. */
void pass_output_side(struct snapshot_pass *pass, unsigned number, const struct record *record,
                      size_t effort);
/* Moves bytes of the stash to the main lane. Only the turn is held. */
void pass_output_copy(struct snapshot_pass *pass, struct stash_range range);
/* Aborts the pass since the stash's file can't be read; errno has the reason. */
void pass_output_fail_read(struct snapshot_pass *pass);
/* Moves the side lane's content to the main lane. Called by the pass's thread, between two
 * values; only the turn is held. */
void pass_output_merge(struct snapshot_pass *pass);

/* Called between two steps: waits while the sink is behind, and sleeps now and then. Only the turn
 * is held. */
void pass_output_wait(struct snapshot_pass *pass);
/* The sleep of pass_output_wait alone. It also yields to an exclusive section. */
void pass_rest(struct pass_scanner *scanner);
/* Unlocks a slot for a moment, so that waiting threads get it. */
void pass_release_slot(struct slot_lock *lock);

/* -- pass_bound.c: the memory of a pass. Any thread that holds a turn. -- */

uint64_t snapshot_buffer_limit(const struct snapshotter *snapshotter); /* The option in force. */
/* Aborts the pass if the process needs the memory of its flushed keys. */
void pass_check_flushed(struct snapshot_pass *pass);
/* The option, or this pass's share of what the ledger allows if that is less. 0: no limit. */
size_t pass_limit_bytes(const struct snapshot_pass *pass);
/* Call it when the pass may hold more than before, without its lock. May abort the pass. */
void pass_enforce_limit(struct snapshot_pass *pass);

/* -- pass_values.c: values that are written in steps -- */

/* Takes an image of the record, which is written soon. The slot is locked. */
void pass_values_add(struct snapshot_pass *pass, const struct pass_part *part, uint16_t slot,
                     const struct record *record);
/* Writes all postponed values. Called by the pass's thread; only the turn is held. */
void pass_values_write(struct snapshot_pass *pass);

uint64_t snapshot_changes(const struct snapshotter *snapshotter);

/* How far the load is, and the time that it will still take at its pace so far. */
double snapshot_loaded_percent(const struct snapshotter *snapshotter);
uint64_t snapshot_loading_seconds_left(const struct snapshotter *snapshotter);

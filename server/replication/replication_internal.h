/* Shared by the files of this folder. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "server/aof/history_note.h"
#include "server/base/rng.h"
#include "server/journal/journal.h"
#include "server/net/io/resp_client.h"
#include "server/replication/replication.h"
#include "server/replication/screen.h"
#include "server/replication/spool.h"
#include "server/replication/sync_line.h"
#include "server/resp/request.h"

enum {
    TICK_MS = 100,
    SECOND_MS = 1000,
    NO_DATABASE = -1,
    NOTHING_DURABLE = -1, /* The durable offset of a replica without an append-only file. */
};

/* The version of Valkey whose snapshots and commands this server supports. */
#define READS_AS_VALKEY "9.1.0"

/* The handshake of a snapshot channel: a second connection, which carries the snapshot while the
 * main link carries the stream. */
enum channel_protocol {
    CHANNEL_NONE,
    CHANNEL_RDB,  /* Redis 8's RDB channel; also between nodes of Dunlin. */
    CHANNEL_DUAL, /* Valkey's dual channel. */
};

/* -- replicas, as a primary (or a replica with replicas of its own) sees them -- */

enum replica_state {
    REPLICA_GREETING,  /* Has sent REPLCONF, but not PSYNC. */
    REPLICA_WAITING,   /* For a snapshot to begin. */
    REPLICA_RECEIVING, /* The snapshot. */
    REPLICA_AWAITING, /* The end of the snapshot on its channel; it may read the journal already. */
    REPLICA_ONLINE,   /* Reads the journal. */
    REPLICA_DROPPED,  /* Its link is being closed: it gets nothing more. */
};

enum { CLUSTER_NODE_ID_LEN = 40 };

/* One replica link. Its worker owns it. The list, and the members that other threads read, are
 * protected by the replication's lock. */
struct replica {
    struct replication *replication;
    struct replica *next;
    struct session *session;
    uint64_t session_id;
    uint64_t link_id; /* See struct replication_link. */
    enum replica_state state;
    char ip[256]; /* Announced, or the peer's. */
    char announced_ip[256];
    uint16_t port;
    char node_id[CLUSTER_NODE_ID_LEN + 1]; /* In a cluster, when it says so; else "". */
    bool has_eof;
    bool has_psync2;
    bool is_rdb_only;
    bool has_filter;      /* It wants no keys, */
    bool wants_libraries; /* but perhaps these. */
    bool is_plain;        /* SYNC: no offsets, no acknowledgements. */
    bool knows_setslot;   /* Carries out CLUSTER SETSLOT of its primary's stream. */
    bool knows_moves;     /* The same of CLUSTER SYNCSLOTS. */
    bool knows_vrestore;
    /* Whether the cluster considered it failed when SETSLOT last asked. */
    bool has_failed;
    enum replica_kind kind;
    bool is_counted_foreign;
    struct screen screen;
    uint64_t screened_offset; /* The screen has read the stream up to here. */
    /* The stream starts later: with the acknowledgement of the snapshot, or when the offset of its
     * channel's snapshot is settled. */
    bool holds_stream;
    bool is_urgent; /* Writes are refused until it is in sync: its snapshot is not delayed. */
    uint64_t waiting_since_ms;
    uint64_t ack_ms; /* Monotonic: last sign of life. */
    /* It has acknowledged an offset since it synchronised. Until then the next two offsets are not
     * valid: ask replica_has. */
    bool has_acked;
    uint64_t ack_offset;
    uint64_t incarnation;   /* As its last acknowledgement says; 0: none. */
    int64_t durable_offset; /* On its disk, as it says; or NOTHING_DURABLE. */
    bool has_begun;         /* Its snapshot is being taken. */
    uint64_t soft_since_ms;
    uint64_t progress_ms; /* Time when it last took bytes of the snapshot. */
    bool is_too_slow;     /* Writers have waited for it, and it is closed. */
    struct journal_reader *reader;

    /* The snapshot channel (replica_channel.c). */
    bool has_rdb_channel; /* Its capabilities. */
    bool has_dual_channel;
    bool wants_channel; /* Dunlin: whatever the options say. */
    bool is_channel;    /* This entry is no replica, but the channel of one. */
    bool has_snapshot;  /* The channel has sent all of it. */
    enum channel_protocol protocol;
    uint64_t main_id;             /* The main link that a channel has named. */
    uint64_t partner_id;          /* The session of the other connection; 0: none. */
    _Atomic uint64_t sent_ms;     /* When the main link last sent a part of the stream, */
    _Atomic uint64_t sent_offset; /* and up to where. */

    /* What it gets now: first lines, then the snapshot, then the journal. */
    struct buffer head;
    size_t head_sent;
    struct transfer *transfer;
    struct transfer_chunk *chunk; /* The one to read next; NULL: none yet. */
    size_t chunk_sent;
    int fed_from; /* Source of the bytes that the last peek returned: enum feed_source. */
    int file;     /* Of a snapshot sent from the disk; -1 none. */
    uint64_t file_left;
    struct buffer file_bytes;
    size_t file_sent;
};

/* -- snapshots for replicas -- */

/* A run of snapshot bytes, shared by the replicas of a round. */
struct transfer_chunk {
    struct transfer_chunk *next;
    uint32_t pins; /* Replicas that have not read it whole. */
    size_t len;
    uint8_t bytes[];
};

/* One snapshot pass that is sent to several replicas; the slowest one determines the speed. */
struct transfer {
    struct replication *replication;
    const struct snapshot_pass *pass; /* What writes to it. */
    pthread_mutex_t lock;             /* A leaf. */
    pthread_cond_t room;
    struct transfer_chunk *first;
    struct transfer_chunk *last;
    size_t queued_bytes;
    uint32_t replica_count;
    uint32_t refs; /* Replicas, and the pass. */
    bool is_done;
    char mark[REPLICATION_ID_LEN + 1];
};

/* -- WAIT -- */

struct waiter {
    struct waiter *next;
    uint64_t session_id;
    uint64_t offset;
    uint64_t wanted;
    bool is_for_logs;       /* WAITAOF: replicas must have */
    int64_t durable_offset; /* this offset on the disk, */
    bool wants_log;         /* and so must we, */
    uint64_t log_position;  /* up to here. */
    replication_told *fn;   /* Of replication_tell_first; NULL: the client gets a number. */
    void *arg;
    uint64_t deadline_ms; /* With fn: monotonic, for when its client leaves. */
};

/* -- the primary, as a replica sees it -- */

enum link_state {
    LINK_NONE,
    LINK_DUE, /* To be connected at the next tick. */
    LINK_CONNECTING,
    LINK_GREETING,  /* Handshake. */
    LINK_RECEIVING, /* The snapshot. */
    LINK_LOADING,
    LINK_CONNECTED,
};

struct loader;

enum { STREAM_ERRORS_NAME_MAX = 64 };

/* Commands of the primary that fail here, and synchronisations that fail repeatedly. Worker 0. */
struct stream_errors {
    struct buffer text;                   /* The last error. */
    char command[STREAM_ERRORS_NAME_MAX]; /* For which the last link ended; "": for none. */
    bool has_diverged;                    /* The link is to end for it. */
    uint64_t linked_ms;                   /* Since when the stream comes; 0: it does not. */
    uint64_t wait_ms;                     /* The last wait after a failure; 0: there was none. */
    uint64_t retry_ms;                    /* No connection is made before. */
    uint64_t disk_warned_ms;              /* When a full or broken disk was last logged. */
};

/* The connection that carries the snapshot, if it is not the main link (primary_channel.c). */
struct primary_channel {
    enum channel_protocol protocol; /* CHANNEL_NONE: there is none. */
    struct link *link;
    struct resp_client *greeter; /* Owns `link` during the handshake. */
    struct sync_line line;
    uint64_t asked_ms; /* Since when it waits for the main link's PSYNC; 0: it does not. */
    uint32_t failures; /* Channels in a row that gave no snapshot. */
};

/* The stream that is not applied yet, because it came before the end of the load (catch_up.c). */
struct catch_up {
    struct spool spool;
    struct buffer taken;  /* Out of the spool: the beginning of a command or a transaction. */
    size_t arrived_bytes; /* Since the last step. */
    bool is_full;         /* The link is not read. */
    struct loop_timer *timer;
    _Atomic uint64_t memory_bytes; /* The spool's figures, for other threads. */
    _Atomic uint64_t peak_bytes;
    _Atomic uint64_t file_bytes;
};

struct primary_link {
    /* Of the target: incremented with each change of role or address. */
    uint64_t generation;
    uint64_t link_generation;    /* The target that `link` was made for. */
    struct link *link;           /* During the handshake it is the greeter's. */
    struct resp_client *greeter; /* Has the handshake; NULL once the answer to PSYNC is there. */
    _Atomic int state;           /* enum link_state */
    bool asked_partial;
    bool is_plain;    /* After SYNC: no offsets. */
    bool is_failover; /* PSYNC … FAILOVER. */

    /* The snapshot that comes in. */
    char id[REPLICATION_ID_LEN + 1];
    uint64_t offset;
    bool has_header;
    bool has_mark;
    char mark[REPLICATION_ID_LEN];
    uint8_t tail[REPLICATION_ID_LEN]; /* The last bytes: the mark, perhaps. */
    size_t tail_len;
    uint64_t total_bytes; /* 0: not known. */
    uint64_t received_bytes;
    uint64_t progress_ms;
    struct loader *loader;
    struct primary_channel channel;
    struct catch_up catch_up;
    /* The next command waits until a snapshot has written a value; the rest is in `catch_up`. */
    bool waits_for_pass;
    uint64_t module_commands; /* How many were left out (skip-module-data). */
    bool waits_for_log; /* The link is not read: too much of the append-only file is unwritten. */

    /* The stream. */
    struct session session;
    struct buffer out;
    struct request request;
    struct bytes batch;       /* The command that is being applied, */
    size_t unit_at;           /* where its unit in work begins (a command, or MULTI to EXEC), */
    size_t apply_at;          /* and where the next command of that does. */
    size_t need_bytes;        /* No command is shorter than this. */
    size_t running_bytes;     /* Of the command before apply_at, while it is in dispatch; else 0. */
    uint64_t failures_before; /* The worker's count of failed commands when that one began. */
    bool is_applying;
    bool has_getack;        /* The batch had a GETACK, which is answered at its end. */
    uint64_t getack_offset; /* The offset before the last one. */
    struct stream_errors errors;

    uint64_t targeted_ms; /* When it got this target. */
    uint64_t next_try_ms;
    uint64_t acked_ms;
    _Atomic uint64_t heard_ms;
    _Atomic uint64_t lost_ms; /* 0: was never up. */
    _Atomic bool was_up;      /* With this target. */
    uint64_t connected_ms;
    _Atomic bool is_gone;             /* Another server has the target's address. */
    _Atomic uint64_t proven_ms;       /* See replication_prove_primary. */
    _Atomic uint64_t awaits_proof_ms; /* connected_ms while a snapshot waits for this; 0: no. */
    _Atomic uint64_t stream_number;   /* Grows whenever a stream begins. */
    uint64_t input_bytes;
};

enum failover_state { FAILOVER_NONE, FAILOVER_WAITING, FAILOVER_HANDING_OVER };

struct failover {
    _Atomic int state; /* enum failover_state */
    bool has_target;
    bool is_forced;
    char host[256];
    uint16_t port;
    uint64_t deadline_ms; /* 0: none. */
};

/* A history up to an offset. */
struct history_end {
    char id[REPLICATION_ID_LEN + 1]; /* "": none. */
    uint64_t offset;
};

#define OFFSET_UNKNOWN UINT64_MAX

/* What a demoted primary may have alone (own_writes.c). Worker 0, or everything is parked; the
 * thread that loads a snapshot reads it while is_due was set. */
struct own_writes {
    bool may_exist;            /* This server was a primary, and has not synchronised since. */
    _Atomic bool is_due;       /* There are some, to be saved before the data is replaced. */
    pthread_mutex_t saving;    /* Held while they are saved. */
    struct history_end end;    /* Of the history that this server has written. */
    struct history_end origin; /* Where that has branched off. */
    bool has_data;
    bool has_known_id; /* Another server may know one of its ids, so INFO is worth asking for. */
    bool is_as_loaded; /* Nothing was written since the append-only file was loaded. */
    struct history_end theirs; /* Where the new primary's history has branched off. */
    uint64_t parting_offset;   /* The end of what others have of `end`, or OFFSET_UNKNOWN. */

    /* In a cluster. */
    _Atomic bool has_left_shard, has_other_copy; /* See replication_note_copy. */
    bool has_info;                               /* The new primary has answered INFO, */
    uint64_t their_key_count;
    bool may_be_continued;        /* and its data may come from a history that it does not name. */
    bool may_be_last_copy;        /* A snapshot is due, whatever the commands are. */
    uint64_t saved_stream_number; /* The number of the first stream after the last save. */
};

/* The history of the append-only file (log_history.c). Worker 0, or everything is parked. */
struct log_history {
    struct history_note loaded; /* What the file said at the start; void after a synchronisation. */
    uint64_t loaded_changes;    /* The dispatcher's count of changes at that time. */
    bool is_copy;               /* This server starts as a replica, from the files of a replica. */
    bool can_continue;          /* PSYNC may ask for the stream after `loaded`. */
    uint64_t seen_position;     /* Log positions: at the last tick, and at the last note. */
    uint64_t noted_position;
};

/* See confirmation.c. Under the replication's lock, except for the atomics and the callback. */
struct confirmation {
    struct awaited_link *links;
    uint32_t link_count;
    uint64_t limit_offset;
    uint64_t term_id; /* These two are from replication_set_position. */
    uint64_t term_offset;
    _Atomic uint64_t incarnation;
    _Atomic bool reports_acks;
    void (*facts_changed)(void *arg); /* NULL outside a cluster. */
    void *facts_changed_arg;
};

struct replication_stats {
    _Atomic uint64_t lost_files;     /* In lost+found/. */
    _Atomic uint64_t lost_commands;  /* In these files. */
    _Atomic uint64_t lost_snapshots; /* Files that have the whole data set. */
    _Atomic uint64_t lost_unsaved;   /* How often they could not be saved. */

    _Atomic uint64_t sync_full;
    _Atomic uint64_t sync_partial_ok;
    _Atomic uint64_t sync_partial_err;
    _Atomic uint64_t input_bytes;
    _Atomic uint64_t output_bytes;
};

/* The dump file that was last made for replicas; with number 0 there is none. */
struct sync_file {
    int folder;
    char *name;
    uint64_t number;
};

struct replication {
    struct replication_create_options made_of;
    struct replication_options *options;
    struct journal *journal;
    struct network *network;
    struct session_host *host;
    struct loop *loop;              /* Worker 0's. */
    struct dispatch_worker *worker; /* Worker 0's. */
    struct loop_timer *timer;
    struct loop_timer *tick_timer;
    _Atomic bool is_quiet;   /* `tick_timer` is off, so an idle worker sleeps for a second. */
    _Atomic bool is_stopped; /* The process is ending. */
    struct rng rng;
    uint64_t machine_bytes; /* Its physical memory. */

    /* The history; changed while everything is parked. */
    char node_id[CLUSTER_NODE_ID_LEN + 1]; /* In a cluster; else "". */
    char id[REPLICATION_ID_LEN + 1];
    char second_id[REPLICATION_ID_LEN + 1];
    int64_t second_offset;
    bool has_history;    /* There is something to continue from. */
    bool has_restored;   /* A dump has given it one at the start. */
    int stream_database; /* Selected in a stream that was cut; -1 none. */
    _Atomic bool refuses_replicas;
    _Atomic bool waives_acks;
    _Atomic uint32_t acks_wanted; /* The option, for threads that may not read the options. */
    /* The highest offset of this history that another server is known to have; under the lock. */
    uint64_t confirmed_offset;
    bool has_confirmed;
    struct own_writes own_writes;
    struct log_history log_history;
    /* True from the loss of the old data until the new data is complete. */
    _Atomic bool data_are_incomplete;
    pthread_mutex_t deciding; /* See replication_begin_decision. A leaf for all but the bus. */
    bool is_decided_primary;  /* Under that lock. */

    _Atomic bool is_replica;
    struct replication_target target; /* Followed at present. Everything parked. */
    struct primary_link primary;
    void (*link_changed)(void *arg); /* NULL: nobody needs these calls. */
    void *link_changed_arg;
    struct failover failover;

    /* Protects the lists of replicas and waiters, and primary.errors.command. A leaf, but taken after
     * transfer's. */
    pthread_mutex_t lock;
    struct replica *replicas;
    struct waiter *waiters;
    uint64_t last_link_id;
    struct confirmation confirmation;
    _Atomic uint32_t online_count;
    uint32_t foreign_count; /* Served replicas that are not REPLICA_KIND_DUNLIN. Under the lock. */
    /* A command before this offset has ended the stream of one of them. */
    _Atomic uint64_t screened_out_offset;
    /* Fingerprints of the Redis replicas that got RDB 13 or 14 and have not acknowledged it. */
    _Atomic uint64_t trials[16];
    size_t trial_count;
    _Atomic uint32_t served_count;   /* Entries between PSYNC and their end. */
    _Atomic uint32_t expected_count; /* See replication_expect_replicas; UINT32_MAX: unknown. */
    _Atomic uint64_t arrivals;
    bool has_asked;        /* In this history a GETACK was put into the stream, */
    uint64_t asked_offset; /* the last one after this offset. */
    uint64_t end_offset;   /* What replicas must have before the process ends. Everything parked. */
    uint64_t pinged_ms;
    uint64_t last_replica_ms; /* When there was a replica, or this node was one. */
    bool is_saving_for_replicas;
    struct sync_file sync_file; /* Everything parked. */
    struct replication_stats stats;
    struct loader *loaders; /* Loads whose threads may still be running. Worker 0. */
};

/* -- replication.c -- */

/* Whether dump files that replication made may stay: an option, and not where there are save points
 * or an append-only log. The caller's turn is held, or everything is parked. */
bool replication_removes_sync_files(const struct replication *replication);

void replication_begin_exclusive(struct replication *replication); /* On worker 0. */
void replication_end_exclusive(struct replication *replication);
/* A new history: fresh id, no second one. Everything parked. */
void replication_new_history(struct replication *replication);
/* How many keys have deadlines that clients of this writable replica have set: its primary doesn't
 * know of them. */
uint64_t replication_own_count(const struct replication *replication);
/* The old id becomes the second one, valid up to here. Everything parked. */
void replication_branch_history(struct replication *replication, const char *fresh_id);
/* Whether there is a key or a function. Everything is parked. */
bool replication_has_data(const struct replication *replication);
void replication_set_role(struct replication *replication, bool is_replica);
/* Sets the bits of admission that follow from role, link and options. */
void replication_update_admission(struct replication *replication);
/* client-output-buffer-limit of the class replica. */
const struct output_limit *replication_output_limit(const struct replication *replication);
/* The memory that the process may use: the container's limit, or the machine's memory. */
uint64_t replication_memory_limit(const struct replication *replication);

/* -- replica.c: links of replicas -- */

struct replica *replica_of(struct command_context *context); /* Made when there is none. */
struct replica *replica_find(const struct session *session);
/* PSYNC and SYNC. Everything parked. */
void replica_serve_partial(struct replica *replica, struct journal_reader *reader);
void replica_ask_full(struct replica *replica);
/* Whether the entry stands for a replica: it has sent PSYNC, is not dropped, and is no channel. */
bool replica_is_listed(const struct replica *replica);
void replica_come_online(struct replica *replica); /* Its snapshot is sent. Own worker. */
void replica_feed_more(struct replica *replica);   /* There may be more to send. Own worker. */
/* How far a replica may be behind before it is dropped at once; UINT64_MAX: any distance. */
uint64_t replicas_lag_max(const struct replication *replication);
void replica_acknowledge(struct replica *replica, uint64_t offset, int64_t durable_offset,
                         uint64_t incarnation);
/* Closes all replica links: their history is no longer ours. Everything parked. */
void replicas_drop_all(struct replication *replication, const char *why);
/* Whether it has said that it has everything up to `offset`. A replica that is still being
 * synchronised, or has not said anything yet, has nothing. The lock is held. */
bool replica_has(const struct replica *replica, uint64_t offset);
/* Online replicas that have acknowledged `offset`. */
uint32_t replicas_count_acked(struct replication *replication, uint64_t offset);
/* The same for data on their disks. Each replica has NOTHING_DURABLE. */
bool replica_has_durable(const struct replica *replica, int64_t offset);
uint32_t replicas_count_durable(struct replication *replication, int64_t offset);
uint32_t replicas_count_good(struct replication *replication);
uint32_t replicas_count(struct replication *replication);
void replicas_tick(struct replication *replication); /* Once a second, worker 0. */
void replicas_wake(void *replication);               /* The journal's wake. */
void replica_close(struct replica *replica);         /* Any thread: soon. */
/* Tells one that waits for a snapshot why it gets none, and closes its link. `text` is a literal.
 * Everything parked. */
void replica_dismiss(struct replica *replica, const char *text);
/* Puts REPLCONF GETACK into the stream unless one that covers `offset` is there. Not on a replica:
 * its stream is its primary's, and those below it speak up once a second. */
void replicas_ask_acknowledgement(struct replication *replication, uint64_t offset);
/* The error for a replica that does not support fields with deadlines, if there are any: it would
 * lose them silently. NULL: it may have the data. */
const char *replica_refusal(const struct replica *replica);
/* The RDB dialects that the replica does not know: see rdb_dialect_choose. */
unsigned replica_unreadable(const struct replica *replica);
/* Redis does not tell its version. A replica that asks for a snapshot again, and has not confirmed
 * the last one by an acknowledgement, gets an older dialect this once. Everything is parked. */
void replica_guess_version(struct replica *replica);
void replica_confirm_version(const struct replica *replica);
/* False when the next bytes of its reader have a command that it lacks: close the link. */
bool replica_can_run(struct replica *replica, struct bytes next);
/* False when the stream after `offset` may have such a command. */
bool replica_may_continue(const struct replica *replica, uint64_t offset);
const char *replica_state_text(const struct replica *replica); /* The lock is held. */
const char *replica_name(const struct replica *replica, char *out, size_t cap);
/* Closes the replica's journal reader and the source of its snapshot. */
void replica_release(struct replica *replica);

/* -- replica_channel.c: the snapshot channel of a replica -- */

/* The other connection of the pair, or NULL. The lock is held, or everything is parked. */
struct replica *replica_partner(const struct replica *replica);
/* Tells a replica that needs a snapshot to open a channel. False: it gets the snapshot on this link.
 * Everything is parked. */
bool replica_channel_invite(struct replica *replica);
bool replica_channel_is_awaited(struct replication *replication, uint64_t main_id);
/* Pairs a channel with its main link. False: none waits for it. Everything is parked. */
bool replica_channel_join(struct replica *channel);
/* The snapshot begins now, and so does the main link's stream. False: the main link is gone.
 * Everything is parked. */
bool replica_channel_begin(struct replica *channel);
/* Whether this is a main link of Valkey before its second PSYNC. NULL is allowed. */
bool replica_channel_awaits_psync(const struct replica *replica);
/* Answers that PSYNC; without a reader it is refused. Everything is parked. */
void replica_channel_continue(struct replica *main_link, struct journal_reader *reader);
/* Whether the channel is to send nothing for now, in favour of the stream. */
bool replica_channel_yields(const struct replica *channel);
void replica_channel_finish(struct replica *channel); /* It has sent the whole snapshot. */
/* One connection of a pair has ended. Before the end of the snapshot that closes the other one. */
void replica_channel_note_closed(const struct replica *replica);

/* -- full_sync.c: snapshots for replicas -- */

/* Begins a snapshot for the replicas that wait, when it is time. Everything parked. */
void full_sync_begin_if_due(struct replication *replication);
/* True when replicas wait and the time has come, by an unlocked look. */
bool full_sync_is_due(struct replication *replication);
/* Removes the dump file that was made for replicas, if it is not to stay. Everything parked. */
void full_sync_remove_file(struct replication *replication);
void full_sync_deinit(struct replication *replication);
bool full_sync_has_file_to_remove(const struct replication *replication); /* An unlocked look. */
/* Returns the next bytes of the snapshot for this replica; empty: none at the moment. On its
 * worker. */
struct bytes transfer_peek(struct replica *replica);
void transfer_advance(struct replica *replica, size_t count);
void transfer_leave(struct replica *replica);
struct bytes file_peek(struct replica *replica);
void file_advance(struct replica *replica, size_t count);

/* -- primary_link.c, full_sync_receive.c: the connection to the primary, on worker 0 -- */

void primary_link_init(struct replication *replication);
void primary_link_deinit(struct replication *replication);
void primary_link_tick(struct replication *replication);
/* Drops the link; the history stays, to be continued, unless `forgets_history`. Worker 0. */
void primary_link_drop(struct replication *replication, bool forgets_history);
void primary_link_set_state(struct replication *replication, enum link_state state);
void primary_link_acknowledge(struct replication *replication);
/* The stream's current command is a GETACK. A batch gets one answer, for the last of them. */
void primary_link_note_getack(struct replication *replication);
/* The target has changed: worker 0 looks after it soon. Everything parked. */
void primary_link_retarget(struct replication *replication);
/* Applies the complete commands that were received and not yet applied. Everything is parked. */
void primary_link_finish_batch(struct replication *replication);
/* Whether the connection is for an earlier target; its input is then ignored. */
bool primary_link_is_stale(const struct primary_link *primary);
/* Starts a connection to the target. NULL with errno if not even an attempt was possible. */
struct resp_client *primary_link_connect(struct replication *replication,
                                         const struct resp_client_events *events);
void primary_link_login(struct replication *replication, struct resp_client *client,
                        resp_client_answer *answer);
uint64_t primary_link_own_port(const struct replication *replication); /* As it is announced. */
/* The main link's handshake is over: a snapshot or the stream follows. */
void primary_link_end_greeting(struct replication *replication);
/* The primary has announced a snapshot at this place of its history. */
void primary_link_begin_snapshot(struct replication *replication, const struct sync_line *line);
/* Applies the complete commands and transactions in `bytes`, and returns their length. The rest must
 * be passed again. May drop the link. */
size_t primary_link_apply(struct replication *replication, struct bytes bytes);
/* Pauses or resumes the main link, after a change of waits_for_log or catch_up.is_full. */
void primary_link_update_reading(struct primary_link *primary);
/* The stream begins at `offset` with this database selected. Worker 0. Everything parked. */
void primary_link_begin_stream(struct replication *replication, int database);

/* -- primary_channel.c -- */

/* Whether the next handshake offers a channel. Not if the last ones have failed: a proxy or
 * maxclients may allow only one connection. */
bool primary_channel_is_offered(struct primary_link *primary);
/* `main_id` is the primary's number for the main link, with CHANNEL_RDB. May drop the link. */
void primary_channel_open(struct replication *replication, enum channel_protocol protocol,
                          uint64_t main_id);
void primary_channel_close(struct primary_link *primary); /* Fine if there is none. */
uint64_t primary_channel_silent_ms(const struct primary_link *primary);

/* -- catch_up.c -- */

void catch_up_init(struct replication *replication);
void catch_up_deinit(struct replication *replication);
void catch_up_add(struct replication *replication, struct bytes bytes);
bool catch_up_is_pending(const struct primary_link *primary); /* Then new bytes must be added. */
/* The snapshot is loaded. If the primary has disconnected, the link is dropped after the last
 * command. */
void catch_up_begin(struct replication *replication);
void catch_up_resume(struct replication *replication); /* Schedules the next step. */
void catch_up_clear(struct replication *replication);

/* -- log_history.c -- */

/* Notes the present role, id and offset in the append-only file. Everything is parked. */
void log_history_note(struct replication *replication);
/* The loaded file no longer describes the data. Everything is parked. */
void log_history_forget_loaded(struct replication *replication);
bool log_history_is_as_loaded(const struct replication *replication); /* Everything is parked. */
void log_history_tick(struct replication *replication);               /* Once a second, worker 0. */

/* -- own_writes.c: whether a demoted primary has writes that no other server has -- */

/* This primary is about to follow another one. Everything is parked. */
void own_writes_note_demotion(struct replication *replication);
/* It has continued the other one's history, or is a primary again: there is nothing to save. */
void own_writes_forget(struct replication *replication);
/* True from the demotion until they are saved, or known not to exist. */
bool own_writes_are_unsaved(const struct replication *replication);
/* True on a cluster's replica with keys that are not saved yet. Worker 0. */
bool own_writes_guard_copy(const struct replication *replication);
/* Takes INFO's answer of the new primary. Worker 0. */
void own_writes_read_info(struct replication *replication, struct bytes info);
/* A full synchronisation begins, with primary.id and primary.offset. Worker 0. */
void own_writes_find(struct replication *replication);

/* -- lost_found.c, lost_snapshot.c -- */

/* Saves what is due, before this server's data or its dump is replaced. On the thread that loads
 * the snapshot; may wait for the disk. */
void lost_found_save(struct replication *replication);
/* Writes the served data to `file` as an RDB, and waits for the end. False with errno, which is
 * EFBIG above `max_bytes`. Nothing is locked. */
bool lost_snapshot_write(struct replication *replication, int file, uint64_t max_bytes);
/* The same for the slots of replication_save_dropped. Everything is parked. */
bool lost_snapshot_write_slots(struct replication *replication, const uint8_t *slots, int file,
                               uint64_t max_bytes);

/* -- stream_errors.c -- */

/* The stream's command with this name has failed: logs it and acts according to the options. Sets
 * errors.has_diverged if the connection is to be closed. Worker 0. */
void stream_errors_note(struct replication *replication, struct bytes name);
/* Called when the stream has brought commands. If the disk accepts no writes the process ends, or
 * it logs that it continues, depending on replica-ignore-disk-write-errors. */
void stream_errors_check_disk(struct replication *replication);
/* Ends the link, and the history, as errors.has_diverged is set. Worker 0, nothing locked. */
void stream_errors_end_link(struct replication *replication);
/* After such a command no replica may continue from this node's history. Everything is parked. */
void stream_errors_end_history(struct replication *replication);
/* Puts the next try off: this one could not succeed. Worker 0. */
void stream_errors_wait(struct replication *replication);
void stream_errors_forget(struct replication *replication); /* There is a new target. */

/* Starts to receive a snapshot; primary.id and primary.offset are the history that it belongs to.
 * Worker 0. */
void receive_begin(struct replication *replication);
/* Goes on when the primary has proven to be the one we follow, gives up when it does not. */
void receive_check_proof(struct replication *replication);
/* Takes bytes of the snapshot; returns how many were used. */
size_t receive_bytes(struct replication *replication, struct bytes bytes);
/* The snapshot has arrived, and nothing was given up for it yet. Worker 0. */
bool receive_has_given_up_nothing(const struct replication *replication);
/* Cancels receiving or loading. Worker 0. */
void receive_abort(struct replication *replication);
/* To be called when no worker runs any more: waits for the threads that load. */
void receive_deinit(struct replication *replication);

/* -- acks.c: replies that wait for replicas -- */

void acks_init(struct replication *replication);
void acks_start(struct replication *replication); /* The data is loaded. */
/* Asks the replicas for an acknowledgement of this offset. Not while writes are paused: the replica
 * that takes over expects that nothing enters the stream then. Replicas acknowledge by themselves
 * once a second. */
void acks_ask(struct replication *replication, uint64_t offset);
/* Everything is parked. */
void acks_apply_options(struct replication *replication);
/* Replicas have come or gone, or time has passed. */
void acks_count_replicas(struct replication *replication);
void acks_advance(struct replication *replication); /* A replica has acknowledged something. */
/* Replies that wait on a primary that becomes a replica will never be true. Everything is parked. */
void acks_change_role(struct replication *replication, bool is_replica);
void acks_tick(struct replication *replication); /* Some replies may have waited for too long. */

/* -- confirmation.c: the in-sync set of a cluster -- */

void confirmation_init(struct replication *replication);
void confirmation_deinit(struct replication *replication);
void confirmation_tell_facts(const struct replication *replication); /* They have changed. */
/* Sets the gate's confirmed offset. True: it has risen. The lock is held. */
bool confirmation_advance(struct replication *replication);
/* Whether confirmed writes depend on other nodes. */
bool confirmation_awaits_replicas(const struct replication *replication);
/* Tells the primary this replica's incarnation soon, if it has one. Any thread. */
void confirmation_introduce(struct replication *replication);
void confirmation_read_position(struct replication *replication, struct snapshot_replication *out);

/* -- wait.c, failover.c, info -- */

/* An acknowledgement came: answers the waiters that have enough of them. */
void waiters_check(struct replication *replication);
/* Frees a waiter that is in no list (NULL is allowed): its client has disconnected, or was already
 * answered. */
void waiter_drop(struct waiter *waiter);
/* Tells a waiter of replication_tell_first that the replicas will not have what it waits for. */
void waiter_refuse_telling(struct replication *replication, struct waiter *waiter);
/* Once a second: frees waiters whose clients have disconnected. */
void waiters_tick(struct replication *replication);
void failover_tick(struct replication *replication);
/* The answer to PSYNC … FAILOVER has come. Worker 0. */
void failover_answered(struct replication *replication, bool is_accepted);
void failover_end(struct replication *replication);

/* -- commands, by file -- */

void replication_command_replicaof(struct command_context *context);
void replication_command_role(struct command_context *context);
void replication_command_psync(struct command_context *context);
void replication_command_replconf(struct command_context *context);
void replication_command_wait(struct command_context *context);
void replication_command_waitaof(struct command_context *context);
void replication_command_failover(struct command_context *context);

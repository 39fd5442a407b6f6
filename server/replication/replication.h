/* Replication: following a primary, and serving replicas, by the PSYNC protocol.
 *
 * Every node has a history: a replication id and an offset, kept by the journal. A replica copies
 * its primary's stream into its own journal byte for byte and applies it. A primary sends the
 * journal to a replica that continues from an offset it still has (partial synchronisation), or
 * starts a snapshot for one that can't (full synchronisation). After a promotion the old id stays
 * valid up to the offset of the change, so the other replicas continue without a full
 * synchronisation.
 *
 * Words: *primary link* - this node's connection to its primary; *replica link* - a client that has
 * sent PSYNC; *history* - (replication id, offset); *second id* - the id of the history from which
 * the current one branched off.
 *
 * Threads: the primary link and its timers run on worker 0's loop, a replica link on the worker of
 * its client. Roles change only while everything is parked. Figures are published as atomics, so
 * that the node's thread reads them without waiting.
 *
 * Source: docs/internals/spec/replication.md.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/command/command.h"
#include "server/config/config.h"
#include "server/config/option.h"
#include "server/dispatch/context.h"
#include "server/metrics/metric.h"
#include "server/net/network.h"
#include "server/snapshot/snapshot.h"

struct module;
struct replication;

/* The address of a primary; an empty host means none. */
struct replication_target {
    char host[256];
    uint16_t port;
};

enum replication_diskless_load {
    DISKLESS_LOAD_DISABLED, /* Through the dump file; the old data goes before the new is loaded. */
    DISKLESS_LOAD_ON_EMPTY, /* From the socket when there is nothing to lose. */
    DISKLESS_LOAD_SWAP,     /* From the socket, beside the old data. */
    DISKLESS_LOAD_FLUSH,    /* From the socket, when the old data has gone. */
};

/* propagation-error-behavior. */
enum replication_error_behavior {
    ERROR_BEHAVIOR_RESYNC, /* The link ends, and a full synchronisation follows. */
    ERROR_BEHAVIOR_IGNORE, /* The replica continues although its data may differ. */
    ERROR_BEHAVIOR_PANIC,  /* The process ends, also when a command of its own log fails. */
    ERROR_BEHAVIOR_PANIC_ON_REPLICAS,
};

struct replication_options {
    /* replicaof: first the configured primary, then the current one. */
    struct replication_target target;
    char *primary_user;         /* masteruser */
    struct buffer primary_auth; /* masterauth */
    char *compression;          /* repl-compression, as it was spelled. */
    bool serves_stale_data;
    bool is_read_only;
    bool is_diskless_sync;
    uint64_t diskless_delay_s;
    uint64_t diskless_max_replicas;
    int diskless_load;          /* enum replication_diskless_load */
    int error_behavior;         /* enum replication_error_behavior */
    bool removes_sync_files;    /* rdb-del-sync-files */
    bool gathers_writes;        /* repl-disable-tcp-nodelay */
    bool ignores_disk_errors;   /* replica-ignore-disk-write-errors */
    bool uses_dual_channel;     /* dual-channel-replication-enabled */
    bool uses_rdb_channel;      /* repl-rdb-channel */
    bool redis_has_modules;     /* redis-replicas-have-modules */
    bool slows_writers;         /* repl-throttling-enabled */
    uint64_t sync_buffer_limit; /* replica-full-sync-buffer-limit */
    uint64_t ping_period_s;
    uint64_t timeout_s;
    uint64_t backlog_size;
    uint64_t backlog_ttl_s;
    uint64_t priority;
    bool is_announced;
    char *announce_ip;
    uint64_t announce_port;
    uint64_t min_replicas;
    uint64_t min_replicas_max_lag_s;
    bool confirms_writes;
    uint64_t acks_wanted;     /* min-replicas-to-ack */
    uint64_t acks_timeout_ms; /* min-replicas-to-ack-timeout */
    uint64_t lost_found_limit;
};
#define NO_IN_SYNC_SET_TEXT "only a cluster has in-sync sets; without one use min-replicas-to-ack"
extern const struct option replication_option_rows[];
extern const uint32_t replication_option_count;
config_apply replication_apply_options; /* Context: struct command_modules. */
extern const struct module replication_module;

/* REPLICAOF, SLAVEOF, ROLE, PSYNC, SYNC, REPLCONF, WAIT, WAITAOF, FAILOVER. */
extern const struct command replication_commands[];

/* Takes over the history of the loaded data (spec 9): as the place to continue from when this node is
 * going to follow a primary, else as second id. Restored data gets a history that no other server can
 * continue. `dump` is what a dump file carried. Call it once, before the module starts. The world is
 * stopped. */
struct loaded_data;
void replication_take_loaded(struct replication *replication, const struct loaded_data *data,
                             const struct snapshot_replication *dump);

struct failback_plan {
    void (*force_failover)(void *arg); /* Called on worker 0. */
    void *arg;
    uint64_t stopped_ago_ms; /* See cluster_plan_failback. */
    uint64_t node_timeout_ms;
    uint64_t failover_timeout_ms;
};

/* This replica has restored files, and was the primary until its stop. Before it synchronises, it
 * checks whether it should be the primary again. The world is stopped. */
void replication_plan_failback(struct replication *replication, const struct failback_plan *plan);

/* For the snapshotter: the history at the moment a pass begins. The world is stopped. */
void replication_read_history(void *replication, struct snapshot_replication *out);

extern const struct metric_group *const replication_metrics[]; /* Their state is the replication. */
/* The memory of the stream, in bytes. Any thread. */
struct replication_memory {
    uint64_t backlog_bytes;
    uint64_t replica_bytes;     /* The links of replicas, and what they lack beyond the backlog. */
    uint64_t sync_buffer_bytes; /* What this replica has received, and not applied yet. */
    uint64_t stream_bytes;      /* All of these but the links themselves. */
};
struct replication_memory replication_memory(struct replication *replication);
/* Bytes from the primary, and to replicas, since the start or the last reset. */
struct replication_traffic {
    uint64_t input_bytes;
    uint64_t output_bytes;
};
struct replication_traffic replication_traffic(const struct replication *replication);

/* For a shutdown, with writes paused. Remembers the current offset as what the replicas must have,
 * and asks them for an acknowledgement. The world is stopped. */
void replication_prepare_end(struct replication *replication);
/* True when each has said that it has that much. A replica that is still being synchronised, or has
 * not said anything yet, has not. Any thread. */
bool replication_caught_up(struct replication *replication);
/* Logs the replicas that lack data. The world is stopped. */
void replication_report_end(struct replication *replication);
/* The offset of replication_prepare_end. */
uint64_t replication_end_offset(const struct replication *replication);
/* In a cluster: orders this replica to take over. The world is stopped. */
void replication_hand_over(struct replication *replication, struct bytes node_id);

/* "host:port" of the primary. Workers may read it while they run commands: it changes only while
 * all are parked. */
void replication_primary_address(const struct replication *replication, char *out, size_t size);

/* What REPLICAOF with these arguments would do. Any thread. */
enum role_order replication_classify_order(const struct replication *replication,
                                           const struct bytes *argv);

/* Whether a sentinel monitors this server: sentinels subscribe to a channel of it. In a turn. */
bool replication_has_sentinels(const struct replication *replication);

/* Whether a long command has held up the primary's stream, and the rest of it is not applied yet. A promotion
 * waits for that, or it would lose writes that this replica has received. Any thread. */
bool replication_is_held_up(const struct replication *replication);

/* -- for the cluster's adapter -- */

/* Follows this primary from now on: drops the present primary link, sets the role and starts to
 * connect. `full_resync` forgets the cached history. Following the same address again is no change.
 * `ip` is copied. The world is stopped. */
void replication_follow(struct replication *replication, const char *ip, uint16_t port,
                        bool full_resync);
/* Names the primary that a node of a cluster will follow after it has loaded its files. INFO and ROLE
 * show it meanwhile. An empty `ip` ends that. Before the workers start, or with everything parked. */
void replication_expect_primary(struct replication *replication, const char *ip, uint16_t port);
/* replication_follow in a cluster, where the bus also chooses the transport. Another transport is a change. */
void replication_follow_member(struct replication *replication, const char *ip, uint16_t port,
                               bool uses_tls, bool full_resync);

/* What the cluster knows of this replica's data: see struct bus_copy_view. Any thread. */
void replication_note_copy(struct replication *replication, bool has_left_shard,
                           bool has_other_copy);
void replication_note_contained(struct replication *replication, bool is_contained);

/* Saves the keys of these slots in lost+found/, before the caller deletes them. `slots` has a bit
 * for each slot; NULL: all. The world is stopped. */
void replication_save_dropped(struct replication *replication, const uint8_t *slots);
/* Saves all keys there after replication_follow, in place of what a full synchronisation would save. */
void replication_save_unserved(struct replication *replication);
/* Moves a dump file there: see snapshot_guard_dump. Any thread. */
void replication_keep_dump(void *replication, int folder, const char *name);
/* For a room_maker: deletes one file in lost+found/, so that `file` can grow. */
bool replication_free_space(void *replication, int file);

/* True without save points and without an append-only file. */
bool replication_is_volatile(const struct replication *replication);

/* A replica has deleted its data: nobody may continue its history, neither from here nor from a
 * file. If this server is promoted before it has new data, the history starts anew. The world is
 * stopped.
 */
void replication_drop_history(struct replication *replication);

/* A client's command has put something into the stream that replicas are to know before it takes
 * effect here. Its session, which the handler has blocked (SESSION_BLOCKED_WAIT), waits until all
 * replicas have it that are online and have not failed.
 *
 * fn is called once, on the session's worker, and frees `arg`: with is_told false when the time was
 * over first, this server became a replica, or the session was unblocked. Then it answers and calls
 * session_host_unblock; without a session there is nobody to answer. A client that leaves changes
 * nothing: replicas have what it sent, so it takes effect here too. `timeout_ms` 0: waits as long
 * as it takes. */
typedef void replication_told(struct session *session, void *arg, bool is_told);
void replication_tell_first(struct replication *replication, const struct session *session,
                            uint64_t timeout_ms, replication_told *fn, void *arg);

/* Asks for each replica whether the cluster holds it for failed; `node_id` is empty when it has not
 * named itself. `has_failed` must not call replication. */
void replication_note_failed(struct replication *replication,
                             bool (*has_failed)(void *arg, struct bytes node_id), void *arg);

/* Whether each of this cluster node's replicas names its node id. A link without one is then a
 * tool's. Any thread. */
void replication_require_node_ids(struct replication *replication, bool is_required);

/* Whether a replica follows slot moves: Valkey's from 8.0 on, and ours. Those that synchronise or
 * hang count, too. */
bool replication_can_tell_slots(struct replication *replication);

/* Whether no reader of the stream would fail on CLUSTER SETSLOT. */
bool replication_all_know_setslot(struct replication *replication);

/* In the stream, our replicas run the command behind these words. Other servers only acknowledge,
 * provided that the command has an odd number of words. */
#define REPLICATION_PRIVATE_PREFIX "REPLCONF", "GETACK", "*", "DUNLIN"

/* Whether no replica would fail on VRESTORE in the stream. */
bool replication_all_know_vrestore(struct replication *replication);

/* Writes are about to be paused for a manual failover: asks for the acknowledgements that replies
 * wait for, so that clients get them before another node is the primary. The world is stopped. */
void replication_before_pause(struct replication *replication);
/* Whether a held reply or a WAIT may depend on something that the replicas have yet to send. A planned
 * failover waits for that with its writes paused, but at most so long. Any thread. */
bool replication_owes_replies(struct replication *replication);
enum { REPLICATION_DRAIN_MAX_MS = 2000 };
/* The tracker's lease has changed: resumes the replies and commands that wait for it. Any thread. */
void replication_note_lease(struct replication *replication);
/* Whether this is a primary of a cluster whose writes are paused for a failover or a shutdown. In a turn. */
bool replication_is_handing_over(const struct replication *replication);

/* The cluster's name for this node; it is sent to the primary with the next connection. Everything
 * is parked. */
void replication_name_node(struct replication *replication, struct bytes node_id);

/* Becomes a primary: the second id is the one we followed, a new id begins, everything received
 * whole is applied. No change on a primary. The world is stopped. */
void replication_promote(struct replication *replication);
/* For a replica that takes over at its primary's request: schedules a save, so that a restart does
 * not serve an older dump. Only with save points and without an append-only file. Everything is
 * parked. */
void replication_renew_dump(struct replication *replication);

/* Ends the waits of blocked clients if this node is a replica for good. During a FAILOVER it may
 * still become the primary again, so they go on waiting. Everything parked. */
void replication_release_blocked(struct replication *replication);

/* In a cluster another server may have taken the primary's address. A snapshot replaces this node's
 * data only after the bus has received an answer from the primary to a question that was sent at
 * `mono_ms`, after the connection was made; 0: not yet. `is_gone`: it is another server, so no
 * connection is wanted. Any thread. */
void replication_prove_primary(struct replication *replication, uint64_t mono_ms, bool is_gone);

/* The bus reads the facts and decides on this node's role between these two calls. Meanwhile no full
 * synchronisation begins to delete the data, and none does afterwards if the node `is_primary`: its
 * promotion may have to wait for the disk. Any thread. */
void replication_begin_decision(struct replication *replication);
void replication_end_decision(struct replication *replication, bool is_primary);

/* While this is true, replicas can't synchronise with this node: its data may be older than theirs
 * and must not replace it. Any thread. */
void replication_refuse_replicas(struct replication *replication, bool is_refusing);

/* The cluster knows so many replicas of this node. When all of them are here, a snapshot does not
 * wait for more. Any thread. */
void replication_expect_replicas(struct replication *replication, uint32_t count);

/* While this is true, min-replicas-to-ack counts as 0. Any thread. */
void replication_waive_acks(struct replication *replication, bool is_waived);

/* Calls `changed` when we have been synchronised with a primary, and when the end of that
 * connection has been reached: all that came before it is applied. Everything may be parked, so it
 * only posts. Set it during the start. */
void replication_on_link_changed(struct replication *replication, void (*changed)(void *arg),
                                 void *arg);

/* The figures that the bus and CLUSTER need. Any thread; never waits. */
struct replication_facts {
    uint64_t idle_bytes; /* Pings and the like at the end of the history. */
    struct history_point {
        uint64_t id; /* A digest of the replication id; 0: none. */
        uint64_t offset;
    } history, parent;
    uint64_t offset;                /* Produced as a primary, applied as a replica. */
    bool replicates;                /* A primary is configured. */
    bool primary_link_up;           /* Synchronised and connected. */
    bool primary_was_up;            /* It has been at some time since we follow it. */
    uint64_t primary_heard_mono_ms; /* When the last of a primary's stream came; 0: not yet. */
    bool data_are_incomplete;       /* The old data have gone for a snapshot that is not loaded. */
    /* A snapshot waits for replication_prove_primary of this; 0: no. */
    uint64_t awaits_proof_mono_ms;
    uint64_t stream_number; /* Grows whenever a primary's stream begins. */
};
void replication_facts_read(const struct replication *replication, struct replication_facts *out);
/* On a replica with appendfsync always: how many bytes before `offset` are not durable. Otherwise 0. Any
 * thread. */
uint64_t replication_unsynced_bytes(const struct replication *replication, uint64_t offset);
/* On a replica: a number that changes while commands of the stream run, but not while they wait or
 * hang. 0: none runs. Any thread. */
uint64_t replication_applying_us(const struct replication *replication);
/* The same, but it also changes when a part of a command arrives, and is not reset. */
uint64_t replication_stream_progress(const struct replication *replication);

/* -- standby clusters -- */

/* Sets the bits of admission that follow from role, link and options. */
void replication_update_admission(struct replication *replication);
/* On a primary: a follower can read the stream from here on, and replicas acknowledge this offset.
 * Everything is parked. */
void replication_begin_stream(struct replication *replication);
/* How many followers read this node's stream. Any thread. */
uint32_t replication_follower_count(struct replication *replication);
/* Tells followers that some keys of the slot may be on another node from here on. */
void replication_note_open_slot(struct replication *replication, struct bytes slot);

/* -- confirmed writes in a cluster (confirmation.c) -- */

/* The link of a replica that has acknowledged something since its synchronisation. */
struct replication_link {
    uint64_t id;          /* Never 0. A later connection has a higher one. */
    char node_id[41];     /* "": the replica has not named itself. */
    uint64_t incarnation; /* As its last acknowledgement says; 0: that named none. */
    uint64_t ack_offset;
    uint64_t ack_mono_ms;
};
/* Calls `take` for each. It must not call replication. Any thread. */
void replication_list_links(struct replication *replication,
                            void (*take)(void *arg, const struct replication_link *link),
                            void *arg);

/* The offset that a replica with all data acknowledges: if the stream ends with a GETACK, the
 * replica answers with the offset before it. Any thread. */
uint64_t replication_full_offset(struct replication *replication);

/* A link that confirmed writes wait for, and an offset that it is known to have acknowledged. */
struct awaited_link {
    uint64_t id;
    uint64_t ack_offset;
};
/* From now on a write is confirmed when it ends at or before `limit_offset` and all these links have
 * acknowledged it. A link that closes keeps its offset. Any thread, one at a time. */
void replication_await(struct replication *replication, const struct awaited_link *links,
                       uint32_t count, uint64_t limit_offset);

/* Sets the function that is called when a link or an incarnation has come or gone, or replies have
 * begun or ceased to wait for replicas. It only posts. Set it while no worker runs; NULL: none. */
void replication_on_facts_changed(struct replication *replication, void (*changed)(void *arg),
                                  void *arg);
/* While this is true, it is also called for each acknowledgement. Any thread. */
void replication_report_acks(struct replication *replication, bool is_reporting);

/* Asks the replicas to acknowledge all that was written. Any thread. */
void replication_ask_acks(struct replication *replication);

/* The number that this replica names in its acknowledgements; 0: none. Any thread. */
void replication_set_incarnation(struct replication *replication, uint64_t incarnation);

/* What snapshots say of their place in the shard's history, as for journal_set_position. Any
 * thread. */
void replication_set_position(struct replication *replication, uint64_t term_id, uint64_t offset);

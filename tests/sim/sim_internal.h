/* The simulation's data, shared by its files.
 *
 * A *key* stands for all keys of some slots, and its value is the last write to it. Each shard has a
 * *home key*, whose slots never move. A few more keys move between the shards.
 */
#pragma once

#include "clusterbus/bus.h"
#include "clusterbus/outbox.h"
#include "server/base/buffer.h"
#include "server/base/rng.h"
#include "server/lifecycle/core/startup.h"
#include "server/migration/core/core.h"
#include "tests/sim/lasting.h"
#include "tests/sim/load.h"
#include "tests/sim/sim.h"

#define START_MONO_MS 1000u
#define START_WALL_MS UINT64_C(1700000000000)
#define FIRST_PORT 7000u
#define BUS_PORT_OFFSET 10000u
#define TRACE_LINES 400u
#define TRACE_CAP 256u
#define SIM_LOST_MAX 64u
#define ORDER_MS 6000u /* The limit for a manual failover. */
#define PLACES (SIM_NODES_MAX * 2u)
#define NOBODY UINT32_MAX
#define NO_SHARD UINT32_MAX
#define SMALL_CLUSTER_MAX 16u /* Checks that take quadratic time run up to this size. */
#define LOG_WRITES_MAX 256u
#define REPLIES_MAX 16u
#define ANSWERS_MAX 32u
#define LINKS_MAX 32u /* Of replicas, at one server. */
#define VIEWS_KEPT 64u
#define VOTES_KEPT 1024u

/* The keys before the home keys move atomically, and MIGRATED_KEY also key by key. */
enum { MIGRATED_KEY = 2, MOVING_KEYS, HOME_VALUE = MOVING_KEYS };

enum event_type {
    /* Of the world. */
    EVENT_RESTART,
    EVENT_FAULT,
    EVENT_AIMED_FAULT, /* At `node`, which is in the middle of something. */
    EVENT_PARTITION_ENDS,
    EVENT_RELAPSE, /* The periodic sickness of `node` begins again. */
    EVENT_MOVES,
    EVENT_LOAD,
    /* Of a process. They wait while it is paused, and end with it. */
    EVENT_TICK,
    EVENT_INPUT,    /* `index` is an input type without arguments. */
    EVENT_DIALLED,  /* `index` is a connection; */
    EVENT_ACCEPTED, /* the same; */
    EVENT_DELIVER,  /* twice a connection plus its end; */
    EVENT_CLOSED,   /* the same. */
    EVENT_FOUND,    /* `index` is an address that a name resolves to. */
    EVENT_LOG_WRITTEN,
    EVENT_CONF_SYNCED,
    EVENT_EXIT,      /* If a stopping node may. `index` is the time until its restart. */
    EVENT_HAND_OVER, /* A primary checks its hand-over's progress. `index` as before. */
    EVENT_TAKE_OVER, /* Its order arrives. `index` is the stream. */
    EVENT_CLIENT,
    EVENT_REPLICATE,
    EVENT_STREAM_DATA, /* `index` is a stream, here and below. */
    EVENT_STREAM_ACK,
    EVENT_STREAM_CLOSED,
};

struct event {
    uint64_t at_ms;
    uint64_t order; /* Events with the same time happen in the order of their creation. */
    enum event_type type;
    uint32_t node;
    uint32_t index;
    uint32_t life; /* The node's life: the number of its start. */
    struct bus_packet *packet;
};

/* A connection of the bus. */
struct conn {
    uint32_t ends[2]; /* The node that connected, and the one that accepted. */
    uint32_t lives[2];
    uint64_t links[2];
    bool is_open[2];
    bool is_accepted;
    bool has_delivered;
    bool is_blocked[2];        /* A large segment from this end never arrives, nor does the rest. */
    uint64_t busy_until_ms[2]; /* Messages from this end arrive in order. */
};

/* ---- Data ---- */

struct value {
    uint32_t write; /* 0: the key does not exist. */
    enum slot_label label;
    uint64_t offset; /* Where its last change ends. */
};

/* A shard's history up to a moment. Each time that a node begins to lead, the history gets a new
 * branch: a replication id. */
struct data_set {
    uint32_t shard;   /* The shard of the home key; NO_SHARD: none. */
    uint64_t branch;  /* 0: none. */
    uint64_t parent;  /* The branch from which this one started, */
    uint64_t left_at; /* and at which offset. */
    uint64_t offset;
    struct value values[MOVING_KEYS + 1];
};

struct data_file {
    bool exists;
    struct data_set data;
    struct bus_position position;
    enum startup_order order; /* While the append-only file waits for its first base. */
};

/* A connection of replication. Its id is its index, from 1 on. At most one message is on its way in
 * each direction. */
struct stream {
    uint32_t primary, primary_life;
    uint32_t replica, replica_life;
    struct bus_replica_link link; /* As the primary knows it. */
    bool has_acked;
    bool is_open_at_primary, is_open_at_replica;
    bool is_sending, is_acking;
    bool wants_ack; /* The primary has yet to ask for an acknowledgement, */
    bool asks_ack;  /* the question is on its way, */
    bool owes_ack;  /* or it has arrived. */
    struct data_set sent;
    uint64_t unsent_bytes; /* Of that message, if it takes several round trips. */
    uint64_t sent_ack_offset, sent_incarnation;
    uint64_t acked_ms;
};

enum reply_kind {
    REPLY_WRITE,
    REPLY_READ,
    REPLY_RESTORE, /* To MIGRATE, from the target, */
    REPLY_MIGRATE, /* and from the source: the key has left. */
};

/* A reply that waits for confirmation. */
struct reply {
    enum reply_kind kind;
    uint32_t key;
    uint32_t write; /* That it made or saw. */
    uint32_t floor; /* The key's last confirmed write when the command ran. */
    uint32_t era;   /* The key's, at that time. */
    uint64_t offset;
    uint64_t ran_ms;
};

/* A command whose result may come later. */
struct request {
    uint32_t node, life;
    uint64_t ticket;
    enum bus_result result;
    uint64_t epoch;
};

/* A node's side of an atomic move. */
struct move_part {
    bool is_active;
    struct move move;
    uint32_t source;
    uint64_t serial;   /* Of its channel. */
    uint64_t offset;   /* That its replicas are to reach, */
    uint64_t until_ms; /* and until when; 0: it does not wait for them. */
    bool awaits_result;
    struct request request;
    bool owes_reply;
};

/* What a server's process has in memory. */
struct server {
    struct data_set memory;
    bool has_files; /* Its start has got as far as to create those that were missing. */
    bool has_led;   /* It has begun a branch, and has not been a replica since. */
    bool is_serving;
    bool writes_are_paused;
    bool has_readers;
    uint64_t stopping_mono_ms; /* 0: it does not stop. */
    uint64_t hand_over_end_ms; /* When it stops without a successor; 0: it does not hand over. */
    bool has_ordered;          /* A replica, to take over. */
    uint64_t renewed_ms;
    struct reply replies[REPLIES_MAX];
    uint32_t reply_count;
    struct migration_core core;
    struct move_part moves[MOVING_KEYS];
    uint32_t streams[LINKS_MAX]; /* To its replicas. */
    uint32_t stream_count;
    struct bus_replica_link links[LINKS_MAX]; /* For the facts. */
    /* As a replica. */
    bool replicates;
    uint32_t primary;      /* The machine at its primary's address. */
    uint32_t primary_life; /* The process on that machine to which it is connected. */
    uint32_t stream;       /* From that process; 0: it is not linked. */
    uint64_t follow_number;
    uint64_t stream_number;
    uint64_t stream_progress;
    bool needs_full_sync;
    struct bus_history logged; /* The position in its append-only file at the start. */
    bool was_linked;           /* Since the start, to any primary. */
    bool has_synced;           /* With its current primary. */
    uint64_t received_mono_ms;
    uint64_t received_ms;
    uint32_t received_from, received_from_life;
    uint64_t connected_mono_ms; /* 0: no connection. */
    uint64_t sync_ends_ms;      /* 0: no full synchronisation runs. */
    bool is_incomplete;
    bool awaits_proof;
};

struct log_write {
    struct buffer bytes;
    bool replaces;
};

/* A state of nodes.conf. */
struct conf_state {
    uint64_t version;
    struct bus_epochs epochs;
};

struct disk {
    enum sim_files files;
    struct buffer durable; /* nodes.conf as it survives a crash for certain, */
    struct buffer pending; /* and as it may. */
    struct buffer syncing; /* The text that a running fsync covers. */
    struct conf_state durable_state, pending_state, syncing_state;
    uint64_t barrier_version; /* See outbox.h. */
    uint64_t sync_ms; /* How long each fsync takes. 0: nodes.conf is durable within the step. */
    struct data_file data; /* The dump, or what was fsynced of the append-only file. */
    struct buffer log;
    struct log_write log_writes[LOG_WRITES_MAX]; /* A ring; the first is under way. */
    uint32_t first_log_write, log_write_count;
    uint64_t fails_until_ms;
};

struct answer {
    uint64_t ticket;
    enum bus_result result;
    uint64_t epoch;
    uint64_t waited_ticks;
};

/* A node as an applied prefix of the log has it. */
struct standing {
    uint32_t identity; /* The machine's; 0: the node is no member. */
    bool is_in_set, is_in_sync, is_confirming;
    uint64_t term;
};

/* One direction of a machine's link. */
struct pipe {
    uint64_t empty_at_us; /* When its queue will be empty. */
    uint64_t data_bytes;  /* All that it has carried for clients and replication. */
};

struct machine {
    struct sim *sim;
    struct bus *bus; /* NULL while it is down. */
    struct bus_effects effects;
    struct outbox outbox;
    struct rng rng;
    uint32_t life;
    uint32_t identity; /* Grows when the machine gets a new node id. */
    struct node_id id;
    bool speaks_log; /* From its next start on. */
    bool has_foreign_process;
    uint32_t place; /* Its address: a port. */
    uint64_t paused_until_ms;
    struct sim_sickness sickness;
    uint64_t sick_until_ms; /* The end of its present or last period of sickness. */
    uint64_t outage_count;  /* How often its cluster state has changed to fail. */
    bool is_off;            /* Without power it neither refuses nor resets connections. */
    uint32_t island;        /* Machines with the same number can reach each other. */
    uint32_t *out_conns;    /* By number of the outbound link. */
    uint32_t out_count, out_cap;
    uint64_t booted_ms;       /* When its monotonic clock began. */
    uint32_t drift_permille;  /* How much faster that clock runs. */
    uint64_t due_mono_ms;     /* Of its last early tick. */
    uint64_t delivered_count; /* Published messages of other nodes. */
    struct pipe output, input;
    uint64_t cpu_us;
    struct server server;
    struct disk disk;
    struct answer answers[ANSWERS_MAX]; /* A ring of pending and answered commands. */
    uint32_t answer_count;
    struct buffer refusal; /* The text of its last error. */
    uint64_t ordered_ms;   /* When its operator last ordered it to take over. */
    bool is_forced;        /* By such an order with FORCE or TAKEOVER, which may commit late. */
    bool is_forgotten;
    bool has_died_empty;    /* A synchronisation had deleted its data, and it may have said so. */
    uint64_t served_branch; /* When it last led; 0 if it has followed since. */
    uint64_t started_ms;
    bool has_stop_record, had_clean_stop;     /* On its disk; found there at its start. */
    bool has_answered_in_time[SIM_NODES_MAX]; /* Well within the node timeout after its start. */
    bool is_given_up[SIM_NODES_MAX];          /* It has seen the node as failed since then. */
    uint32_t writes_at_start[SIM_NODES_MAX];  /* Each node's last write at that start. */
    uint64_t started_term;                    /* Of its shard, when its process began. */
    bool is_new;                              /* It has lost its folder, and has no job yet. */
    /* Since when it has served without a break, and each node has reached it; 0: not now. */
    uint64_t serving_ms, received_ms[SMALL_CLUSTER_MAX];
    /* For each node: since when it owes this one an answer, and since when it is cut from this one
     * (0: not now); when its last packet came, and when it had last been silent for a node timeout. */
    uint64_t unanswered_ms[SMALL_CLUSTER_MAX], cut_ms[SMALL_CLUSTER_MAX];
    uint64_t heard_ms[SMALL_CLUSTER_MAX], silent_ms[SMALL_CLUSTER_MAX];
    /* What it has sent to other nodes. */
    struct bus_epochs shown;
    bool had_replica[SIM_NODES_MAX]; /* By its own view, when it last led. */
    uint64_t top_claim_epoch;
    uint64_t votes_sent[VOTES_KEPT]; /* The last epoch with each remainder. */
    uint64_t cluster_id;             /* That it has agreed to; 0: none yet. */
    /* Its log. */
    uint64_t generation; /* 0: it has joined none. */
    uint64_t applied_index;
    bool is_log_on;
    uint64_t known_index; /* What this process applied of the last log that was in force. */
    /* The node in the latest view that any node has. */
    struct standing standing;
    struct node_id shard_primary;
    uint64_t elected_ms;        /* When a log last made it the primary of a confirming shard. */
    bool is_in_set_by_election; /* It was outside when it was elected, and has not led since. */
    bool has_lost_data;         /* In a crash, since it last led or joined the set. */
};

/* What clients have had confirmed about a key (confirmed.c). */
struct key {
    uint16_t slot;
    uint32_t confirmed; /* The last write that was confirmed, or that a confirmed read returned. */
    uint64_t confirmed_index; /* A node that has applied this much knows where that write is. */
    /* An exception of invariant 1 begins an era. Older replies guarantee nothing, nor do those of
     * nodes that have applied less than `era_index`. */
    uint32_t era;
    uint64_t era_index;
    uint64_t owned_ms;     /* When a node last had its slot. */
    uint32_t last_write;   /* Confirmed or not. */
    uint32_t acknowledged; /* The last write that has had a reply. */
    bool is_migrating;     /* Key by key. */
    bool is_exempt;        /* An exception has hit that move, so nothing holds until it ends. */
    bool has_owner;
    struct node_id owner;         /* In the latest view. */
    uint64_t written_ms, read_ms; /* When the last commands ran that were answered. */
    uint32_t written_by;          /* The node that answered that write. */
};

/* The log of a cluster, as all its nodes together show it. */
struct log_record {
    uint64_t generation; /* The last that came into force, */
    uint64_t ended;      /* and the last that a node has left. */
    uint64_t top_index;
    bool has_old_owners; /* The node that reported top_index had not shown that entry yet. */
    struct {
        uint64_t generation, index;
        struct standing standings[SMALL_CLUSTER_MAX];
    } views[VIEWS_KEPT];
};

/* Slots that a node has owned under an epoch. */
struct claim {
    uint64_t epoch;
    uint32_t node;
    uint8_t slots[BUS_SLOT_BYTES];
};

struct parcel {
    uint64_t arrives_ms;     /* 0: there is none. */
    struct move_input input; /* CAUGHT_UP and DRAINED carry the key's value, and come back. */
};

/* The connection of an atomic move. It has one request or its reply on the way. */
struct channel {
    uint64_t serial;
    uint32_t target, target_life;
    struct parcel request, reply;
    bool is_reset;
    bool is_claimed; /* By the target, without a log. */
};

enum migration_step {
    MIGRATION_NONE,
    MIGRATION_IMPORTING,
    MIGRATION_MIGRATING,
    MIGRATION_RESTORE,
    MIGRATION_DELETE,
    MIGRATION_ASSIGN_TARGET,
    MIGRATION_ASSIGN_SOURCE,
};

/* The tool that moves MIGRATED_KEY key by key. */
struct migration {
    enum migration_step step;
    bool is_waiting; /* For the end of that step. */
    uint64_t until_ms;
    struct request request;
    uint32_t source_shard, target_shard;
    uint32_t blocked, blocked_life; /* The node that runs MIGRATE; NOBODY: none does. */
    uint64_t asked_ms;              /* When the command ran whose reply it waits for. */
    bool has_reply;
    bool has_sent; /* MIGRATE has run. */
    bool has_left; /* The source sends clients to the target. */
};

struct sim {
    struct sim_options options;
    struct rng rng;
    uint64_t now_ms;
    uint64_t next_order;
    struct event *heap;
    uint32_t heap_len, heap_cap;
    struct machine *machines;
    struct bus_config config;
    struct {
        uint64_t packets, files, effects;
    } digest;
    /* The network. */
    struct conn *conns;
    uint32_t conn_count, conn_cap;
    struct stream *streams;
    uint32_t stream_count, stream_cap;
    uint32_t places[PLACES];                   /* The machine at each, or NOBODY. */
    bool is_cut[SIM_NODES_MAX][SIM_NODES_MAX]; /* From one machine to another. */
    bool partitions_reject;
    uint64_t partition_until_ms;
    struct lossy_link {
        uint32_t ends[2];
        uint32_t loss_permille;
    } lossy_link;
    struct sim_link_speed link_speed;
    struct sim_load load;
    uint32_t loaded_count; /* Of shards. */
    /* Faults. */
    bool has_faults;
    bool had_faults;
    bool may_lose_writes; /* See sim_allow_loss. */
    uint32_t loss_permille, duplicate_permille, reorder_permille, torn_permille;
    uint32_t delay_max_ms, fsync_max_ms;
    uint64_t disturbed_ms;    /* When packets or writes of the log were last lost or slow. */
    uint64_t ping_dropped_ms; /* When a partition last dropped a PING or a PONG. */
    bool is_confirming_off;   /* The operator has switched it off for a while. */
    bool may_end_log;         /* Something has happened that is a reason for it. */
    struct node_id lost_ids[SIM_LOST_MAX];
    uint32_t lost_count;
    bool may_need_force; /* A primary has lost its folder when no election was certain. */
    /* Data. */
    bool has_no_keys; /* New nodes, before sim_settle. */
    uint64_t branch_count;
    uint32_t *parents; /* For each write, from 1 on: the value that it replaced. */
    uint32_t write_count, write_cap;
    uint32_t
        empty_starts[SIM_NODES_MAX]; /* The number of writes at each shard's last empty start. */
    struct key keys[MOVING_KEYS + SIM_NODES_MAX];
    bool has_steady_clients; /* They write at every tick. */
    uint64_t probe_ms;       /* Clients read each key that was not read since then. */
    struct log_record logs[2];
    bool has_taken_epoch; /* By TAKEOVER, without a vote: two nodes may have the same. */
    struct claim *claims;
    uint32_t claim_count, claim_cap;
    /* Moves. */
    bool has_moving_keys;
    bool begins_moves;
    bool has_moved_without_log;
    struct channel channels[SMALL_CLUSTER_MAX][MOVING_KEYS]; /* By source. */
    struct migration migration;
    /* Results. */
    struct sim_counts counts;
    bool is_broken;
    char failure[512];
    char (*trace)[TRACE_CAP];
    uint64_t trace_count;
    sim_observer *observe; /* May be NULL. */
    void *observer;
};

/* ---- sim.c: time and events ---- */

void sim_trace(struct sim *sim, uint32_t node, const char *format, ...) PRINTF_LIKE(3, 4);
/* Reports a failed invariant and ends the run. */
void sim_fail(struct sim *sim, const char *format, ...) PRINTF_LIKE(2, 3);
/* Notes why a goal is not reached yet, for sim_failure_view. Returns false. */
bool sim_not_yet(struct sim *sim, const char *format, ...) PRINTF_LIKE(2, 3);
bool sim_happens(struct sim *sim, uint32_t permille);
void sim_add_event(struct sim *sim, struct event event);
/* An event for the node's present process. */
void sim_plan(struct sim *sim, uint32_t node, enum event_type type, uint32_t index,
              uint64_t after_ms);

static inline uint32_t sim_draw(struct sim *sim, uint64_t bound) {
    return (uint32_t)rng_below(&sim->rng, bound);
}

static inline uint32_t sim_any_node(struct sim *sim) {
    return sim_draw(sim, sim->options.node_count);
}

static inline uint32_t sim_cluster_size(const struct sim *sim) {
    uint32_t count = sim->options.cluster_count;
    return count > 1 ? sim->options.node_count / count : sim->options.node_count;
}

static inline bool sim_in_same_cluster(const struct sim *sim, uint32_t a, uint32_t b) {
    return a / sim_cluster_size(sim) == b / sim_cluster_size(sim);
}

static inline struct bytes sim_id_of(const struct sim *sim, uint32_t node) {
    return bytes_of(sim->machines[node].id.text, NODE_ID_LENGTH);
}

static inline bool sim_is_alive(const struct sim *sim, uint32_t node, uint32_t life) {
    return sim->machines[node].bus != NULL && sim->machines[node].life == life;
}

static inline bool sim_is_awake(const struct sim *sim, uint32_t node) {
    return sim->machines[node].bus != NULL && sim->machines[node].paused_until_ms <= sim->now_ms;
}

/* The home key of a shard in this node's cluster. */
static inline uint32_t sim_home_key(const struct sim *sim, uint32_t node, uint32_t shard) {
    return MOVING_KEYS + node - node % sim_cluster_size(sim) + shard;
}

static inline struct value *sim_value(const struct sim *sim, uint32_t node, uint32_t key) {
    return &sim->machines[node].server.memory.values[key < MOVING_KEYS ? key : HOME_VALUE];
}

/* At first the slots are divided in equal ranges: shard 0 has the first. */
static inline uint32_t sim_shard_of_slot(const struct sim *sim, uint16_t slot) {
    return (uint32_t)(((uint64_t)slot + 1) * sim->options.primary_count - 1) / BUS_SLOT_COUNT;
}

/* Every third slot has a part of a home key. */
static inline bool sim_slot_has_keys(uint16_t slot) {
    return slot % 3 == 0;
}

/* ---- machine.c: a process and its bus ---- */

struct bus_now sim_now_of(const struct sim *sim, uint32_t node);
void sim_start(struct sim *sim, uint32_t node);
/* Like sim_crash, but the machine falls silent and loses what was not fsynced. */
void sim_power_off(struct sim *sim, uint32_t node);
void sim_restart_in(struct sim *sim, uint32_t node, uint64_t after_ms);
/* The process may die in any step. Not to be called while a step's effects are carried out. */
enum bus_result sim_step(struct sim *sim, uint32_t node, const struct bus_input *input);
void sim_on_tick(struct sim *sim, uint32_t node);
/* Gives a command and does not wait. */
struct request sim_command(struct sim *sim, uint32_t node, struct bus_command what);
/* Fills in the result, if it has come. That of a process which has died is BUS_NO_MAJORITY. */
bool sim_has_result(const struct sim *sim, struct request *request);
/* These run the simulation until the result has come, so an event must not call them. */
bool sim_await(struct sim *sim, struct request *request);
enum bus_result sim_order(struct sim *sim, uint32_t node, struct bus_command what);
uint64_t sim_key_count(const struct data_set *data); /* Without the copies that a move has made. */
bool sim_owns(const struct sim *sim, uint32_t node, uint16_t slot);
/* The shard whose home key is in the node's own slots; NO_SHARD: none. */
uint32_t sim_shard_led(const struct sim *sim, uint32_t node);
/* The running node that owns the slot, by the highest epoch if several say so; or NOBODY. */
uint32_t sim_owner_of(const struct sim *sim, uint16_t slot);
uint32_t sim_primary_of(const struct sim *sim, uint32_t shard); /* In the first cluster. */

/* ---- digest.c ---- */

void sim_digest_step(struct sim *sim, uint32_t node, const struct bus_input *input);
void sim_digest_file(struct sim *sim, struct bytes nodes_conf);

/* ---- network.c: the bus's connections ---- */

uint16_t sim_type_of(struct bytes packet); /* Packed or not. */
uint64_t sim_delay_ms(struct sim *sim);
bool sim_passes(const struct sim *sim, uint32_t from, uint32_t to); /* In this direction. */
bool sim_reaches(const struct sim *sim, uint32_t a, uint32_t b);    /* In both. */
void sim_join(struct sim *sim);                                     /* Ends all partitions. */
/* Carries out the effects on links that need not wait for the disk. */
void sim_flush_outbox(struct sim *sim, uint32_t node);
void sim_close_links(struct sim *sim, uint32_t node); /* Its process has ended. */
void sim_reset_links(struct sim *sim, uint32_t node); /* Some of them, at both ends. */
void sim_look_up(struct sim *sim, uint32_t node);
void sim_on_network(struct sim *sim, const struct event *event);

/* ---- disk.c: nodes.conf, the log's file, and the data's file ---- */

/* False: the process has died in the write. */
bool sim_persist(struct sim *sim, uint32_t node, const struct bus_effect *persist);
void sim_on_conf_synced(struct sim *sim, uint32_t node);
bool sim_is_syncing(const struct disk *disk);
bool sim_awaits_barrier(const struct disk *disk);
void sim_write_log(struct sim *sim, uint32_t node, const struct bus_effect *effect);
void sim_on_log_written(struct sim *sim, uint32_t node);
void sim_note_full_sync(struct sim *sim, uint32_t node);
void sim_save(struct sim *sim, uint32_t node); /* Writes a dump, or fsyncs the append-only file. */
void sim_save_if_due(struct sim *sim, uint32_t node);
/* Decides what the files keep. To be called while the bus still exists. */
void sim_crash_disk(struct sim *sim, uint32_t node);
/* Fills the server's memory, and returns the input that reports this to the bus. */
struct bus_input sim_load(struct sim *sim, uint32_t node);
/* These need a node that is down. */
void sim_lose_log_file(struct sim *sim, uint32_t node);
void sim_lose_data_file(struct sim *sim, uint32_t node);
void sim_lose_notes(struct sim *sim, uint32_t node);
void sim_lose_all_files(struct sim *sim, uint32_t node);
void sim_disk_deinit(struct disk *disk);

/* ---- server.c: roles and replication ---- */

void sim_read_facts(struct sim *sim, uint32_t node, struct bus_facts *out);
void sim_follow(struct sim *sim, uint32_t node, const struct bus_effect *effect);
void sim_stop_following(struct sim *sim, uint32_t node);
void sim_lead(struct sim *sim, uint32_t node);
void sim_fill(struct sim *sim, uint32_t node); /* A new primary gets its first keys. */
/* Changes a key on a primary, and sends that to its replicas. */
void sim_set_value(struct sim *sim, uint32_t node, uint32_t key, uint32_t write);
void sim_delete_keys(struct sim *sim, uint32_t node, const uint8_t *slots);
void sim_ask_acks(struct sim *sim, uint32_t node);
void sim_replicate(struct sim *sim, uint32_t node); /* Connects, synchronises, times out. */
void sim_close_streams(struct sim *sim, uint32_t node);
void sim_on_stream(struct sim *sim, const struct event *event);

/* ---- clients.c: commands, and the confirmation of their replies ---- */

bool sim_confirms(const struct sim *sim);
/* The node is a primary that runs clients' commands now. */
bool sim_is_serving(const struct sim *sim, uint32_t node);
void sim_run_clients(struct sim *sim, uint32_t node);
/* Holds the reply of a command that has just run, until it is confirmed. */
void sim_hold_reply(struct sim *sim, uint32_t node, enum reply_kind kind, uint32_t key);
void sim_release_replies(struct sim *sim, uint32_t node);
/* Each shard has answered a write and a read that ran after `probe_ms`. */
bool sim_all_are_served(struct sim *sim);

/* ---- confirmed.c: invariants 1 to 3 of the log, and their exceptions ---- */

uint32_t sim_new_write(struct sim *sim, uint32_t parent);
bool sim_write_includes(const struct sim *sim, uint32_t write, uint32_t earlier);
bool sim_log_is_in_force(const struct sim *sim, uint32_t node); /* In that node's cluster. */
void sim_watch_log(struct sim *sim, uint32_t node);             /* After a step. */
void sim_check_without_log(struct sim *sim, uint32_t node);
void sim_note_data_loss(struct sim *sim, uint32_t node);
void sim_begin_era(struct sim *sim, uint32_t key);
void sim_check_served_value(struct sim *sim, uint32_t node, uint32_t key);
void sim_check_leases(struct sim *sim, uint32_t node, uint32_t key); /* It begins to lead. */
/* The reply has been released. True if it confirms a write that was not confirmed before. */
bool sim_check_reply(struct sim *sim, uint32_t node, const struct reply *reply);

/* ---- acknowledged.c: only silence may cost writes ---- */

/* Something has happened after which a failover may lose acknowledged writes. */
void sim_allow_loss(struct sim *sim, uint32_t node, const char *cause);
void sim_check_acknowledged(struct sim *sim, uint32_t node, uint32_t key, uint32_t write);
void sim_note_question(struct sim *sim, uint32_t node, uint32_t peer); /* A ping or a SYN. */
void sim_note_heard(struct sim *sim, uint32_t node, uint32_t peer);    /* Any packet, */
void sim_note_answered(struct sim *sim, uint32_t node, uint32_t peer); /* and an answer. */
void sim_watch_silence(struct sim *sim, uint32_t node);                /* Before each tick. */

/* ---- checks.c: what holds with and without a log ---- */

void sim_check_packet(struct sim *sim, uint32_t node, const struct bus_packet *packet);
void sim_check_step(struct sim *sim, uint32_t node);     /* Epochs and owners. */
void sim_note_answers(struct sim *sim, uint32_t node);   /* At each tick. */
void sim_check_winner(struct sim *sim, uint32_t node);   /* Before it begins to lead. */
void sim_check_new_data(struct sim *sim, uint32_t node); /* Before a full synchronisation. */
void sim_check_discard(struct sim *sim, uint32_t node);  /* Before that deletes the data. */
bool sim_is_whole(struct sim *sim);                      /* See sim_heal. */

/* ---- incumbents.c: automatic failover never replaces a serving primary that most voters reach ---- */

void sim_watch_incumbent(struct sim *sim, uint32_t node); /* At each tick. */
/* The winner is elected in this moment, in the place of `former`. */
void sim_check_incumbent(struct sim *sim, uint32_t winner, const struct node_id *former);

/* ---- faults.c ---- */

void sim_on_fault(struct sim *sim, const struct event *event);
/* With this chance a fault hits the node within the next moments. */
void sim_aim_fault(struct sim *sim, uint32_t node, uint32_t permille);

/* ---- lasting.c ---- */

void sim_on_relapse(struct sim *sim, uint32_t node);
bool sim_suffers(const struct sim *sim, uint32_t node, enum sim_ailment ailment); /* Right now. */
uint32_t sim_loss_permille(const struct sim *sim, uint32_t a, uint32_t b);
bool sim_drops_large(const struct sim *sim, uint32_t from, uint32_t to);
bool sim_blocks(const struct sim *sim, uint32_t from, uint32_t to, size_t len);
/* Draws the time that retransmissions add to a message of this length. */
uint64_t sim_retransmit_ms(struct sim *sim, uint32_t from, uint32_t to, size_t len);
/* The two nodes reach each other, and no packet of any size is lost. */
bool sim_has_sound_path(const struct sim *sim, uint32_t a, uint32_t b);

/* ---- promise.c ---- */

/* The votes that decide a failover: those of the log, or one for each primary with slots. */
uint32_t sim_votes_of(const struct sim *sim, uint32_t node);
uint32_t sim_total_votes(const struct sim *sim, uint32_t viewer); /* A running node. */

/* ---- load.c ---- */

void sim_on_load(struct sim *sim);
/* Queues a message on the links of both machines, and returns the time that this adds. */
uint64_t sim_queue_ms(struct sim *sim, uint32_t from, uint32_t to, uint64_t len);
struct bus_usage sim_usage_of(const struct sim *sim, uint32_t node);
uint32_t sim_value_bytes(const struct sim *sim, uint32_t node); /* Of its shard's writes. */

/* ---- operator.c ---- */

/* CLUSTER MEET with the address that the other machine has now. */
void sim_meet(struct sim *sim, uint32_t node, uint32_t other);
void sim_order_replicate(struct sim *sim, uint32_t replica, uint32_t primary);
/* Without replica migration, a primary whose last slot has moved waits for the operator. */
void sim_reassign_drained(struct sim *sim);
struct request sim_order_failover(struct sim *sim, uint32_t node, enum bus_command_type type);

/* ---- moves.c: as a whole; key_moves.c: key by key ---- */

void sim_run_moves(struct sim *sim);
bool sim_is_handing_over(const struct sim *sim, uint32_t node, uint32_t key);
struct slot_facts sim_slot_facts(const struct sim *sim, uint32_t node, uint32_t key);
/* What the server does before SETSLOT. False: it refuses the command. */
bool sim_open_slot(struct sim *sim, uint32_t node, uint32_t key);
void sim_run_migration(struct sim *sim);

/* ---- stops.c ---- */

/* The node starts again `down_ms` after its exit; 0: it stays down. */
void sim_shut_down(struct sim *sim, uint32_t node, uint32_t down_ms);
void sim_on_exit(struct sim *sim, const struct event *event);
/* The same by SIGTERM: a primary first hands its slots to a replica. */
void sim_terminate(struct sim *sim, uint32_t node, uint32_t down_ms);
void sim_on_hand_over(struct sim *sim, const struct event *event);
void sim_on_take_over(struct sim *sim, const struct event *event);

/* Simulates a cluster: many buses in one process, with a virtual network, virtual disks, virtual
 * time and one seed. The buses are real. Their servers, clients and operators are models.
 *
 * The seed decides delay, loss, duplication and reordering of messages, partitions, pauses,
 * crashes, and writes that a crash leaves incomplete. The same options always give the same run, to
 * the last packet. Invariants are checked after every step; the first that fails ends the run.
 *
 * In this folder *log* means the metadata log (docs/internals/spec/cluster-bus.md, 9).
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define SIM_NODES_MAX 256

enum sim_files {
    SIM_FILES_DUMP,
    SIM_FILES_NONE,
    SIM_FILES_AOF,
    SIM_FILES_MIXED, /* Each machine draws one of the above. */
};

enum sim_confirmation {
    SIM_CONFIRMS_NOTHING,
    SIM_CONFIRMS_SOME, /* Clients use CLIENT DURABILITY. */
    SIM_CONFIRMS_ALL,  /* confirm-writes yes */
};

enum sim_fast_failover { SIM_FAST_AUTO, SIM_FAST_NO, SIM_FAST_YES };

struct sim_options {
    uint64_t seed;
    uint32_t node_count;
    uint32_t primary_count; /* The first nodes; the others become their replicas in turn, */
    bool is_uneven;         /* or at random. */
    /* The nodes form so many clusters of equal size, each with these primaries; 0: one. They must
     * never learn of each other. */
    uint32_t cluster_count;
    uint32_t zone_count; /* Node n is in zone (n + n / zone_count) % zone_count; 0: no zones. */
    uint64_t node_timeout_ms;
    enum sim_confirmation confirmation;
    bool has_unconfirmed_writers; /* Even so, some clients use CLIENT DURABILITY 0. */
    uint32_t acks_wanted;         /* min-replicas-to-ack; above 0 it implies SIM_CONFIRMS_ALL. */
    enum sim_fast_failover fast_failover;
    enum sim_files files;
    uint32_t foreign_count;   /* So many nodes, the last ones, do not speak the log. */
    bool has_other_servers;   /* Nor do they speak lists (cluster-bus.md 4.7). */
    bool log_is_auto;         /* The others say `auto` instead of `yes`. */
    bool kinds_change;        /* Among the faults, nodes restart as the other kind. */
    bool files_fail;          /* Among the faults, disks fail and files are lost or lack notes. */
    bool clocks_drift;        /* By as much as the read lease allows. */
    bool data_never_too_old;  /* cluster-replica-validity-factor 0 */
    bool replicas_stay;       /* cluster-allow-replica-migration no */
    bool late_primaries_stay; /* cluster-lateness-handover no */
    bool partitions_reject;   /* A partition refuses and resets connections, like a firewall. */
    bool has_seeds;           /* A seed name resolves to all nodes. */
    bool has_no_clients;
    /* Among the faults are no orders of the operator that may cost writes. */
    bool has_careful_operator;
    /* The nodes form a cluster automatically when this many are running. */
    uint32_t bootstrap_expect;
    bool prints_trace;   /* Prints every log line and fault when it happens. */
    bool records_digest; /* For sim_print_digest. */
};

struct sim;

/* Nodes that know only what their operator has configured: slots, epochs, addresses of others. */
struct sim *sim_create(const struct sim_options *options);
void sim_destroy(struct sim *sim);

/* Runs for so long, or until an invariant fails: then it returns false. */
bool sim_run(struct sim *sim, uint64_t duration_ms);

/* From now on faults happen at random; `false` ends them all and restarts crashed nodes. */
void sim_set_faults(struct sim *sim, bool are_on);

/* The operator moves some empty slots, one at a time, from one primary to another in the documented
 * order (IMPORTING, MIGRATING, NODE at the target, NODE at the source). Only while there are no
 * other faults. */
void sim_move_slots(struct sim *sim, uint32_t count);

/* From now on slots move from primary to primary again and again, as a whole and key by key, while
 * clients use them. sim_end_moves lets the last moves end, and checks that none stays open. */
void sim_start_moves(struct sim *sim);
bool sim_end_moves(struct sim *sim, uint64_t limit_ms);

/* Events of a simulated year, with random details; only while there are no other faults. Events
 * with several parts let the simulation run in between. */
void sim_cut_power(struct sim *sim);   /* All machines restart, one of them later. */
void sim_lose_folder(struct sim *sim); /* A primary restarts at once without its files. */
void sim_lose_data(struct sim *sim);   /* The same, but only its data is gone. */
/* Any number of nodes restart without the log's file. */
void sim_lose_log_files(struct sim *sim);
/* Fewer than half of the voters die or fall silent. All slots must be served without them. */
void sim_lose_minority(struct sim *sim);
/* A replica moves to another shard, whose primary then crashes for a while. */
void sim_move_replica(struct sim *sim);
/* Manual failovers, back and forth, in several shards at once. */
void sim_fail_over_in_a_row(struct sim *sim);
/* All shards fail over. As soon as the winners lead, the old primaries lose power for a while. */
void sim_switch_sites(struct sim *sim);
/* A replica was away while its primary got a new epoch and crashed. */
void sim_miss_epoch(struct sim *sim);
/* The nodes of a shard crash one after the other; then all restart. */
void sim_lose_primaries(struct sim *sim);

/* All machines restart with new addresses, most of which others had before. Needs seeds. */
void sim_change_addresses(struct sim *sim);

/* New nodes are forming a cluster: the planner loses its folder before any other node has slots. */
void sim_lose_planner(struct sim *sim);

/* With two clusters: CLUSTER MEET names nodes of the other cluster. */
void sim_meet_other_cluster(struct sim *sim);

/* All others forget a node; later it is sent to meet them. */
void sim_forget_replica(struct sim *sim);
/* The source or the target of a slot that is being moved crashes, twice. */
void sim_die_half_moved(struct sim *sim);

/* Runs until the cluster is whole, for `limit_ms` at most: all nodes run and agree, each slot has
 * served a write and a read, each replica is linked, and the log is on if all nodes speak it. The
 * operator acts only for nodes that have returned with a new id. */
bool sim_heal(struct sim *sim, uint64_t limit_ms);

/* Stops a node's process for good, or until sim_restart. */
void sim_crash(struct sim *sim, uint32_t node);
void sim_restart(struct sim *sim, uint32_t node);

/* True if all running nodes agree on owners, epochs and roles, see no failure, and have the state
 * ok. If false, the reason is in sim_failure_view. */
bool sim_views_agree(struct sim *sim);

/* After an automatic bootstrap: gives the servers keys. */
void sim_settle(struct sim *sim);

/* Runs until all nodes agree, for `limit_ms` at most. */
bool sim_run_until_views_agree(struct sim *sim, uint64_t limit_ms);

void sim_set_tracing(struct sim *sim, bool prints_trace); /* See struct sim_options. */
const char *sim_failure_view(const struct sim *sim);
void sim_print_trace(const struct sim *sim); /* Prints the last log lines to standard error. */
/* Prints one line for scripts/sim-digest, with the digests of all that the buses have done. */
void sim_print_digest(const struct sim *sim, const char *name, uint64_t seed);

/* Calls `observe` for each message that a node sends; `type` is one of bus_message_type_text. */
typedef void sim_observer(void *observer, uint32_t from, uint32_t to, unsigned type);
void sim_observe(struct sim *sim, sim_observer *observe, void *observer);

#define SIM_COUNT_LIST(X)                                                                          \
    X(steps, "steps")                                                                              \
    X(packets, "packets")                                                                          \
    X(bytes, "bytes")                                                                              \
    X(failovers, "failovers")                                                                      \
    X(hand_overs, "hand-overs")                                                                    \
    X(crashes, "crashes")                                                                          \
    X(torn_writes, "torn writes")                                                                  \
    X(logs, "logs")                                                                                \
    X(whole_moves, "moves as a whole")                                                             \
    X(key_moves, "moves key by key")                                                               \
    X(writes, "protected writes")                                                                  \
    X(reads, "protected reads")                                                                    \
    X(exceptions, "exceptions")

struct sim_counts {
#define SIM_COUNT_FIELD(name, text) uint64_t name;
    SIM_COUNT_LIST(SIM_COUNT_FIELD)
#undef SIM_COUNT_FIELD
};
struct sim_counts sim_counts_view(const struct sim *sim);

/* Simulates a cluster: many buses in one process, with a virtual network, virtual disks, virtual
 * time and one seed.
 *
 * The seed decides delay, loss, duplication and reordering of messages, partitions, pauses,
 * crashes, and writes that a crash leaves incomplete. The same options always give the same run, to
 * the last packet. Invariants are checked after every step; the first that fails ends the run.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define SIM_NODES_MAX 256

struct sim_options {
    uint64_t seed;
    uint32_t node_count;
    uint32_t primary_count; /* The first nodes; the others become their replicas in turn. */
    /* The nodes form so many clusters of equal size, each with these primaries; 0: one. They must
     * never learn of each other. */
    uint32_t cluster_count;
    uint64_t node_timeout_ms;
    bool data_never_too_old; /* cluster-replica-validity-factor 0 */
    bool replicas_stay;      /* cluster-allow-replica-migration no */
    bool fast_failover;      /* cluster-fast-failover yes */
    bool confirms_nothing;   /* min-replicas-to-ack 0; otherwise 1 */
    bool partitions_reject;  /* A partition refuses and resets connections, like a firewall. */
    bool has_seeds;          /* A name has the addresses of all. */
    bool has_log;            /* A restart loses no write. */
    /* Among the faults are no orders of the operator that may cost writes. */
    bool has_careful_operator;
    /* Nobody tells the nodes anything: they form a cluster when so many are there. */
    uint32_t bootstrap_expect;
    bool prints_trace; /* Prints every log line and fault when it happens. */
};

struct sim;

/* Nodes that know only what their operator has told them: slots, epochs, addresses of others. */
struct sim *sim_create(const struct sim_options *options);
void sim_destroy(struct sim *sim);

/* Runs for so long, or until an invariant fails: then it returns false. */
bool sim_run(struct sim *sim, uint64_t duration_ms);

/* From now on faults happen at random; `false` ends them all and restarts crashed nodes. */
void sim_set_faults(struct sim *sim, bool are_on);

/* The operator moves some slots, one at a time, from one primary to another in the documented order
 * (IMPORTING, MIGRATING, NODE at the target, NODE at the source). Only while there are no other
 * faults. */
void sim_move_slots(struct sim *sim, uint32_t count);

/* From now on sets of slots move as a whole from primary to primary, again and again, while clients
 * write to them. sim_end_moves lets the last ones end, and checks that nothing is half moved. */
void sim_start_moves(struct sim *sim);
bool sim_end_moves(struct sim *sim, uint64_t limit_ms);
uint64_t sim_done_moves(const struct sim *sim); /* So many have arrived. */

/* Events of a simulated year, with random details; only while there are no other faults. Events
 * with several parts let the simulation run in between. */
void sim_cut_power(struct sim *sim);   /* All machines restart, one of them later. */
void sim_lose_folder(struct sim *sim); /* A primary restarts at once without its data. */
void sim_lose_data(struct sim *sim);   /* The same, but it still has its nodes.conf. */
/* A replica moves to another shard, whose primary then crashes for a while. */
void sim_move_replica(struct sim *sim);
/* Manual failovers, back and forth, in several shards at once. */
void sim_fail_over_in_a_row(struct sim *sim);
/* A replica was away while its primary got a new epoch and crashed. */
void sim_miss_epoch(struct sim *sim);
/* The nodes of a shard crash one after the other; then all restart. */
void sim_lose_primaries(struct sim *sim);

/* All machines restart with new addresses, most of which others had before. Needs seeds. */
void sim_move_house(struct sim *sim);

/* New nodes are forming a cluster: the planner loses its folder before anybody else has slots. */
void sim_lose_planner(struct sim *sim);

/* With two clusters: somebody sends nodes of one to meet nodes of the other. */
void sim_meet_strangers(struct sim *sim);

/* All others forget a node; later it is sent to meet them. */
void sim_forget_replica(struct sim *sim);
/* The source or the target of a slot that is being moved crashes, twice. */
void sim_die_half_moved(struct sim *sim);

/* Runs until all nodes agree, for `limit_ms` at most. Meanwhile the operator handles nodes that
 * have returned with a new id. */
bool sim_heal(struct sim *sim, uint64_t limit_ms);

/* Stops a node for good, or until sim_restart; it loses what was not yet on its disk. */
void sim_crash(struct sim *sim, uint32_t node);
void sim_restart(struct sim *sim, uint32_t node);

/* True if all running nodes agree on owners, epochs and roles, see no failure, and have the state
 * ok. If false, the reason is in sim_failure_view. */
bool sim_views_agree(struct sim *sim);

/* The nodes have formed a cluster by themselves: gives their servers keys. */
void sim_settle(struct sim *sim);

/* Runs until all nodes agree, for `limit_ms` at most. */
bool sim_run_until_views_agree(struct sim *sim, uint64_t limit_ms);

const char *sim_failure_view(const struct sim *sim);
void sim_print_trace(const struct sim *sim); /* Prints the last log lines to standard error. */

/* Calls `observe` for each message that a node sends; `type` is one of bus_message_type_text. */
typedef void sim_observer(void *observer, uint32_t from, uint32_t to, unsigned type);
void sim_observe(struct sim *sim, sim_observer *observe, void *observer);

struct sim_counts {
    uint64_t steps, packets, failovers, crashes, torn_writes, votes, moves;
};
struct sim_counts sim_counts_view(const struct sim *sim);

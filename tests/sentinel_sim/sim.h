/* Sentinels and data nodes in one process: a virtual network, virtual disks, virtual time, one
 * seed.
 *
 * The sentinels are the real state machines (server/sentinel/core/); the data nodes are models of a
 * redis-server: INFO, roles, offsets, histories. The seed decides delays, partitions, pauses,
 * crashes and saves that fail. The same options give the same run. Invariants are checked as things
 * happen; the first that breaks ends the run.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct sim_options {
    uint64_t seed;
    uint32_t sentinel_count; /* At most SIM_SENTINELS_MAX. */
    uint32_t node_count;     /* At most SIM_NODES_MAX; the first is the primary. */
    uint64_t down_after_ms;
    uint64_t failover_timeout_ms;
    uint32_t parallel_syncs;
    bool fast_failover;
    bool has_unfit_replica; /* The last node has replica-priority 0. */
    bool needs_replicas;    /* min-replicas-to-write 1, with a lag that never comes. */
    bool has_templates;     /* Faults include restarts from the first files, in new containers. */
    bool saves_on_request;  /* Only sim_save_node saves a node's data. */
    bool prints_trace;      /* Every event and fault, as it happens. */
};

#define SIM_SENTINELS_MAX 7u
#define SIM_NODES_MAX 8u

struct sim;

struct sim *sim_create(const struct sim_options *options);
void sim_destroy(struct sim *sim);

/* Runs for so long, or until an invariant breaks: then false. */
bool sim_run(struct sim *sim, uint64_t duration_ms);

/* From now on faults happen at random; `false` ends all of them and restarts who is down. */
void sim_set_faults(struct sim *sim, bool are_on);

/* Runs until all sentinels name the same primary, every other node follows it, and nothing is under
 * way; for `limit_ms` at most. */
bool sim_run_until_agreed(struct sim *sim, uint64_t limit_ms);

/* Deeds for scenarios. Nodes and sentinels are numbered from 0. */
void sim_crash_node(struct sim *sim, uint32_t node);
/* keeps_data: else it starts with nothing, as a container without a volume. */
void sim_restart_node(struct sim *sim, uint32_t node, bool keeps_data);
void sim_save_node(struct sim *sim, uint32_t node); /* A restart finds its present data. */
/* A primary of somebody else, with data, starts at the address of a node that is down. With
 * `is_named`, clients are still sent there, so it may be demoted. */
void sim_start_unrelated(struct sim *sim, uint32_t node, uint64_t key_count, bool is_named);
/* A node that is down loses the role that it has saved: it will start as a primary, or follow node 0.
 * A recreated one also gets a new installation id. */
void sim_reset_node(struct sim *sim, uint32_t node, bool is_primary, bool is_recreated);
/* A node that is down starts as a primary from a backup with so many keys. */
void sim_restore_node(struct sim *sim, uint32_t node, uint64_t key_count);
/* A sentinel that is down gets a fresh file as a chart writes it: it names this node as the primary, and
 * lists all other nodes and sentinels. */
void sim_write_chart_file(struct sim *sim, uint32_t sentinel, uint32_t primary);
/* A sentinel that is down gets the operator's first file again, as a container without a volume. */
void sim_reset_file(struct sim *sim, uint32_t sentinel);
void sim_crash_sentinel(struct sim *sim, uint32_t sentinel);
void sim_restart_sentinel(struct sim *sim, uint32_t sentinel);
/* Cuts these machines off from the others; bit n of each mask is number n. 0, 0 ends it. */
void sim_cut_off(struct sim *sim, uint32_t sentinels, uint32_t nodes);
/* Gives a sentinel a command; the text of its answer is valid until the next call. Answers come in
 * the same moment, or are waited for. */
const char *sim_command(struct sim *sim, uint32_t sentinel, const char *line);

uint32_t sim_primary(const struct sim *sim); /* By the word of sentinel 0. */
bool sim_takes_writes(const struct sim *sim, uint32_t node);
uint64_t sim_offset(const struct sim *sim, uint32_t node); /* Writes that it has. */
uint64_t sim_now_ms(const struct sim *sim);

const char *sim_failure_view(const struct sim *sim);
void sim_print_trace(const struct sim *sim); /* The last lines, to standard error. */
void sim_print_state(struct sim *sim);       /* What everybody believes, to standard error. */

/* lost_writes: taken by a primary that had to give up what it alone had. */
struct sim_counts {
    uint64_t steps, requests, elections, failovers, crashes, lost_writes, writes;
};
struct sim_counts sim_counts_view(const struct sim *sim);

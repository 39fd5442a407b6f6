/* A cluster node: connects the bus to the server, and implements redirections. The CLUSTER commands
 * are in server/admin/cluster.
 *
 * `clusterbus/` decides, this folder carries out. The bus has its own thread, with the sockets to
 * other nodes. It never waits for workers, so heartbeats are sent on time. The bus's state is
 * protected by one lock, which is held for one step and never during disk work: packets and answers
 * that rely on a state wait until it is durable (promises.c). What a step wants to change in the
 * server (who serves a slot, the role, data) is queued and applied in an exclusive section, by the
 * node's loop or by the CLUSTER command that caused it.
 *
 * Workers never read the bus's state: each slot has a pointer to its *route*, which says who serves
 * it and how clients reach that node. Routes change only while everything is parked.
 *
 * CLUSTER NODES and its like show only what has been applied (applied_view.h).
 *
 * Source: docs/internals/spec/cluster-bus.md.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/command/command.h"
#include "server/config/config.h"
#include "server/config/option.h"
#include "server/dispatch/context.h"
#include "server/metrics/metrics.h"
#include "server/net/network.h"

struct module;
struct cluster;

enum cluster_endpoint { CLUSTER_ENDPOINT_IP, CLUSTER_ENDPOINT_HOSTNAME, CLUSTER_ENDPOINT_UNKNOWN };

enum cluster_fast_failover {
    CLUSTER_FAST_FAILOVER_AUTO, /* In shards that confirm all writes. */
    CLUSTER_FAST_FAILOVER_YES,
    CLUSTER_FAST_FAILOVER_NO,
};

enum cluster_metadata_log {
    CLUSTER_METADATA_LOG_AUTO,
    CLUSTER_METADATA_LOG_YES,
    CLUSTER_METADATA_LOG_NO,
};

struct cluster_options {
    bool is_enabled;
    char *config_file;
    uint64_t port; /* The bus's port; 0: the clients' port plus 10000. */
    uint64_t node_timeout_ms;
    uint64_t ping_interval_ms;
    uint64_t manual_failover_timeout_ms;
    uint64_t blacklist_ttl_s;
    uint64_t migration_barrier;
    uint64_t handover_lag_bytes;
    uint64_t handover_pause_ms;
    uint64_t replica_priority;
    uint64_t replica_validity_factor;
    uint64_t link_sendbuf_limit;
    bool requires_full_coverage;
    bool allows_reads_when_down;
    bool allows_pubsubshard_when_down;
    bool allows_replica_migration;
    bool replica_no_failover;
    int fast_failover; /* enum cluster_fast_failover */
    int metadata_log;  /* enum cluster_metadata_log */
    bool shares_state;
    bool allows_data_loss;
    int slot_figures;            /* cluster-slot-stats-enabled; 0: none are measured. */
    bool needs_tls;              /* cluster-bus-port-protected-mode */
    uint64_t archived_moves_max; /* cluster-slot-migration-max-archived-tasks */
    int preferred_endpoint;      /* enum cluster_endpoint */
    char *secret;
    char *previous_secret;
    char *seeds;
    uint64_t bootstrap_expect;
    uint64_t bootstrap_replicas;
    char *announce_ip;
    uint64_t announce_port;
    uint64_t announce_tls_port;
    uint64_t announce_bus_port;
    char *announce_hostname;
    char *announce_human_nodename;
    char *announce_machine;
    char *announce_external;
    uint64_t external_port;
    char *standby_redirect;
    char *deployment_tags; /* Only tools read it. */
    uint64_t announce_client_port;
    uint64_t announce_client_tls_port;
    char *announce_client_ipv4;
    char *announce_client_ipv6;
};
extern const struct option cluster_option_rows[];
extern const uint32_t cluster_option_count;
/* This node's addresses or its availability zone have changed. Everything is parked. */
void cluster_apply_options(struct cluster *cluster);

struct cluster_create_options {
    const struct cluster_options *options;
    const struct network_options *network;
    struct command_modules *modules;
    struct databases *databases;
    struct loop *node_loop; /* Where effects are applied, in its turn. */
    struct dispatch_worker *node_worker;
    uint64_t ping_replica_period_ms;
};

/* Reads or creates nodes.conf and locks it. NULL: `error` has the reason; the process is expected
 * to end with status 1. */
struct cluster *cluster_create(const struct cluster_create_options *options, char *error,
                               size_t cap);

/* Where the data was loaded from: an append-only file has all writes, a snapshot perhaps fewer than
 * the replicas. See enum bus_loaded. */
enum cluster_data {
    CLUSTER_DATA_LOG,
    CLUSTER_DATA_SNAPSHOT,
    CLUSTER_DATA_NONE,
    CLUSTER_DATA_RESTORED,
};
void cluster_note_loaded(struct cluster *cluster, enum cluster_data loaded);
/* After loading. A primary's files count as a backup if nodes.conf is a copy. */
void cluster_note_last_stop(struct cluster *cluster, bool was_clean);
/* An operator has replaced the files: their data goes to lost+found/ if this node follows another
 * one before it has served. */
void cluster_note_backup(struct cluster *cluster);
/* Where the loaded file ends in its shard's history, if it tells (struct bus_position). */
void cluster_note_log_position(struct cluster *cluster, uint64_t term_id, uint64_t offset);
/* Where the loaded append-only file ends in the history with that replication id; 0: unknown. */
void cluster_note_log_history(struct cluster *cluster, const char *id, uint64_t offset);
/* In place of these: an operator has replaced the files since this node stopped at that position.
 * The data gets a later one, and a history of its own. Everything is parked. */
void cluster_note_restored(struct cluster *cluster, uint64_t term_id, uint64_t offset);
/* This node handed its slots over at its stop, so long ago, and has restored files. */
void cluster_plan_failback(struct cluster *cluster, uint64_t stopped_ago_ms);
/* True on a primary whose replicas may have newer data than it has loaded. Any thread. */
bool cluster_awaits_successor(const struct cluster *cluster);
bool cluster_confirms_writes(struct cluster *cluster);
/* See struct lifecycle_hooks. No client may write any more. */
bool cluster_hand_over(struct cluster *cluster, bool is_by_signal);

/* Starts the bus and listens on its port. Call after the load and cluster_note_loaded, before
 * the workers run. False: `error` names the address. */
bool cluster_start(struct cluster *cluster, char *error, size_t cap);
/* Tells the shard that this node is about to write its last files, or that it goes on after all. A
 * replica waits up to a second to be out of the in-sync set. Everything is parked. */
void cluster_set_stopping(struct cluster *cluster, bool is_stopping);
/* Ends the bus's thread and saves nodes.conf. To be called when no worker runs any more. */
void cluster_stop(struct cluster *cluster);
void cluster_destroy(struct cluster *cluster); /* NULL is fine. */

/* Whether nodes.conf says that this node is a replica. Before cluster_start. */
bool cluster_is_replica(const struct cluster *cluster);

/* Whether this node is a primary with slots: without it there may be no majority, or slots without
 * an owner. Any thread. */
bool cluster_is_voting(struct cluster *cluster);

/* The bits of enum unready_reason that must not count during a rollout (rollout_guard.h). Any thread. */
uint32_t cluster_rollout_exemptions(const struct cluster *cluster);

/* Whether this node answers commands for keys, if only with redirections. Any thread; locks
 * nothing. */
bool cluster_is_serving(const struct cluster *cluster);

/* Whether this node's shard owns the slot. Outside of a cluster nobody does. In a turn. */
bool cluster_has_slot(struct databases *databases, uint16_t slot);

/* Sends a message that was published here to the other nodes: to all, or to those of this shard.
 * Any thread. */
void cluster_publish(struct cluster *cluster, struct bytes channel, struct bytes message,
                     bool is_shard);

/* Hooks of dispatch (struct dispatch_hooks). */
bool cluster_is_arriving(const struct cluster *cluster, const struct command_context *context,
                         uint64_t flags, uint16_t slot);
bool cluster_redirect(struct cluster *cluster, struct command_context *context, uint64_t flags,
                      const struct key *keys, uint32_t key_count);

/* Number of the bus's connections; NULL: 0. */
uint32_t cluster_connection_count(struct cluster *cluster);
uint64_t cluster_link_bytes(struct cluster *cluster); /* Memory of the bus's connections. */

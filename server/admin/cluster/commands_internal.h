/* The handlers, rows and metrics that cluster_module.c puts together. */
#pragma once

#include "server/cluster/node.h"
#include "server/metrics/metric.h"

extern const struct command cluster_commands[]; /* CLUSTER, ASKING, READONLY, READWRITE */

/* These are the lines of CLUSTER INFO. Their state is the cluster. */
extern const struct metric_group *const cluster_metrics[];
extern const struct metric_group cluster_log_group;
extern const struct metric_group cluster_peer_group;

void cluster_command_meet(struct command_context *context);
void cluster_command_forget(struct command_context *context);
void cluster_command_replicate(struct command_context *context);
void cluster_command_addslots(struct command_context *context);
void cluster_command_addslotsrange(struct command_context *context);
void cluster_command_delslots(struct command_context *context);
void cluster_command_delslotsrange(struct command_context *context);
void cluster_command_flushslots(struct command_context *context);
void cluster_command_set_config_epoch(struct command_context *context);
void cluster_command_bumpepoch(struct command_context *context);
void cluster_command_failover(struct command_context *context);
void cluster_command_notebackup(struct command_context *context);
void cluster_command_reset(struct command_context *context);
void cluster_command_saveconfig(struct command_context *context);

void cluster_reply_unknown_node(struct command_context *context); /* The one of argument 2. */
void cluster_command_myid(struct command_context *context);
void cluster_command_myshardid(struct command_context *context);
void cluster_command_nodes(struct command_context *context);
void cluster_command_replicas(struct command_context *context);
void cluster_command_slots(struct command_context *context);
void cluster_command_shards(struct command_context *context);
void cluster_command_info(struct command_context *context);
void cluster_command_links(struct command_context *context);
void cluster_command_keyslot(struct command_context *context);
struct slot_span cluster_slot_of_argument(struct command_context *context);
void cluster_command_countkeysinslot(struct command_context *context);
void cluster_command_getkeysinslot(struct command_context *context);
void cluster_command_count_failure_reports(struct command_context *context);
void cluster_command_slot_stats(struct command_context *context);
void cluster_command_help(struct command_context *context);
void cluster_command_asking(struct command_context *context);
void cluster_command_readonly(struct command_context *context);
void cluster_command_readwrite(struct command_context *context);

/* Estimates for the descriptors (dispatch/execution/cost_models.h). */
uint64_t cluster_slot_keys_cost(const struct cost_query *query);

/* The rows of CLUSTER and of the cluster commands that change one connection (READONLY, ASKING). */
#include "server/admin/cluster/commands_internal.h"
#include "server/command/arguments.h"
#include "server/dispatch/execution/cost_models.h"
#include "server/migration/migration.h"
#include "server/types/generic/key_walk.h"

static const char *const varying_tips[] = {"nondeterministic_output", NULL};
static const char *const all_shards_tips[] = {"nondeterministic_output",
                                              "request_policy:all_shards", NULL};

static const struct argument config_pair_arguments[] = {
    {.name = "parameter", .kind = ARGUMENT_STRING},
    {.name = "value", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument config_action_arguments[] = {
    {.name = "set",
     .kind = ARGUMENT_BLOCK,
     .token = "SET",
     .is_multiple = true,
     .children = config_pair_arguments},
    {.name = "pattern", .kind = ARGUMENT_STRING, .token = "GET", .is_multiple = true},
    {.name = "parameter", .kind = ARGUMENT_STRING, .token = "RESET", .is_multiple = true},
    {.name = "diff", .kind = ARGUMENT_PURE_TOKEN, .token = "DIFF"},
    {.name = NULL},
};

static const struct argument config_arguments[] = {
    {.name = "action", .kind = ARGUMENT_ONE_OF, .children = config_action_arguments},
    {.name = NULL},
};

static const struct argument slots_arguments[] = {
    {.name = "slot", .kind = ARGUMENT_INTEGER, .is_multiple = true},
    {.name = NULL},
};

static const struct argument slot_range_arguments[] = {
    {.name = "start-slot", .kind = ARGUMENT_INTEGER},
    {.name = "end-slot", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument slot_ranges_arguments[] = {
    {.name = "start-slot_end-slot",
     .kind = ARGUMENT_BLOCK,
     .is_multiple = true,
     .children = slot_range_arguments},
    {.name = NULL},
};

static const struct argument node_id_arguments[] = {
    {.name = "node-id", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument cluster_countkeysinslot_arguments[] = {
    {.name = "slot", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument cluster_failover_options_arguments[] = {
    {.name = "force", .kind = ARGUMENT_PURE_TOKEN, .token = "FORCE"},
    {.name = "takeover", .kind = ARGUMENT_PURE_TOKEN, .token = "TAKEOVER"},
    {.name = NULL},
};

static const struct argument cluster_failover_arguments[] = {
    {.name = "options",
     .kind = ARGUMENT_ONE_OF,
     .is_optional = true,
     .children = cluster_failover_options_arguments},
    {.name = NULL},
};

static const struct argument cluster_flushslot_arguments[] = {
    {.name = "slot", .kind = ARGUMENT_INTEGER},
    {.name = "flush-type",
     .kind = ARGUMENT_ONE_OF,
     .is_optional = true,
     .children = async_sync_arguments},
    {.name = NULL},
};

static const struct argument cluster_getkeysinslot_arguments[] = {
    {.name = "slot", .kind = ARGUMENT_INTEGER},
    {.name = "count", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument cluster_keyslot_arguments[] = {
    {.name = "key", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument cluster_meet_arguments[] = {
    {.name = "ip", .kind = ARGUMENT_STRING},
    {.name = "port", .kind = ARGUMENT_INTEGER},
    {.name = "cluster_bus_port", .kind = ARGUMENT_INTEGER, .is_optional = true, .since = "4.0.0"},
    {.name = NULL},
};

static const struct argument slot_move_login[] = {
    {.name = "username", .kind = ARGUMENT_STRING},
    {.name = "password", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument slot_move_arguments[] = {
    {.name = "slotsrange-token", .kind = ARGUMENT_PURE_TOKEN, .token = "SLOTSRANGE"},
    {.name = "range",
     .kind = ARGUMENT_BLOCK,
     .is_multiple = true,
     .children = slot_range_arguments},
    {.name = "node-token", .kind = ARGUMENT_PURE_TOKEN, .token = "NODE"},
    {.name = "node-id", .kind = ARGUMENT_STRING},
    {.name = "auth",
     .kind = ARGUMENT_BLOCK,
     .token = "AUTH",
     .is_optional = true,
     .children = slot_move_login},
    {.name = NULL},
};

static const struct argument cluster_migrateslots_arguments[] = {
    {.name = "migration-group",
     .kind = ARGUMENT_BLOCK,
     .is_multiple = true,
     .children = slot_move_arguments},
    {.name = NULL},
};

static const struct argument cluster_migration_import_arguments[] = {
    {.name = "start-slot", .kind = ARGUMENT_INTEGER},
    {.name = "end-slot", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument cluster_migration_cancel_arguments[] = {
    {.name = "task-id", .kind = ARGUMENT_STRING, .token = "ID"},
    {.name = "all", .kind = ARGUMENT_PURE_TOKEN, .token = "ALL"},
    {.name = NULL},
};

static const struct argument cluster_migration_status_arguments[] = {
    {.name = "task-id", .kind = ARGUMENT_STRING, .token = "ID", .is_optional = true},
    {.name = "all", .kind = ARGUMENT_PURE_TOKEN, .token = "ALL", .is_optional = true},
    {.name = NULL},
};

static const struct argument cluster_migration_subcommand_arguments[] = {
    {.name = "import",
     .kind = ARGUMENT_BLOCK,
     .token = "IMPORT",
     .is_multiple = true,
     .children = cluster_migration_import_arguments},
    {.name = "cancel",
     .kind = ARGUMENT_ONE_OF,
     .token = "CANCEL",
     .children = cluster_migration_cancel_arguments},
    {.name = "status",
     .kind = ARGUMENT_ONE_OF,
     .token = "STATUS",
     .children = cluster_migration_status_arguments},
    {.name = NULL},
};

static const struct argument cluster_migration_arguments[] = {
    {.name = "subcommand",
     .kind = ARGUMENT_ONE_OF,
     .children = cluster_migration_subcommand_arguments},
    {.name = NULL},
};

static const struct argument cluster_replicate_args_arguments[] = {
    {.name = "node-id", .kind = ARGUMENT_STRING},
    {.name = "no-one", .kind = ARGUMENT_BLOCK, .since = "9.0.0", .children = no_one_arguments},
    {.name = NULL},
};

static const struct argument cluster_replicate_arguments[] = {
    {.name = "args", .kind = ARGUMENT_ONE_OF, .children = cluster_replicate_args_arguments},
    {.name = NULL},
};

static const struct argument cluster_reset_hard_soft_arguments[] = {
    {.name = "hard", .kind = ARGUMENT_PURE_TOKEN, .token = "HARD"},
    {.name = "soft", .kind = ARGUMENT_PURE_TOKEN, .token = "SOFT"},
    {.name = NULL},
};

static const struct argument cluster_reset_arguments[] = {
    {.name = "hard_soft",
     .kind = ARGUMENT_ONE_OF,
     .is_optional = true,
     .children = cluster_reset_hard_soft_arguments},
    {.name = "redirect", .kind = ARGUMENT_PURE_TOKEN, .token = "REDIRECT", .is_optional = true},
    {.name = NULL},
};

static const struct argument cluster_set_config_epoch_arguments[] = {
    {.name = "config-epoch", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument cluster_setslot_subcommand_arguments[] = {
    {.name = "node-id", .kind = ARGUMENT_STRING, .token = "IMPORTING"},
    {.name = "node-id", .kind = ARGUMENT_STRING, .token = "MIGRATING"},
    {.name = "node-id", .kind = ARGUMENT_STRING, .token = "NODE"},
    {.name = "stable", .kind = ARGUMENT_PURE_TOKEN, .token = "STABLE"},
    {.name = NULL},
};

static const struct argument cluster_setslot_arguments[] = {
    {.name = "slot", .kind = ARGUMENT_INTEGER},
    {.name = "subcommand",
     .kind = ARGUMENT_ONE_OF,
     .children = cluster_setslot_subcommand_arguments},
    {.name = "timeout",
     .kind = ARGUMENT_INTEGER,
     .token = "TIMEOUT",
     .is_optional = true,
     .since = "8.0.0"},
    {.name = NULL},
};

static const struct argument cluster_slot_stats_filter_orderby_arguments[] = {
    {.name = "metric", .kind = ARGUMENT_STRING},
    {.name = "limit", .kind = ARGUMENT_INTEGER, .token = "LIMIT", .is_optional = true},
    ARGUMENT_ORDER,
    {.name = NULL},
};

static const struct argument cluster_slot_stats_filter_arguments[] = {
    {.name = "slotsrange",
     .kind = ARGUMENT_BLOCK,
     .token = "SLOTSRANGE",
     .children = slot_range_arguments},
    {.name = "orderby",
     .kind = ARGUMENT_BLOCK,
     .token = "ORDERBY",
     .children = cluster_slot_stats_filter_orderby_arguments},
    {.name = NULL},
};

static const struct argument cluster_slot_stats_arguments[] = {
    {.name = "filter", .kind = ARGUMENT_ONE_OF, .children = cluster_slot_stats_filter_arguments},
    {.name = NULL},
};

static const struct argument trimslots_range_arguments[] = {
    {.name = "startslot", .kind = ARGUMENT_INTEGER},
    {.name = "endslot", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument trimslots_ranges_arguments[] = {
    {.name = "numranges", .kind = ARGUMENT_INTEGER},
    {.name = "slots",
     .kind = ARGUMENT_BLOCK,
     .is_multiple = true,
     .children = trimslots_range_arguments},
    {.name = NULL},
};

static const struct argument trimslots_arguments[] = {
    {.name = "ranges",
     .kind = ARGUMENT_BLOCK,
     .token = "RANGES",
     .children = trimslots_ranges_arguments},
    {.name = NULL},
};

static const struct newer_option newer_cluster_options[] = {{"FLUSHSLOT", IN_VALKEY | IN_DUNLIN},
                                                            {NULL, 0}};

static const struct command cluster_subcommands[] = {
    {
        .name = "addslots",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_addslots,
        .since = "3.0.0",
        .summary = "Claim individual hash slots for this node.",
        .complexity = "O(N)",
        .arguments = slots_arguments,
    },
    {
        .name = "addslotsrange",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_addslotsrange,
        .since = "7.0.0",
        .summary = "Claim slot ranges for this node.",
        .complexity = "O(N)",
        .arguments = slot_ranges_arguments,
    },
    {
        .name = "bumpepoch",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_bumpepoch,
        .since = "3.0.0",
        .summary = "Advances the node's config epoch, unless it is already the highest.",
        .complexity = "O(1)",
        .tips = varying_tips,
    },
    {
        .name = "cancelslotmigrations",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .databases = DATABASES_ALL,
        .handler = cluster_command_cancelslotmigrations,
        .since = "9.0.0",
        .summary = "Cancels the slot migrations that this node has started.",
        .complexity = "O(N) for the moves.",
    },
    {
        .name = "config",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_STALE | COMMAND_NO_SCRIPT,
        .container = "cluster",
        .forwarding = {.way = WAY_HERE},
        .handler = cluster_command_config,
        .since = "8.0.0",
        .summary = "Sets, gets or resets cluster-wide options, or shows where this node differs "
                   "from the shared state. Requires cluster-shared-state.",
        .complexity = "O(N) for the size of the shared state.",
        .arguments = config_arguments,
        .tips = varying_tips,
    },
    {
        .name = "count-failure-reports",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_ADMIN | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_count_failure_reports,
        .since = "3.0.0",
        .summary = "Returns the number of nodes that currently report the given node as failing.",
        .complexity = "O(N)",
        .arguments = node_id_arguments,
        .tips = varying_tips,
    },
    {
        .name = "countkeysinslot",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_EXCLUSIVE,
        .flags = COMMAND_STALE | COMMAND_TOUCHES_ARBITRARY_KEYS,
        .container = "cluster",
        .handler = cluster_command_countkeysinslot,
        .find_slots = cluster_slot_of_argument,
        .since = "3.0.0",
        .summary = "Number of local keys hashing to a slot.",
        .complexity = "O(1)",
        .arguments = cluster_countkeysinslot_arguments,
    },
    {
        .name = "delslots",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_delslots,
        .since = "3.0.0",
        .summary = "Unassigns slots on this node, or on all nodes if the metadata log is enabled.",
        .complexity = "O(N)",
        .arguments = slots_arguments,
    },
    {
        .name = "delslotsrange",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_delslotsrange,
        .since = "7.0.0",
        .summary =
            "Unassigns slot ranges on this node, or on all nodes if the metadata log is enabled.",
        .complexity = "O(N)",
        .arguments = slot_ranges_arguments,
    },
    {
        .name = "failover",
        .arity = -2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_failover,
        .since = "3.0.0",
        .summary = "Starts a manual failover that promotes this replica to primary.",
        .complexity = "O(1)",
        .arguments = cluster_failover_arguments,
    },
    {
        .name = "flushslot",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_WRITE | COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING,
        .categories = CATEGORY_KEYSPACE,
        .container = "cluster",
        .databases = DATABASES_ALL,
        .handler = cluster_command_flushslot,
        .since = "9.0.0",
        .summary = "Deletes all of this node's keys in a slot.",
        .complexity = "O(N) where N is the number of keys in the slot.",
        .arguments = cluster_flushslot_arguments,
    },
    {
        .name = "flushslots",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_flushslots,
        .since = "3.0.0",
        .summary = "Unassign all slots of this node.",
        .complexity = "O(1)",
    },
    {
        .name = "forget",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_forget,
        .since = "3.0.0",
        .summary = "Removes a node from this node's table, or from the whole cluster if the "
                   "metadata log is enabled.",
        .complexity = "O(1)",
        .arguments = node_id_arguments,
    },
    {
        .name = "getkeysinslot",
        .arity = 4,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_EXCLUSIVE,
        .flags = COMMAND_STALE | COMMAND_TOUCHES_ARBITRARY_KEYS,
        .container = "cluster",
        .handler = cluster_command_getkeysinslot,
        .cost = COST_BY(cluster_slot_keys_cost, 80),
        .find_slots = cluster_slot_of_argument,
        .since = "3.0.0",
        .summary = "Returns up to the given number of this node's key names in a slot.",
        .complexity = "O(log(N))",
        .arguments = cluster_getkeysinslot_arguments,
        .tips = varying_tips,
    },
    {
        .name = "getslotmigrations",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_getslotmigrations,
        .since = "9.0.0",
        .summary =
            "Lists the running and recently finished atomic slot migrations to and from this node.",
        .complexity = "O(N) for the moves.",
    },
    {
        .name = "help",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_help,
        .since = "5.0.0",
        .summary = "Usage text for CLUSTER.",
        .complexity = "O(1)",
    },
    {
        .name = "info",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_info,
        .since = "3.0.0",
        .summary = "Returns the state and the counters of the cluster as lines of text.",
        .complexity = "O(1)",
        .tips = varying_tips,
    },
    {
        .name = "keyslot",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_keyslot,
        .since = "3.0.0",
        .summary = "Hash slot number of a key name.",
        .complexity = "O(N)",
        .arguments = cluster_keyslot_arguments,
    },
    {
        .name = "links",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_links,
        .since = "7.0.0",
        .summary = "Lists the cluster bus connections to and from other nodes.",
        .complexity = "O(N)",
        .tips = varying_tips,
    },
    {
        .name = "meet",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_meet,
        .since = "3.0.0",
        .summary = "Start a handshake with another node.",
        .complexity = "O(1)",
        .arguments = cluster_meet_arguments,
    },
    {
        .name = "migrateslots",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .databases = DATABASES_ALL,
        .handler = cluster_command_migrateslots,
        .since = "9.0.0",
        .summary = "Migrates slots with all their keys to other nodes.",
        .complexity = "O(N) for the slots; the keys are sent in the background.",
        .arguments = cluster_migrateslots_arguments,
    },
    {
        .name = "migration",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .databases = DATABASES_ALL,
        .handler = cluster_command_migration,
        .since = "8.4.0",
        .summary = "Imports slots with all their keys into this node, or shows or cancels such "
                   "migrations.",
        .complexity = "O(N) for the slots, or for the moves; the keys come in the background.",
        .arguments = cluster_migration_arguments,
    },
    {
        .name = "myid",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_myid,
        .since = "3.0.0",
        .summary = "Node ID of this server.",
        .complexity = "O(1)",
    },
    {
        .name = "myshardid",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_myshardid,
        .since = "7.2.0",
        .summary = "Shard ID of this server.",
        .complexity = "O(1)",
        .tips = varying_tips,
    },
    {
        .name = "nodes",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_nodes,
        .since = "3.0.0",
        .summary = "Lists the known nodes in the format of nodes.conf.",
        .complexity = "O(N)",
        .tips = varying_tips,
    },
    {
        .name = "notebackup",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_SCRIPT | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_notebackup,
        .since = "8.0.0",
        .summary = "Record that a backup is complete, for monitoring.",
        .complexity = "O(1)",
    },
    {
        .name = "replicas",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_ADMIN | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_replicas,
        .since = "5.0.0",
        .summary = "Lists the replicas of a primary in the format of CLUSTER NODES.",
        .complexity = "O(1)",
        .arguments = node_id_arguments,
        .tips = varying_tips,
    },
    {
        .name = "replicate",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_NO_SCRIPT | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_replicate,
        .since = "3.0.0",
        .summary = "Makes this node a replica of the given primary. With NO ONE, a replica deletes "
                   "its data and becomes a primary without slots.",
        .complexity = "O(1)",
        .arguments = cluster_replicate_arguments,
    },
    {
        .name = "reset",
        .arity = -2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_SCRIPT | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_reset,
        .since = "3.0.0",
        .summary = "Clears the node's cluster state with a soft or a hard reset.",
        .complexity = "O(N)",
        .arguments = cluster_reset_arguments,
    },
    {
        .name = "saveconfig",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_saveconfig,
        .since = "3.0.0",
        .summary = "Write nodes.conf now.",
        .complexity = "O(1)",
    },
    {
        .name = "set-config-epoch",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_set_config_epoch,
        .since = "3.0.0",
        .summary = "Sets the config epoch of a new node.",
        .complexity = "O(1)",
        .arguments = cluster_set_config_epoch_arguments,
    },
    {
        .name = "setslot",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_MAY_REPLICATE |
                 COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_setslot,
        .since = "3.0.0",
        .summary = "Marks a slot as migrating, importing or stable, or assigns it to a node.",
        .complexity = "O(1)",
        .arguments = cluster_setslot_arguments,
    },
    {
        .name = "shards",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_shards,
        .since = "7.0.0",
        .summary = "Slots, nodes and health grouped per shard.",
        .complexity = "O(N)",
        .tips = varying_tips,
    },
    {
        .name = "slaves",
        .arity = 3,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_ADMIN | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_replicas,
        .since = "3.0.0",
        .summary = "Former name of CLUSTER REPLICAS.",
        .complexity = "O(1)",
        .deprecated_since = "5.0.0",
        .replaced_by = "`CLUSTER REPLICAS`",
        .arguments = node_id_arguments,
        .tips = varying_tips,
    },
    {
        .name = "slot-stats",
        .arity = -4,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_EXCLUSIVE,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_slot_stats,
        .since = "8.0.0",
        .summary = "Per-slot usage counters, by range or ordered by a metric.",
        .complexity = "O(N)",
        .arguments = cluster_slot_stats_arguments,
        .tips = all_shards_tips,
    },
    {
        .name = "slots",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE,
        .container = "cluster",
        .handler = cluster_command_slots,
        .since = "3.0.0",
        .summary = "Slot ranges with their serving nodes.",
        .complexity = "O(N)",
        .deprecated_since = "7.0.0",
        .replaced_by = "`CLUSTER SHARDS`",
        .tips = varying_tips,
    },
    {
        .name = "syncslots",
        .arity = -3,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING | COMMAND_STALE | COMMAND_SYSTEM |
                 COMMAND_MAY_REPLICATE | COMMAND_BESIDE_LONG,
        .container = "cluster",
        .handler = cluster_command_syncslots,
        .since = "9.0.0",
        .summary = "An internal command of atomic slot migration.",
        .complexity = "Depends on the subcommand.",
    },
    {
        .name = "trimslots",
        .arity = 2,
        .group = GROUP_CLUSTER,
        .flags = COMMAND_WRITE | COMMAND_ADMIN | COMMAND_NO_ASYNC_LOADING,
        .categories = CATEGORY_KEYSPACE,
        .container = "cluster",
        .databases = DATABASES_ALL,
        .handler = cluster_command_trim_strays,
        .since = "9.1.0",
        .summary = "Deletes this node's keys in slots that other nodes own.",
        .complexity = "O(1) for the command, O(N) in the background for N keys.",
    },
    COMMAND_END,
};

static const char *const clusterscan_tips[] = {"nondeterministic_output", "request_policy:special",
                                               "response_policy:special", NULL};

static const struct argument clusterscan_arguments[] = {
    {.name = "cursor", .kind = ARGUMENT_STRING},
    {.name = "match-pattern", .kind = ARGUMENT_PATTERN, .token = "MATCH", .is_optional = true},
    {.name = "count", .kind = ARGUMENT_INTEGER, .token = "COUNT", .is_optional = true},
    {.name = "type", .kind = ARGUMENT_STRING, .token = "TYPE", .is_optional = true},
    {.name = "slot", .kind = ARGUMENT_INTEGER, .token = "SLOT", .is_optional = true},
    {.name = NULL},
};

const struct command cluster_commands[] = {
    {
        .name = "cluster",
        .arity = -2,
        .group = GROUP_CLUSTER,
        .replicas = {.first = 1, .end = OPTIONS_ONLY_FIRST, .options = newer_cluster_options},
        .subcommands = cluster_subcommands,
        .since = "3.0.0",
        .summary = "Parent of the cluster subcommands.",
        .complexity = "Depends on the subcommand.",
    },
    {
        .name = "clusterscan",
        .arity = -2,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_EXCLUSIVE,
        .flags = COMMAND_READONLY | COMMAND_WALKS_SLOTS,
        .categories = CATEGORY_KEYSPACE,
        .keys = KEYS_AT(1, KEY_NOT_KEY),
        .forwarding = {.refusal = FORWARD_NO_CLUSTER},
        .handler = cluster_command_clusterscan,
        .cost = COST_MODEL(key_walk_cost, 60, 3, COST_IF_ARGUMENT),
        .find_slots = cluster_clusterscan_slots,
        .since = "9.1.0",
        .summary = "Iterates over the key names of the whole cluster with a cursor.",
        .complexity = "O(N) where N is the number of keys looked at.",
        .arguments = clusterscan_arguments,
        .tips = clusterscan_tips,
    },
    {
        .name = "trimslots",
        .arity = -5,
        .group = GROUP_SERVER,
        .flags = COMMAND_WRITE,
        .categories = CATEGORY_KEYSPACE | CATEGORY_DANGEROUS,
        .databases = DATABASES_ALL,
        .forwarding = {.refusal = FORWARD_NO_CLUSTER},
        .replicas = {.kinds = IN_REDIS_8_8 | IN_DUNLIN},
        .handler = cluster_command_trimslots,
        .since = "8.4.0",
        .summary = "Delete the keys of slots that this node does not own.",
        .complexity = "O(1) for the command, O(N) in the background for N keys.",
        .arguments = trimslots_arguments,
    },
    {
        .name = "asking",
        .arity = 1,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_FAST,
        .categories = CATEGORY_CONNECTION,
        .handler = cluster_command_asking,
        .since = "3.0.0",
        .summary = "Allows the next command to access a slot that is being imported.",
        .complexity = "O(1)",
    },
    {
        .name = "readonly",
        .arity = 1,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_FAST | COMMAND_LOADING | COMMAND_STALE,
        .categories = CATEGORY_CONNECTION,
        .forwarding = {.way = WAY_HERE},
        .handler = cluster_command_readonly,
        .since = "3.0.0",
        .summary = "Permit reads from this cluster replica.",
        .complexity = "O(1)",
    },
    {
        .name = "readwrite",
        .arity = 1,
        .group = GROUP_CLUSTER,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_FAST | COMMAND_LOADING | COMMAND_STALE,
        .categories = CATEGORY_CONNECTION,
        .forwarding = {.way = WAY_HERE},
        .handler = cluster_command_readwrite,
        .since = "3.0.0",
        .summary = "Cancels READONLY for this connection.",
        .complexity = "O(1)",
    },
    COMMAND_END,
};

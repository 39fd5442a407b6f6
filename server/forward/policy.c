#include "server/forward/policy.h"

#include "server/base/mem.h"
#include "server/forward/info_sum.h"

#define NOT_HERE(what) "ERR " what " is not available on the forwarding port: "
#define NO_REPLICATION                                                                             \
    NOT_HERE("Replication")                                                                        \
    "a node has only its own shard's data. For a backup use dunlin-cli --cluster backup"
#define NO_CLUSTER "ERR This instance has cluster support disabled"

static const struct forward_policy here = {.way = WAY_HERE};

static const struct forward_policy *refine_script_debug(const struct bytes *argv, uint32_t argc) {
    (void)argc;
    return bytes_equal_text_nocase(argv[2], "yes") || bytes_equal_text_nocase(argv[2], "sync")
               ? NULL
               : &here;
}

static const struct forward_policy *refine_info(const struct bytes *argv, uint32_t argc) {
    static const struct forward_policy of_any_node = {.may_travel = true};
    for (uint32_t i = 1; i < argc; i++) {
        if (info_sum_covers(argv[i])) return NULL;
    }
    return argc == 1 ? NULL : &of_any_node;
}

/* Applications switch keyspace events on by themselves. Other options may have to differ among nodes. */
static const struct forward_policy *refine_config_set(const struct bytes *argv, uint32_t argc) {
    static const struct forward_policy mixed = {.way = WAY_ALL, .sets_own_options = true};
    for (uint32_t i = 2; i < argc; i += 2) {
        if (bytes_equal_text_nocase(argv[i], EVENTS_OPTION)) return argc <= 4 ? NULL : &mixed;
    }
    return &here;
}

/* Commands that are not listed go to the owner of their keys. Those without keys stay here. */
static const struct {
    const char *name;
    struct forward_policy policy;
} listed[] = {
    {"mget", {.way = WAY_SPLIT, .merge = MERGE_BY_KEY}},
    {"mset", {.way = WAY_SPLIT, .merge = MERGE_FIRST}},
    {"del", {.way = WAY_SPLIT, .merge = MERGE_SUM}},
    {"unlink", {.way = WAY_SPLIT, .merge = MERGE_SUM}},
    {"exists", {.way = WAY_SPLIT, .merge = MERGE_SUM}},
    {"touch", {.way = WAY_SPLIT, .merge = MERGE_SUM}},

    {"scan", {.way = WAY_SCAN}},
    {"keys", {.way = WAY_SHARDS, .merge = MERGE_JOIN, .covers_keys = true}},
    {"dbsize", {.way = WAY_SHARDS, .merge = MERGE_SUM, .covers_keys = true}},
    {"randomkey", {.way = WAY_SHARDS, .merge = MERGE_ANY, .covers_keys = true}},
    {"flushall", {.way = WAY_SHARDS, .covers_keys = true}},
    {"flushdb", {.way = WAY_SHARDS, .covers_keys = true}},
    {"eval", {.way = WAY_OWNER, .has_script = true}},
    {"eval_ro", {.way = WAY_OWNER, .has_script = true}},
    {"evalsha", {.way = WAY_OWNER, .with_text = "eval"}},
    {"evalsha_ro", {.way = WAY_OWNER, .with_text = "eval_ro"}},
    {"script|load", {.way = WAY_NODES, .is_repeatable = true}},
    {"script|flush", {.way = WAY_NODES, .is_repeatable = true}},
    {"script|exists", {.way = WAY_SHARDS, .merge = MERGE_LEAST, .is_repeatable = true}},
    {"script|show", {.way = WAY_OWNER, .is_repeatable = true}},
    {"function|list", {.way = WAY_OWNER, .is_repeatable = true}},
    {"function|dump", {.way = WAY_OWNER, .is_repeatable = true}},
    {"function|load", {.way = WAY_SHARDS}},
    {"function|delete", {.way = WAY_SHARDS}},
    {"function|flush", {.way = WAY_SHARDS}},
    {"function|restore", {.way = WAY_SHARDS}},
    {"wait", {.way = WAY_WAIT, .merge = MERGE_LEAST, .is_repeatable = true}},
    {"waitaof", {.way = WAY_WAIT, .merge = MERGE_LEAST, .is_repeatable = true}},

    {"watch", {.way = WAY_WATCH, .is_repeatable = true}},
    {"exec", {.way = WAY_EXEC}},
    {"multi", {.may_travel = true}},
    {"unwatch", {.may_travel = true}},
    {"select", {.may_travel = true}},
    {"ping", {.may_travel = true}},
    {"echo", {.may_travel = true}},
    {"time", {.may_travel = true}},

    {"publish", {.way = WAY_PUBLISH, .merge = MERGE_SUM, .counts_receivers = true}},
    {"spublish", {.way = WAY_OWNER, .merge = MERGE_SUM, .counts_receivers = true}},
    {"pubsub|channels", {.way = WAY_ALL, .merge = MERGE_UNION, .is_repeatable = true}},
    {"pubsub|shardchannels", {.way = WAY_ALL, .merge = MERGE_UNION, .is_repeatable = true}},
    {"pubsub|numpat", {.way = WAY_ALL, .merge = MERGE_UNION_SIZE, .is_repeatable = true}},
    {"pubsub|numsub", {.way = WAY_ALL, .merge = MERGE_COUNTS, .is_repeatable = true}},
    {"pubsub|shardnumsub", {.way = WAY_ALL, .merge = MERGE_COUNTS, .is_repeatable = true}},
    {"ssubscribe", {.way = WAY_HERE}},
    {"sunsubscribe", {.way = WAY_HERE}},
    {"client|tracking", {.sets_tracking = true}},

    {"info", {.way = WAY_ALL, .merge = MERGE_INFO, .is_repeatable = true, .refine = refine_info}},
    {"client|list", {.way = WAY_ALL, .merge = MERGE_LINES, .is_repeatable = true}},
    {"client|kill", {.way = WAY_ALL, .merge = MERGE_FOUND}},
    {"client|unblock", {.way = WAY_ALL, .merge = MERGE_MOST}},
    {"client|pause", {.way = WAY_SHARDS, .is_repeatable = true}},
    {"client|unpause", {.way = WAY_ALL}},
    {"config|set", {.way = WAY_ALL, .refine = refine_config_set}},
    {"config|resetstat", {.way = WAY_ALL}},
    {"acl|setuser", {.way = WAY_ALL}},
    {"acl|deluser", {.way = WAY_ALL, .merge = MERGE_MOST}},
    {"acl|save", {.way = WAY_ALL}},
    {"acl|load", {.way = WAY_ALL}},

    {"cluster|config", {.way = WAY_HERE}},
    {"readonly", {.way = WAY_HERE}},
    {"readwrite", {.way = WAY_HERE}},
    {"trimslots", {.refusal = NO_CLUSTER}},
    {"clusterscan", {.refusal = NO_CLUSTER}},
    {"forwardlink", {.refusal = NO_CLUSTER}},
    {"swapdb", {.refusal = "ERR SWAPDB is not allowed in cluster mode"}},
    {"sync", {.refusal = NO_REPLICATION}},
    {"psync", {.refusal = NO_REPLICATION}},
    {"replconf", {.refusal = NO_REPLICATION}},
    {"script|debug",
     {.refusal = NOT_HERE("SCRIPT DEBUG") "connect to the ordinary port of the keys' owner",
      .refine = refine_script_debug}},
};

static struct forward_policy find_policy(const struct command_entry *entry) {
    char name[96];
    command_full_name(entry->row, name, sizeof(name));
    for (size_t i = 0; i < ARRAY_COUNT(listed); i++) {
        if (strcmp(listed[i].name, name) == 0) return listed[i].policy;
    }
    uint32_t flags = entry->row->flags;
    if ((flags & COMMAND_SPLITS) != 0)
        return (struct forward_policy){.way = WAY_SPLIT,
                                       .merge = (flags & COMMAND_WRITE) != 0 ? MERGE_FIRST
                                                                             : MERGE_BY_KEY,
                                       .needs_probe = true,
                                       .shared_words = (uint8_t)(-1 - entry->row->keys[0].last)};
    if (entry->row->group == GROUP_CLUSTER) return (struct forward_policy){.refusal = NO_CLUSTER};
    return (struct forward_policy){.way = entry->has_keys ? WAY_OWNER : WAY_HERE};
}

static struct forward_policy policy_of(const struct command_entry *entry) {
    struct forward_policy policy = find_policy(entry);
    policy.may_travel |= policy.way != WAY_HERE;
    policy.is_repeatable |= (entry->row->flags & COMMAND_READONLY) != 0;
    if (policy.refusal != NULL) policy.way = WAY_REFUSED;
    return policy;
}

struct forward_policy *forward_policies_create(const struct command_table *commands) {
    struct forward_policy *policies =
        mem_alloc_zero(command_table_id_count(commands) * sizeof(*policies));
    for (uint32_t i = 0; i < command_table_count(commands); i++) {
        const struct command_entry *entry = command_table_entry_at(commands, i);
        policies[entry->id] = policy_of(entry);
        for (uint32_t k = 0; k < entry->subcommand_count; k++)
            policies[entry->subcommands[k].id] = policy_of(&entry->subcommands[k]);
    }
    return policies;
}

#include "server/forward/policy.h"

#include "server/base/mem.h"
#include "server/forward/info_sum.h"

static const struct forward_policy here = {.way = WAY_HERE};

static const struct forward_policy *refine_info(const struct bytes *argv, uint32_t argc) {
    static const struct forward_policy of_any_node = {.way = WAY_HERE, .may_travel = true};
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

const struct forward_policy *forward_policy_refine(const struct forward_policy *policy,
                                                   const struct bytes *argv, uint32_t argc) {
    const struct forward_policy *other = NULL;
    if (policy->condition == IF_SUMMED_SECTION) other = refine_info(argv, argc);
    if (policy->condition == IF_EVENTS_OPTION) other = refine_config_set(argv, argc);
    if (policy->condition == IF_DEBUGGING && !bytes_equal_text_nocase(argv[2], "yes") &&
        !bytes_equal_text_nocase(argv[2], "sync"))
        other = &here;
    return other != NULL ? other : policy;
}

static struct forward_policy policy_of(const struct command_entry *entry) {
    struct forward_policy policy = entry->row->forwarding;
    // Such a command travels only in a transaction, and then as KEYS does.
    if ((entry->row->flags & COMMAND_FANS_OUT) != 0 && policy.way == WAY_DEFAULT)
        policy = (struct forward_policy){.way = WAY_SHARDS, .covers_keys = true};
    if (policy.way == WAY_DEFAULT) {
        if (entry->row->group == GROUP_CLUSTER) policy.refusal = FORWARD_NO_CLUSTER;
        policy.way = entry->has_keys && policy.refusal == NULL ? WAY_OWNER : WAY_HERE;
    }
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

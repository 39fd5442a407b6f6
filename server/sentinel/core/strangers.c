/* Addresses of nodes that are gone may be given to others, as those of containers are. A node of
 * another fleet must not be turned to our primary, since it would lose its data; nor may it become
 * our primary; nor should the sentinels of the two fleets meet in its channel. But a member that is
 * taken for a stranger stays a second primary. So a new process at a known address is a member, whatever
 * clients have written to it, unless something shows that it is another server. */
#include "server/sentinel/core/sentinel_internal.h"

static bool is_in_shard(const struct shard *shard, const struct address *address) {
    return address_equal(&shard->primary->address, address) || replica_at(shard, address) != NULL;
}

static bool reported_primary(const struct instance *instance, struct address *out) {
    const struct node_info *info = &instance->node.info;
    return !info->is_primary &&
           address_parse(bytes_of_text(info->primary_host), info->primary_port, true, out);
}

/* The address that an unlinked replica follows is its own setting, whoever is there. A linked one has
 * the data of the process at that address. */
static bool follows_member(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    struct address address;
    if (!reported_primary(instance, &address)) return false;
    if (address_equal(&address, &shard->primary->address))
        return !instance->node.info.link_is_up || !is_stranger(shard->primary);
    const struct instance *other = replica_at(shard, &address);
    return other != NULL && other->node.membership == MEMBERSHIP_OURS;
}

/* ---- Nodes of other shards that this sentinel watches ---- */

static bool has_process(const struct shard *shard, const struct instance *instance) {
    const struct instance *primary = shard->primary;
    if (instance->node.info.is_primary)
        return primary->node.reports_primary && strcmp(primary->run_id, instance->run_id) == 0;
    if (!follows(instance, &primary->address)) return false;
    for (size_t i = 0; i < shard->replicas.count; i++)
        if (strcmp(shard->replicas.items[i]->run_id, instance->run_id) == 0) return true;
    return false;
}

/* NULL: none. */
static const struct shard *other_owner(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    const struct sentinel *s = shard->sentinel;
    const struct address *ours = &shard->primary->address;
    if (instance->run_id[0] == 0 || follows(instance, ours)) return NULL;
    for (size_t i = 0; i < s->shard_count; i++) {
        const struct shard *other = s->shards[i];
        // One primary can be watched under two names.
        bool is_same = other == shard || is_in_shard(other, ours);
        if (!is_same && has_process(other, instance)) return other;
    }
    return NULL;
}

/* ---- Nodes of fleets that others watch ---- */

/* It has replicas, and we know none of them. */
static bool leads_strangers(const struct instance *instance) {
    struct bytes text = buffer_view(&instance->node.info_text);
    struct listed_replica listed;
    bool has_any = false;
    for (size_t at = 0; node_info_next_replica(text, &at, &listed);) {
        struct address address;
        if (listed.lag_s > LISTED_LAG_MAX_S ||
            !address_parse(listed.host, listed.port, true, &address))
            continue;
        if (is_in_shard(instance->shard, &address)) return false;
        has_any = true;
    }
    return has_any;
}

/* A recreated container has another installation id, but the same configuration path. So have the
 * containers of other fleets, and that alone must not make their data the shard's. */
static bool is_known_server(const struct instance *instance) {
    const struct known_node *known = &instance->node.known;
    const struct node_info *info = &instance->node.info;
    if (find_installation(instance) != NULL) return true;
    if (known->config_file == 0) return info->config_file != 0;
    bool may_have_other_data =
        has_loaded_history(info) || (info->installation != 0 && !has_started_empty(info));
    return known->config_file == info->config_file &&
           (instance->kind == KIND_REPLICA || !may_have_other_data);
}

/* Data that the process has loaded from elsewhere must survive its demotion: a Dunlin server saves it in
 * lost+found, but Redis and Valkey do not, nor would the replicas of another fleet keep serving it. */
static bool may_be_demoted(const struct instance *instance) {
    const struct data_node *node = &instance->node;
    const struct node_info *info = &node->info;
    if (!info->is_primary || info->is_loading) return false;
    if (has_started_empty(info)) return true;
    return !leads_strangers(instance) &&
           (info->installation != 0 || info->config_file == node->known.config_file);
}

void note_named_primary(struct shard *shard) {
    struct instance *primary = shard->primary;
    if (primary->node.membership != MEMBERSHIP_OURS && may_be_demoted(primary))
        primary->node.has_had_clients = true;
}

/* The operator has named the first primary. A later process at its address is accepted once it turns
 * out that no replica has better data, and a majority still names that address. */
static bool is_accepted_primary(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    const struct data_node *node = &instance->node;
    if (instance->kind != KIND_PRIMARY) return false;
    if (node->known.config_file == 0 || (node->info.is_restored && !leads_strangers(instance)))
        return true;
    return node->restart.serving_ms != 0 && !is_checking_restart(shard) && !node->has_lost_data &&
           shard->failover.state == FAILOVER_NONE &&
           config_is_confirmed(shard, node->restart.serving_ms);
}

/* A process that was ours stays ours, whomever it is told to follow. */
static enum membership find_membership(const struct instance *instance) {
    const struct data_node *node = &instance->node;
    const struct node_info *info = &node->info;
    if (node->membership == MEMBERSHIP_OURS || is_accepted_primary(instance) ||
        follows_member(instance) || has_known_history(instance))
        return MEMBERSHIP_OURS;
    // Not before it is replaced: as a member, it would pass its data off as the shard's.
    if (node->has_had_clients && instance->kind == KIND_REPLICA) return MEMBERSHIP_OURS;
    if (!info->has_role || info->is_loading) return MEMBERSHIP_UNKNOWN;
    bool is_in_other_fleet = info->is_primary ? leads_strangers(instance) : info->link_is_up;
    // The replicas of the primary's address may be new ones of ours.
    if (is_in_other_fleet && instance->kind != KIND_PRIMARY) return MEMBERSHIP_STRANGER;
    if (is_known_server(instance)) return MEMBERSHIP_OURS;
    return info->key_count > 0 || is_in_other_fleet ? MEMBERSHIP_STRANGER : MEMBERSHIP_UNKNOWN;
}

bool takes_orders(const struct instance *instance) {
    const struct data_node *node = &instance->node;
    const struct shard *shard = instance->shard;
    const struct instance *promoted = shard->failover.promoted;
    // One process under two addresses must not be told to follow itself.
    if (!has_current_info(instance) ||
        is_same_process(instance, promoted != NULL ? promoted : shard->primary))
        return false;
    return node->membership == MEMBERSHIP_OURS || node->has_had_clients ||
           (node->membership == MEMBERSHIP_UNKNOWN && !node->info.is_loading);
}

/* A replica that uses a host name looks like a stranger until the primary has answered too. */
static void report_stranger(struct instance *instance) {
    const struct sentinel *s = instance->shard->sentinel;
    if (instance->kind == KIND_PRIMARY || instance->node.is_withheld ||
        age_ms(s, instance->node.stranger_ms) < s->periods_ms[PERIOD_PUBLISH])
        return;
    instance->node.is_withheld = true;
    event_with(
        instance, LOG_LEVEL_WARNING, "+reconf-withheld",
        "#it is another server than the member that was there; to add it, send it REPLICAOF");
}

static void forget(struct instance *instance, const char *owner) {
    struct sentinel *s = instance->shard->sentinel;
    event_with(instance, LOG_LEVEL_NOTICE, "+forget-replica", "#it belongs to %s", owner);
    instance_forget(instance);
    persist(s);
}

bool check_identity(struct instance *instance) {
    struct data_node *node = &instance->node;
    struct shard *shard = instance->shard;
    const struct sentinel *s = shard->sentinel;
    bool was_stranger = is_stranger(instance);
    node->membership = find_membership(instance);
    if (is_stranger(instance) != was_stranger) {
        node->stranger_ms = s->now_ms;
        node->is_withheld = false;
    }
    if (is_stranger(instance)) report_stranger(instance);
    if (node->membership == MEMBERSHIP_OURS && !node->info.is_loading) remember_member(instance);
    // An outdated sentinel may name an address that was given away long ago.
    if (instance->kind == KIND_PRIMARY && shard->failover.state < FAILOVER_RECONF &&
        may_reconfigure(shard, 0))
        note_named_primary(shard);
    if (instance->kind != KIND_REPLICA || shard->failover.state != FAILOVER_NONE) return true;
    const struct shard *owner = other_owner(instance);
    // Others take it away after this time, with SLAVEOF.
    bool is_sure = age_ms(s, node->stranger_ms) > shard->options.failover_timeout_ms;
    if (owner == NULL && !(is_stranger(instance) && is_sure)) return true;
    forget(instance, owner != NULL ? owner->name : "another fleet");
    return false;
}

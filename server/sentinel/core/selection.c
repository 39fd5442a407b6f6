/* Which replica becomes the new primary. */
#include "server/sentinel/core/sentinel_internal.h"

/* How old a replica's INFO may be. Less while the primary is down, as INFO is asked for more often
 * then. */
static uint64_t info_limit_ms(const struct shard *shard) {
    const uint64_t *periods_ms = shard->sentinel->periods_ms;
    return shard->primary->s_down_ms != 0 ? 5 * periods_ms[PERIOD_PING]
                                          : 3 * periods_ms[PERIOD_INFO];
}

/* 0 for one that is linked, or that doesn't know. */
static uint64_t link_down_ms(const struct instance *replica) {
    const struct node_info *info = &replica->node.info;
    bool is_cut = !info->is_primary && !info->link_is_up && info->link_down_s > 0;
    return is_cut ? (uint64_t)info->link_down_s * 1000 : 0;
}

static uint64_t least_link_down_ms(const struct shard *shard) {
    uint64_t least_ms = UINT64_MAX;
    for (size_t i = 0; i < shard->replicas.count; i++) {
        const struct instance *replica = shard->replicas.items[i];
        bool counts = !shard->primary->node.has_lost_data || replica->node.can_rescue;
        if (counts && is_reachable(replica) && replica->node.info_ms != 0)
            least_ms = smaller(least_ms, link_down_ms(replica));
    }
    return least_ms == UINT64_MAX ? 0 : least_ms;
}

/* A replica that had lost its primary long before anybody else did has old data. When this sentinel
 * has never heard of the primary, as after a failure of everything, it can't know since when that
 * is gone: then the replicas are measured by the one that saw it last. The same holds for a primary
 * that is back without its data. */
bool was_cut_off_for_long(const struct instance *replica) {
    const struct shard *shard = replica->shard;
    const struct instance *primary = shard->primary;
    uint64_t limit_ms = 10 * shard->options.down_after_ms;
    if (primary->s_down_ms != 0) limit_ms += age_ms(shard->sentinel, primary->s_down_ms);
    if (primary->node.info_ms == 0 || primary->node.has_lost_data)
        limit_ms += least_link_down_ms(shard);
    return link_down_ms(replica) > limit_ms;
}

/* A replica that has never been synchronised tells the offset 0 or 1, depending on the server. One
 * whose data are about to be replaced does, too, but still has its keys. */
bool has_data(const struct node_info *info) {
    return info->link_is_up || info->offset > 1 || info->key_count > 0;
}

/* One that is gone had no keys when it spoke last. */
static bool is_known_empty(const struct instance *instance) {
    const struct data_node *node = &instance->node;
    if (node->info_ms == 0 || node->info.key_count > 0) return false;
    if (!is_reachable(instance)) return !node->info.is_loading;
    return age_ms(instance->shard->sentinel, node->info_ms) <= info_limit_ms(instance->shard) &&
           !has_data(&node->info);
}

/* No node has anything: then there is nothing to lose, either. */
static bool all_are_empty(const struct shard *shard) {
    if (!is_known_empty(shard->primary)) return false;
    for (size_t i = 0; i < shard->replicas.count; i++)
        if (!is_known_empty(shard->replicas.items[i])) return false;
    return true;
}

/* Its data are missing or old. */
static const char *data_problem(const struct instance *replica) {
    const struct node_info *info = &replica->node.info;
    const struct data_node *primary = &replica->shard->primary->node;
    bool is_synchronised = has_data(info) && replica->node.membership == MEMBERSHIP_OURS;
    if (!is_synchronised && !all_are_empty(replica->shard)) return "never-synchronised";
    if (primary->has_lost_data && !replica->node.can_rescue) return "empty";
    if (info->key_count < primary->lost_keys - primary->lost_keys / 2) return "empty";
    // A member that has restarted empty as a primary has only what clients have written since.
    if (info->is_primary && !info->has_replicated && has_started_empty(info) &&
        info->key_count < primary->info.key_count / 2)
        return "empty";
    return was_cut_off_for_long(replica) ? "link-down-too-long" : NULL;
}

const char *replica_problem(const struct instance *replica) {
    return replica_problem_if(replica, false);
}

const char *replica_problem_if(const struct instance *replica, bool takes_old_data) {
    const struct sentinel *s = replica->shard->sentinel;
    const struct data_node *node = &replica->node;
    if (replica->s_down_ms != 0) return "s_down";
    if (!is_reachable(replica)) return "disconnected";
    if (age_ms(s, replica->link->valid_ms) > 5 * s->periods_ms[PERIOD_PING]) return "no-pong";
    // It may be another process since it was connected, and have nothing.
    if (node->info_ms == 0 || node->info_ms < replica->link->commands.since_ms ||
        age_ms(s, node->info_ms) > info_limit_ms(replica->shard))
        return "stale-info";
    const struct instance *primary = replica->shard->primary;
    if (is_same_process(replica, primary) && primary->s_down_ms == 0) return "stale-info";
    if (node->info.priority == 0) return "priority-0";
    if (is_stranger(replica)) return "belongs-to-others";
    if (node->info.is_loading) return "loading";
    if (node->refused_ms != 0 &&
        age_ms(s, node->refused_ms) < replica->shard->options.failover_timeout_ms)
        return "refused";
    return takes_old_data ? NULL : data_problem(replica);
}

/* Offsets can be compared only within one history. 2: the replica has that of the present primary,
 * however it spells the address. 1: it has an earlier one of the shard, or reports none. */
static int history_rank(const struct instance *replica) {
    const struct shard *shard = replica->shard;
    const char *id = replicated_history(&replica->node.info)->id;
    if (replica->node.has_followed) return 2;
    if (id[0] == 0 || replica->node.is_nested) return 1;
    for (size_t i = 0; i <= shard->replicas.count; i++) {
        const struct instance *other = node_at(shard, i);
        if ((i == 0 || other->node.has_followed) &&
            strcmp(id, other->node.info.histories[HISTORY_CURRENT].id) == 0)
            return 2;
    }
    return has_known_history(replica) ? 1 : 0;
}

/* Negative: `a` is the better one. */
static int compare(const struct instance *a, const struct instance *b) {
    const struct data_node *left = &a->node;
    const struct data_node *right = &b->node;
    if (history_rank(a) != history_rank(b)) return history_rank(b) - history_rank(a);
    if (left->info.priority != right->info.priority)
        return left->info.priority < right->info.priority ? -1 : 1;
    if (left->info.offset != right->info.offset)
        return left->info.offset > right->info.offset ? -1 : 1;
    if (left->info.lacks_indexes != right->info.lacks_indexes)
        return left->info.lacks_indexes ? 1 : -1;
    if (a->run_id[0] == 0 || b->run_id[0] == 0) return (a->run_id[0] == 0) - (b->run_id[0] == 0);
    return strcmp(a->run_id, b->run_id);
}

/* Whether `other` would accept writes, and promoting it loses no more data than promoting `replica`. */
static bool can_stand_in(const struct instance *other, const struct instance *replica) {
    return !other->node.info.lacks_disk && history_rank(other) == history_rank(replica) &&
           other->node.info.offset >= replica->node.info.offset;
}

/* With `replaced`, only replicas that can stand in for it count. */
static struct instance *find_best(const struct shard *shard, bool takes_old_data,
                                  const struct instance *replaced) {
    struct instance *best = NULL;
    for (size_t i = 0; i < shard->replicas.count; i++) {
        struct instance *replica = shard->replicas.items[i];
        if (replica_problem_if(replica, takes_old_data) != NULL) continue;
        if (replaced != NULL && !can_stand_in(replica, replaced)) continue;
        if (best == NULL || compare(replica, best) < 0) best = replica;
    }
    return best;
}

struct instance *select_replica(const struct shard *shard, bool takes_old_data) {
    struct instance *best = find_best(shard, takes_old_data, NULL);
    if (best == NULL || !best->node.info.lacks_disk) return best;
    struct instance *other = find_best(shard, takes_old_data, best);
    return other != NULL ? other : best;
}

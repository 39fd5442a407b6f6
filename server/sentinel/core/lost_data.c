/* A primary that restarts with less than half of a replica's keys has lost its data. It counts as
 * down, so that the replica takes over instead of copying the loss.
 *
 * Only INFO from after the restart counts: an older one may predate all the data. */
#include "server/sentinel/core/sentinel_internal.h"

/* How long after the restart a replica may still report data that the primary lacks. Later the
 * primary has taken too many writes of its own. */
#define CHECK_MS 10000u

bool is_checking_restart(const struct shard *shard) {
    const struct restart *restart = &shard->primary->node.restart;
    return restart->is_loading ||
           (restart->serving_ms != 0 && age_ms(shard->sentinel, restart->serving_ms) < CHECK_MS);
}

void note_restart(struct instance *primary, const struct node_info *last) {
    struct restart *restart = &primary->node.restart;
    // After two restarts in a row, the process before both had the data.
    if (primary->node.lost_keys == 0 && !restart->is_loading) {
        restart->last_keys = last->key_count;
        restart->last_offset = last->offset;
    }
    restart->is_loading = true;
}

/* Clients write to the primary again at once, so what it has loaded is compared. If it does not
 * tell that, its first count is taken. */
static uint64_t count_start_keys(const struct node_info *info) {
    bool is_told = info->has_log ? info->tells_log_count : info->tells_dump_count;
    uint64_t loaded = info->log_count > 0 ? info->log_count : info->dump_count;
    return (is_told ? smaller(loaded, info->key_count) : info->key_count) + info->expired_count;
}

static void note_start_keys(struct instance *primary) {
    struct shard *shard = primary->shard;
    struct data_node *node = &primary->node;
    node->restart.is_loading = false;
    node->restart.serving_ms = shard->sentinel->now_ms;
    node->restart.start_keys = count_start_keys(&node->info);
    for (size_t i = 0; i < shard->replicas.count; i++)
        send_info(shard->replicas.items[i]);
}

/* How many keys of the old process this replica could bring back. A replica that is linked again has
 * the data of the new process. */
static uint64_t keys_to_rescue(const struct instance *replica) {
    const struct data_node *node = &replica->node;
    const struct restart *restart = &replica->shard->primary->node.restart;
    if (node->info_ms < restart->serving_ms || node->info.link_is_up) return 0;
    if (replica->s_down_ms != 0 || node->is_stranger || node->info.priority == 0 ||
        was_cut_off_for_long(replica))
        return 0;
    // A replica that lags may have keys that clients have deleted since.
    bool lags = node->info.offset < restart->last_offset;
    return lags ? smaller(node->info.key_count, restart->last_keys) : node->info.key_count;
}

void check_lost_data(struct shard *shard) {
    struct data_node *node = &shard->primary->node;
    if (node->restart.is_loading && !node->info.is_loading) note_start_keys(shard->primary);
    if (node->restart.is_loading || (node->lost_keys == 0 && !is_checking_restart(shard))) return;
    uint64_t most = 0;
    for (size_t i = 0; i < shard->replicas.count; i++) {
        uint64_t count = keys_to_rescue(shard->replicas.items[i]);
        if (count > most) most = count;
    }
    bool has_lost = node->restart.start_keys < most - most / 2;
    if (has_lost && node->lost_keys == 0)
        effect_log(shard->sentinel, LOG_LEVEL_WARNING,
                   "The primary of %s has come back with %llu keys, a replica has %llu: it "
                   "counts as down until a replica has taken over",
                   shard->name, (unsigned long long)node->restart.start_keys,
                   (unsigned long long)most);
    node->lost_keys = has_lost ? most : 0;
}

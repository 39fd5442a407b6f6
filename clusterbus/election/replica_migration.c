/* A shard with more than enough replicas gives one to a primary that has lost all of its own
 * (specification 6.8). */
#include "clusterbus/election/election.h"

#define MIGRATION_DELAY_MS 5000u
#define RECENT_MS 200u /* Two ticks. */

static bool is_orphaned(const struct node *node) {
    return node_is(node, BUS_NODE_PRIMARY) && !node_is(node, BUS_NODE_FAILED) &&
           node_is(node, BUS_NODE_MIGRATE_TO) && node_working_replicas(node) == 0;
}

/* Replicas that could take over. One that has not synchronised yet sends offset 0. */
static uint32_t healthy_replicas(const struct bus *bus, const struct node *primary) {
    uint32_t count = 0;
    FOR_EACH_REPLICA (replica, primary) {
        bool has_data =
            replica == bus->myself || replica->repl_offset > 0 || primary->repl_offset == 0;
        count += has_data && !node_is(replica, BUS_NODE_FAILED | BUS_NODE_SUSPECTED);
    }
    return count;
}

/* Pings the node if not. */
static bool was_just_seen(struct bus *bus, const struct node *node) {
    if (node == bus->myself || bus->now_ms - node->data_received_ms <= RECENT_MS) return true;
    message_ping_if_idle(bus, node);
    return false;
}

/* A node that has died counts as healthy until the node timeout, and this may be the last one left. */
static bool is_shard_alive(struct bus *bus, const struct node *primary) {
    bool is_alive = was_just_seen(bus, primary);
    for (uint32_t i = 0; i < primary->replica_count; i++)
        if (!node_is(primary->replicas[i], BUS_NODE_FAILED | BUS_NODE_SUSPECTED))
            is_alive &= was_just_seen(bus, primary->replicas[i]);
    return is_alive;
}

/* Called at each tick in every role, since the time without replicas must be uninterrupted. */
void replica_migration_note(struct bus *bus, struct node *node) {
    if (!is_orphaned(node))
        node->orphaned_ms = 0;
    else if (node->orphaned_ms == 0)
        node->orphaned_ms = bus->now_ms;
}

void replica_migration_run(struct bus *bus, uint32_t max_replicas) {
    struct node *primary = bus->myself->primary;
    /* A replica that must take over from its own primary stays. */
    if (!bus->gossip->health.is_ok || primary == NULL || bus->elections->manual.end_ms != 0 ||
        bus->log.is_busy)
        return;
    /* The primary may be dead without our knowing, and my data may be the only copy. */
    if (my_primary_link(bus) != BUS_PRIMARY_LINKED) return;
    if (healthy_replicas(bus, primary) <= bus->config.migration_barrier) return;

    struct node *target = NULL;
    struct node *candidate = bus->myself;
    FOR_EACH_NODE (node, bus) {
        if (target == NULL && node->orphaned_ms != 0 && node_slot_count(bus, node) > 0)
            target = node;
        if (!node_is(node, BUS_NODE_PRIMARY) || node_working_replicas(node) != max_replicas)
            continue;
        for (uint32_t j = 0; j < node->replica_count; j++)
            if (node_id_compare(&node->replicas[j]->id, &candidate->id) < 0)
                candidate = node->replicas[j];
    }
    if (target == NULL || candidate != bus->myself) return;
    if (bus->now_ms - target->orphaned_ms <= MIGRATION_DELAY_MS) return;
    if (!is_shard_alive(bus, primary)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Migrating to orphaned primary " ID_FORMAT, target->id.text);
    bus_command_self(bus, BUS_COMMAND_REPLICATE, target);
}

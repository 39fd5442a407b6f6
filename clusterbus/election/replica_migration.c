/* A shard with more than enough replicas gives one to a primary that has lost all of its own
 * (specification 6.8). */
#include "clusterbus/election/election.h"

#define MIGRATION_DELAY_MS 5000u
#define RECENT_MS 200u /* Two ticks. */

static bool is_working_primary(const struct node *node) {
    return node_is(node, BUS_NODE_PRIMARY) && node_state(node) != NODE_FAILED;
}

static bool is_orphaned(const struct node *node) {
    return is_working_primary(node) && node_is(node, BUS_NODE_MIGRATE_TO) &&
           node_working_replicas(node) == 0;
}

/* It runs in every role, since the time without replicas must be uninterrupted. */
void replica_migration_note(struct bus *bus, struct node *node) {
    if (!is_orphaned(node))
        node->orphaned_ms = 0;
    else if (node->orphaned_ms == 0)
        node->orphaned_ms = bus->now_ms;
}

/* Replicas that could take over. One that has not synchronised yet advertises offset 0. */
static uint32_t count_healthy_replicas(const struct bus *bus, const struct node *primary) {
    uint32_t count = 0;
    FOR_EACH_REPLICA (replica, primary) {
        bool has_data =
            replica == bus->myself || replica->repl_offset > 0 || primary->repl_offset == 0;
        count += has_data && node_state(replica) == NODE_ALIVE;
    }
    return count;
}

/* Some primary with slots is orphaned, and no shard has more replicas than this one. */
static bool should_shard_give(const struct bus *bus, uint32_t replica_count) {
    bool has_orphan = false;
    FOR_EACH_NODE (node, bus) {
        if (is_working_primary(node) && node_working_replicas(node) > replica_count) return false;
        has_orphan |= is_orphaned(node) && node_slot_count(bus, node) > 0;
    }
    return has_orphan;
}

/* Of the replicas of all shards with that many, the one with the smallest id migrates. */
static bool is_first_to_migrate(const struct bus *bus, uint32_t replica_count) {
    FOR_EACH_NODE (node, bus)
        if (node_is(node, BUS_NODE_PRIMARY) && node_working_replicas(node) == replica_count &&
            node_id_compare(&node->replicas[0]->id, &bus->myself->id) < 0)
            return false;
    return true;
}

static struct node *find_target(const struct bus *bus) {
    FOR_EACH_NODE (node, bus)
        if (node->orphaned_ms != 0 && node_slot_count(bus, node) > 0) return node;
    return NULL;
}

/* Returns 1 if the node has been silent for a moment, and pings it then. */
static uint32_t probe(struct bus *bus, const struct node *node) {
    if (node == bus->myself || bus->now_ms - node_packet_ms(node) <= RECENT_MS) return 0;
    message_ping_if_idle(bus, node);
    return 1;
}

void replica_migration_run(struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    if (primary == NULL || !is_working_primary(primary) || !bus->config.allow_replica_migration)
        return;
    uint32_t replica_count = node_working_replicas(primary);
    if (replica_count < 2 || !should_shard_give(bus, replica_count)) return;
    /* A replica stays if it may have to take over from its own primary. */
    if (!bus->gossip->health.is_ok || bus->election.runs_manual_failover || bus->log.is_busy)
        return;
    /* Without a link the primary may be dead, and this replica's data the only copy. */
    if (my_primary_link(bus) != BUS_PRIMARY_LINKED) return;
    if (count_healthy_replicas(bus, primary) <= bus->config.migration_barrier) return;
    const struct node *target = find_target(bus);
    if (target == NULL || bus->now_ms - target->orphaned_ms <= MIGRATION_DELAY_MS ||
        !is_first_to_migrate(bus, replica_count))
        return;
    /* A node that has just died counts as healthy until the node timeout. */
    uint32_t silent_count = probe(bus, primary);
    FOR_EACH_REPLICA (sibling, primary)
        if (node_state(sibling) == NODE_ALIVE) silent_count += probe(bus, sibling);
    if (silent_count > 0) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "Migrating to orphaned primary " ID_FORMAT, target->id.text);
    bus_command_self(bus, BUS_COMMAND_REPLICATE, target);
}

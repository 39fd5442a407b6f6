/* Third parties to a dispute within a shard: see lateness.h. */
#include "clusterbus/gossip/gossip.h"

/* The votes of the protocol that would decide a failover. */
static uint32_t votes_of(const struct bus *bus, const struct node *node) {
    return bus->log.total_weight > 0 ? node->log.vote_weight : node_is_voting(bus, node);
}

struct witnesses witnesses_choose(const struct bus *bus, const struct node *subject) {
    struct witnesses witnesses = {0};
    /* Each node begins elsewhere in the table, so that a mass failure burdens no few voters. */
    uint32_t count = bus->table->count;
    uint32_t first = (uint32_t)(node_id_hash(&bus->myself->id) % count);
    for (uint32_t i = 0; i < count && witnesses.count < WITNESSES_MAX; i++) {
        struct node *node = bus->table->nodes[(first + i) % count];
        if (node != bus->myself && node != subject && votes_of(bus, node) > 0 &&
            !node_is_down(bus, node))
            witnesses.nodes[witnesses.count++] = node;
    }
    return witnesses;
}

bool witnesses_suffice(const struct bus *bus, const struct witnesses *agreeing) {
    uint32_t total =
        bus->log.total_weight > 0 ? bus->log.total_weight : slot_map_owner_count(bus->slots);
    uint32_t votes = votes_of(bus, bus->myself);
    for (uint32_t i = 0; i < agreeing->count; i++)
        votes += votes_of(bus, agreeing->nodes[i]);
    return votes * 2 > total || agreeing->count > WITNESSES_MAX * 3 / 4;
}

/* A primary that has lacked a majority for a node timeout is silent for that majority too. */
uint64_t witness_report(const struct bus *bus, const struct node *primary) {
    uint64_t minority_ms = node_lacks_majority_ms(primary);
    if (node_state(primary) != NODE_ALIVE || minority_ms > bus->config.node_timeout_ms)
        return WIRE_DATA_PRIMARY_IS_IMPAIRED | WIRE_DATA_PRIMARY_IS_CUT_OFF;
    bool is_impaired = minority_ms > 0 || node_grade(bus, primary) >= GRADE_OFTEN_LATE;
    return is_impaired ? WIRE_DATA_PRIMARY_IS_IMPAIRED : 0;
}

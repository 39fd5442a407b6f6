/* The ELECT proposals that the leader holds back until the votes have moved to their candidates. */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

bool held_elections_add(struct bus *bus, struct bytes proposal) {
    struct held_elections *held = &bus->agreement->held;
    struct topology_entry entry;
    if (topology_entry_decode(proposal, &entry) != STATUS_OK || entry.kind != TOPOLOGY_ELECT ||
        member_of(bus, &entry.node) == NULL)
        return false;
    uint32_t at = 0;
    while (at < held->count && !node_id_equal(&held->items[at].entry.node, &entry.node))
        at++;
    if (at == held->count) {
        held->items = mem_realloc(held->items, ++held->count * sizeof(*held->items));
        held->items[at].since_ms = bus->now_ms;
    }
    held->items[at].entry = entry;
    held->items[at].index = 0;
    bus->wants_log_run = true;
    return true;
}

const struct node *held_elections_winner(const struct bus *bus, const struct node *primary) {
    const struct held_elections *held = &bus->agreement->held;
    for (uint32_t i = 0; i < primary->replica_count; i++)
        for (uint32_t k = 0; k < held->count; k++)
            if (node_id_equal(&held->items[k].entry.node, &primary->replicas[i]->id))
                return primary->replicas[i];
    return primary;
}

void held_elections_clear(struct bus *bus) {
    mem_free(bus->agreement->held.items);
    bus->agreement->held = (struct held_elections){0};
}

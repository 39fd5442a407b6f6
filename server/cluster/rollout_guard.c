#include "server/cluster/rollout_guard.h"

#include <errno.h>

#include "server/base/clock.h"
#include "server/base/readiness.h"

#define UNREACHABLE (BUS_NODE_SUSPECTED | BUS_NODE_FAILED | BUS_NODE_NOADDR)
#define REPLICA_REASONS                                                                            \
    (UNREADY_LINK_DOWN | UNREADY_BEHIND | UNREADY_NOT_ELECTABLE | UNREADY_FOR_QUERIES)

/* When a process exits, its kernel closes both links, at least one of them in an orderly way. A partition
 * closes nothing, and a firewall that rejects packets only resets connections. */
enum {
    CLOSED_INBOUND = 1 << 0,
    CLOSED_OUTBOUND = 1 << 1,
    CLOSED_ORDERLY = 1 << 2,
    CLOSED_BY_EXIT = CLOSED_INBOUND | CLOSED_OUTBOUND | CLOSED_ORDERLY,
};

/* The links that a peer has closed since it last answered a ping. */
struct closure {
    struct node_id peer;
    unsigned kinds;
    uint64_t latest_ms;
};

static struct closure *find_closure(const struct rollout_guard *guard, const struct node_id *peer) {
    struct closure *closures = (void *)guard->closures.data;
    for (size_t i = 0; i < guard->closures.len / sizeof(*closures); i++)
        if (node_id_equal(&closures[i].peer, peer)) return &closures[i];
    return NULL;
}

static bool find_node(const struct bus *bus, const struct node_id *id, struct bus_node_view *out) {
    return bus_node_find(bus, bytes_of(id->text, NODE_ID_LENGTH), out);
}

void rollout_guard_deinit(struct rollout_guard *guard) {
    buffer_deinit(&guard->closures);
}

void rollout_guard_note_closed_link(struct rollout_guard *guard, const struct bus *bus,
                                    uint64_t link, int error) {
    struct closure added = {0};
    bool is_closed_by_peer = error == 0 || error == ECONNRESET || error == EPIPE;
    if (!is_closed_by_peer || !bus_link_node(bus, link, &added.peer)) return;
    if (find_closure(guard, &added.peer) == NULL)
        buffer_append(&guard->closures, &added, sizeof(added));
    struct closure *closure = find_closure(guard, &added.peer);
    closure->kinds |= link >= BUS_LINK_OUTBOUND ? CLOSED_OUTBOUND : CLOSED_INBOUND;
    if (error == 0) closure->kinds |= CLOSED_ORDERLY;
    closure->latest_ms = clock_monotonic_ms();
}

/* Drops the records of peers that have answered again or have left the cluster. */
static void drop_outdated_closures(struct rollout_guard *guard, const struct bus *bus) {
    struct closure *closures = (void *)guard->closures.data;
    size_t kept = 0;
    for (size_t i = 0; i < guard->closures.len / sizeof(*closures); i++) {
        struct bus_node_view peer;
        if (find_node(bus, &closures[i].peer, &peer) &&
            peer.answered_mono_ms < closures[i].latest_ms)
            closures[kept++] = closures[i];
    }
    guard->closures.len = kept * sizeof(*closures);
}

static bool has_exited(const struct rollout_guard *guard, const struct node_id *peer) {
    const struct closure *closure = find_closure(guard, peer);
    return closure != NULL && closure->kinds == CLOSED_BY_EXIT;
}

struct tally {
    uint32_t all;
    uint32_t silent;
};

/* True if at least half of the deciding nodes are unreachable without having exited. Those are the voters of
 * the metadata log, or else the primaries with slots. */
static bool is_cut_off(const struct rollout_guard *guard, const struct bus *bus) {
    struct tally voters = {0};
    struct tally primaries = {0};
    for (size_t i = 0; i < bus_node_count(bus); i++) {
        struct bus_node_view node;
        struct bus_member_view member;
        bus_node_view_at(bus, i, &node);
        bool is_silent = i > 0 && (node.flags & UNREACHABLE) != 0 && !has_exited(guard, &node.id);
        if (bus_member_view(bus, &node.id, &member) && member.is_voter)
            voters = (struct tally){voters.all + 1, voters.silent + is_silent};
        if (node.slot_count > 0)
            primaries = (struct tally){primaries.all + 1, primaries.silent + is_silent};
    }
    struct tally deciders = voters.all > 0 ? voters : primaries;
    return deciders.silent * 2 >= deciders.all;
}

/* True on a replica whose primary is missing, or has returned without announcing newer data. */
static bool may_be_last_copy(const struct rollout_guard *guard, const struct bus *bus,
                             const struct bus_node_view *me, const struct bus_facts *facts) {
    struct bus_node_view primary;
    if (!me->has_primary || facts->data_are_incomplete) return false;
    if (!find_node(bus, &me->primary_id, &primary) || (primary.flags & UNREACHABLE) != 0 ||
        has_exited(guard, &primary.id))
        return true;
    return facts->primary_link == BUS_PRIMARY_LOST && primary.repl_offset <= facts->repl_offset;
}

void rollout_guard_update(struct rollout_guard *guard, const struct bus *bus,
                          const struct bus_facts *facts, bool is_serving) {
    struct bus_node_view me;
    uint32_t exempt = 0;
    bus_node_view_at(bus, 0, &me);
    drop_outdated_closures(guard, bus);
    if (is_serving || !is_cut_off(guard, bus)) exempt |= UNREADY_CLUSTER_DOWN;
    if (may_be_last_copy(guard, bus, &me, facts)) exempt |= REPLICA_REASONS;
    // Such a primary must not be deleted together with its replica. When it is deleted later, it hands over.
    if (me.replica_count > 0) exempt |= UNREADY_DISK_FAILED;
    atomic_store(&guard->exempt_reasons, exempt);
}

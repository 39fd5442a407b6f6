/* The follower's part of a switchover (invariant 7). */
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "tools/cluster/standby/link.h"

enum { PAUSE_MAX_MS = 5000, POLL_MS = 20 };

/* Copies the own position of each slot's node. False: a slot is moving, or its node has another epoch. */
static bool read_ends(struct site *site, const char *subcommand, uint64_t epoch,
                      struct position *out) {
    if (!site_read(site, subcommand) || !site_agrees(site, epoch) ||
        slot_set_count(&site->stable) < CLUSTER_SLOTS)
        return false;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        out[slot] = site->nodes[site->owners[slot]].own;
    return true;
}

static bool has_reached(const struct link *link, const struct position *position,
                        const struct position *end) {
    return position_is_complete(position, link->follower.link) &&
           position->history == end->history && position->offset >= end->offset;
}

static bool drain(struct link *link, const struct position *ends, uint64_t until_ms) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS;) {
        if (has_reached(link, &link->follower.slots[slot].position, &ends[slot])) {
            slot++;
        } else if (clock_monotonic_ms() > until_ms || link->is_ending) {
            return false;
        } else if (!link_run_round(link)) {
            link_sleep(link, POLL_MS);
            if (!follower_may_write(&link->follower, slot)) link_read_standby(link);
        }
    }
    return true;
}

/* Whether the site still has those histories, and its replicas have them up to there. */
static bool is_replicated(const struct site *site, const struct position *ends) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        const struct site_node *node = &site->nodes[site->owners[slot]];
        if (node->own.history != ends[slot].history || node->acknowledged < ends[slot].offset)
            return false;
    }
    return true;
}

/* Both clusters have the same data, so the link in the other direction needs no copy. */
static bool prepare_way_back(struct site *source, const struct position *origins) {
    uint64_t number = standby_epoch_of(source->epoch).link;
    struct slot_set left;
    slot_set_fill(&left);
    SLOT_SET_FOR_EACH (first, &left) {
        struct batch batch = {.expected = source->positions[first], .next = origins[first]};
        batch.next.link = number;
        SLOT_SET_FOR_EACH (slot, &left)
            if (source->owners[slot] == source->owners[first] &&
                origins[slot].node == origins[first].node &&
                position_equal(&source->positions[slot], &batch.expected))
                slot_set_add(&batch.slots, slot);
        slot_set_remove_all(&left, &batch.slots);
        if (batch.expected.link != number && !site_apply(source, &batch)) return false;
    }
    return true;
}

/* NULL, or why the standby must not take over. */
static const char *hand_over(struct link *link, uint64_t epoch, struct position *ends,
                             struct position *origins) {
    struct site *source = link->source;
    struct site *standby = link->standby;
    struct standby_epoch from = standby_epoch_of(source->epoch);
    uint32_t pair = standby_epoch_of(epoch).pair;
    if (source->node_count == 0)
        return "the source is out of reach, or it is not a Dunlin that can become a standby";
    if (from.role != STANDBY_ACTIVE && (from.role != STANDBY_HANDING_OVER || from.pair != pair))
        return "the source is a standby itself";
    if (slot_set_count(&source->stable) < CLUSTER_SLOTS)
        return "slots of the source are moving or not served";
    uint64_t until_ms = clock_monotonic_ms() + PAUSE_MAX_MS;
    if (!site_set_epoch(source, epoch_with_role(from, STANDBY_HANDING_OVER, pair)) ||
        !read_ends(source, "STATUS", source->epoch, ends))
        return "not all primaries of the source have stopped their writes";
    if (!drain(link, ends, until_ms)) return "the standby has not caught up in five seconds";
    if (!read_ends(standby, "CHECKPOINT", epoch, origins))
        return "the standby has changed meanwhile";
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (!has_reached(link, &standby->positions[slot], &ends[slot]))
            return "the standby has changed meanwhile";
    uint64_t fence = source->epoch;
    if (!prepare_way_back(source, origins) || !site_read(source, "STATUS") ||
        !site_agrees(source, fence))
        return "the source has changed meanwhile";
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (source->nodes[source->owners[slot]].own.history != ends[slot].history)
            return "the source has failed over meanwhile";
    while (!is_replicated(standby, origins)) {
        link_sleep(link, POLL_MS);
        if (clock_monotonic_ms() > until_ms || !site_read(standby, "STATUS") ||
            !site_agrees(standby, epoch))
            return "a replica of the standby lacks writes";
    }
    return NULL;
}

void link_switch_over(struct link *link) {
    uint64_t number = link->standby->epoch;
    struct standby_epoch epoch = standby_epoch_of(number);
    struct position *positions = mem_alloc(sizeof(*positions) * 2 * CLUSTER_SLOTS);
    const char *problem = hand_over(link, number, positions, positions + CLUSTER_SLOTS);
    mem_free(positions);
    if (link->standby->epoch != number) return;
    if (problem != NULL) link_say(link, LINK_WARNING, "No switchover: %s.", problem);
    site_set_epoch(
        link->standby,
        epoch_with_role(epoch, problem == NULL ? STANDBY_ACTIVE : STANDBY_FOLLOWS, epoch.pair));
}

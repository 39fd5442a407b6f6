/* New nodes form a cluster automatically (cluster-bootstrap-expect), or join an existing one.
 *
 * A *spare* is a primary without slots and keys that has this option set. While no slot has an
 * owner, spares meet every node that their seeds name (seeds.c).
 *
 *   1. A spare that reaches the expected number of spares *supports* the one with the smallest id,
 *      and advertises that in every header. It keeps its choice until that node fails or supports
 *      another node.
 *   2. A spare becomes the *planner* when all expected spares support it and all its seeds have
 *      answered. A silent seed might belong to a cluster that is still loading its data. The
 *      planner takes all slots in one durable step, so there is never half a plan.
 *   3. It then sends each other primary an *order* to take a range of slots, each with a config
 *      epoch of its own. The receiver claims the range as after any reshard. The remaining work
 *      follows from the slots' owners, so the planner resumes after a crash. Orders are given in
 *      *rounds*. A round begins with a config epoch of the planner that outranks all earlier orders,
 *      so only the latest order for a range can succeed.
 *   4. Then the owners agree on the cluster's id (cluster_id.c). None of them serves clients before
 *      that, so only empty slots change their owner.
 *   5. Each remaining spare becomes a replica (pairing.c). This continues for the cluster's
 *      lifetime, so late nodes and replacements become replicas too. Replaced nodes are forgotten.
 *
 * Without the planner, fewer spares than expected are left, so there is no second plan. If the
 * planner never returns and no other node had slots, the others start again.
 */
#include "clusterbus/bootstrap/bootstrap.h"

#include <string.h>

#include "server/base/mem.h"

#define ORDER_REPEAT_MS 300u /* An order is repeated while its receiver answers without a claim. */
#define ORDER_ANSWERS_MAX 7u /* After so many such answers, the order expires. */
#define FORGET_CHECKS_PER_TICK 64u
#define SETTLE_MS 1000u /* A spare chooses a primary when the members are stable for so long. */
#define RANK_MS 1000u   /* Added for each spare that chooses before this one. */
#define LOG_EVERY_MS 10000u
#define REBOOT_MAX_MS 30000u /* The time that a machine may need to reboot. */

static uint32_t shard_count(const struct bus *bus) {
    uint32_t count = bus->config.bootstrap_expect / (bus->config.bootstrap_replicas + 1);
    return count > 0 ? count : 1;
}

static struct slot_range range_of(uint32_t shard, uint32_t count) {
    return (struct slot_range){(uint16_t)(shard * BUS_SLOT_COUNT / count),
                               (uint16_t)((shard + 1) * BUS_SLOT_COUNT / count - 1)};
}

static uint64_t hash_of(const struct node *node) {
    return node == NULL ? 0 : node_id_hash(&node->id);
}

/* ---- Spares ---- */

static bool is_spare(const struct bus *bus) {
    return bus->config.bootstrap_expect > 0 && !bus->boot->has_left && i_am_primary(bus) &&
           node_slot_count(bus, bus->myself) == 0 && key_count(bus) == 0;
}

/* Whether the node is a spare that looks healthy from here. */
static bool is_healthy_spare(const struct node *node) {
    return node_is_connected(node) && node->own_flags & WIRE_IS_SPARE &&
           node_is(node, BUS_NODE_PRIMARY) && node_state(node) == NODE_ALIVE &&
           !node_is(node, BUS_NODE_HANDSHAKE);
}

bool bootstrap_is_free(const struct bus *bus, const struct node *node) {
    return is_healthy_spare(node) && node_slot_count(bus, node) == 0;
}

bool bootstrap_wants(const struct bus *bus, const struct wire_header *header) {
    if (!i_am_seeking(bus)) return false;
    return header->message_flags[2] & WIRE_IS_SPARE || header->cluster_id != 0 ||
           slot_bits_next(header->slots, 0, true) < BUS_SLOT_COUNT;
}

void bootstrap_leave(struct bus *bus) {
    *bus->boot = (struct bootstrap){.has_left = true};
    bus->plan = (struct bootstrap_summary){0};
}

/* Abandons this node's plan, because another cluster exists already. */
void bootstrap_note_header(struct bus *bus, struct node *sender, const struct wire_header *header) {
    sender->planner = header->planner;
    if (!cluster_id_is_overruled(bus, header)) return;
    /* Members with the agreed id have ignored the packets that proposed another one. */
    bus->boot->must_announce |= bus->gossip->cluster.id != 0;
    if (!bus->plan.is_forming) return;
    bus_log(bus, LOG_LEVEL_WARNING, "Another cluster was there first: this node gives its plan up");
    *bus->boot = (struct bootstrap){.must_announce = true};
    bus->plan = (struct bootstrap_summary){0};
    slot_assign_all(bus, bus->myself, NULL);
}

/* A node's part in the plan ends when the cluster has its id, or when the node has lost its slots
 * because its order was replaced. In that case it is a spare again. */
static void check_forming(struct bus *bus) {
    bool has_slots = node_slot_count(bus, bus->myself) > 0;
    if (has_slots && !bus->gossip->cluster.is_agreed) return;
    bus->plan.is_forming = false;
    bus->boot->must_announce = !has_slots;
    bus->wants_health_check = true;
    bus_save(bus);
}

/* The other spares would leave this one out of their pairing until its next heartbeat. */
static void announce_spare(struct bus *bus) {
    bus->boot->must_announce = false;
    message_broadcast_pong(bus, false);
}

/* ---- The planner ---- */

static void log_throttled(struct bus *bus, const char *text) {
    if (bus->boot->logged_ms != 0 && bus->now_ms - bus->boot->logged_ms < LOG_EVERY_MS) return;
    bus->boot->logged_ms = bus->now_ms;
    bus_log(bus, LOG_LEVEL_NOTICE, "%s", text);
}

static void take_all_slots(struct bus *bus) {
    bus_log(bus, LOG_LEVEL_NOTICE,
            "All %u nodes are here: this one plans the cluster, with %u primaries",
            bus->config.bootstrap_expect, shard_count(bus));
    for (uint32_t slot = 0; slot < BUS_SLOT_COUNT; slot++)
        slot_assign(bus, (uint16_t)slot, bus->myself);
    epoch_bump(bus);
    for (uint32_t i = 1; i < bus->table->count; i++)
        bus->table->nodes[i]->order = (struct slot_order){0};
    bus->plan.is_spare = false;
    bus->plan.is_forming = bus->plan.shares = true;
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
}

/* A supported node keeps the support while it supports itself. */
static bool keeps_support(const struct bus *bus, uint64_t planner) {
    /* A node with a smaller id may have joined. */
    if (planner == hash_of(bus->myself)) return false;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (hash_of(node) != planner) continue;
        return node->own_flags & WIRE_IS_SPARE && node->planner == planner &&
               node_state(node) == NODE_ALIVE && !node_is(node, BUS_NODE_NOADDR);
    }
    return false;
}

static void support(struct bus *bus, uint64_t planner) {
    if (bus->plan.planner == planner) return;
    /* This node's supporters may withdraw when they learn of the change. */
    for (uint32_t i = 1; i < bus->table->count && bus->plan.planner == hash_of(bus->myself); i++)
        bus->table->nodes[i]->planner = 0;
    bus->plan.planner = planner;
    message_broadcast_pong(bus, false);
}

static void choose_planner(struct bus *bus) {
    const struct node *first = bus->myself;
    uint64_t me = hash_of(bus->myself);
    uint32_t present = 1;
    uint32_t supporters = 1;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (!is_healthy_spare(node)) continue;
        present++;
        supporters += node->planner == me;
        if (node_id_compare(&node->id, &first->id) < 0) first = node;
    }
    if (!keeps_support(bus, bus->plan.planner))
        support(bus, present >= bus->config.bootstrap_expect ? hash_of(first) : 0);
    if (present < bus->config.bootstrap_expect) {
        log_throttled(bus, effects_format(bus->out,
                                          "To form a cluster, %u nodes are expected; %u are here",
                                          bus->config.bootstrap_expect, present));
        return;
    }
    if (bus->plan.planner != me || supporters < bus->config.bootstrap_expect) return;
    if (bus->config.seeds[0] != '\0' && bus->gossip->seeds.count == 0) {
        log_throttled(bus, "Before a cluster is formed, cluster-seeds must have an address");
        return;
    }
    seeds_drop_expired(bus);
    const struct seed_address *silent = seeds_silent(bus);
    if (silent == NULL)
        take_all_slots(bus);
    else
        log_throttled(bus, effects_format(bus->out,
                                          "Before a cluster is formed, %s:%u has to answer: it "
                                          "may belong to one",
                                          silent->ip, silent->bus_port));
}

/* ---- Distributing the slots ---- */

/* `scores` holds each node's closeness to the primaries chosen so far. */
static void add_closeness(const struct bus *bus, const struct node *primary, uint32_t *scores) {
    for (uint32_t i = 1; i < bus->table->count; i++)
        scores[i] += pairing_closeness(bus->table->nodes[i], primary);
}

/* A spare that has let an order expire comes last. Otherwise the spare furthest from the primaries
 * comes first, so that no zone holds most of the votes. */
static bool is_better_primary(const struct node *a, const struct node *b, const uint32_t *scores) {
    if (a->order.expired_ms != b->order.expired_ms)
        return a->order.expired_ms < b->order.expired_ms;
    if (scores[a->index] != scores[b->index]) return scores[a->index] < scores[b->index];
    return node_id_compare(&a->id, &b->id) < 0;
}

static bool may_get_order(const struct bus *bus, const struct node *node) {
    return bootstrap_is_free(bus, node) && node->order.epoch == 0;
}

/* Orders the best spare to take the range. Returns false if no spare is left. */
static bool order_range(struct bus *bus, struct slot_range range, uint32_t *scores) {
    struct node *best = NULL;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (may_get_order(bus, node) && (best == NULL || is_better_primary(node, best, scores)))
            best = node;
    }
    if (best == NULL) return false;
    best->order = (struct slot_order){.range = range,
                                      .epoch = current_epoch_increment(bus),
                                      .expired_ms = best->order.expired_ms};
    add_closeness(bus, best, scores);
    bus_save_durably(bus);
    message_send_brief(bus, best->out_link, WIRE_PING);
    return true;
}

/* Replaces all earlier orders, including those from before a restart. Otherwise the cluster could form
 * with the receiver of an earlier order, and the receiver of a later one could take the slots when
 * they have keys. `open` has the first slot of each range that the planner has yet to give away. */
static void begin_round(struct bus *bus, const struct slot_set *open) {
    uint32_t *scores = mem_alloc_zero(bus->table->count * sizeof(*scores));
    epoch_bump(bus);
    FOR_EACH_NODE (node, bus) {
        node->order.epoch = 0;
        if (node_is_voting(bus, node)) add_closeness(bus, node, scores);
    }
    for (uint32_t shard = 1; shard < shard_count(bus); shard++) {
        struct slot_range range = range_of(shard, shard_count(bus));
        if (slot_set_has(open, range.first) && !order_range(bus, range, scores)) break;
    }
    mem_free(scores);
}

static bool has_spare_without_order(const struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus)
        if (may_get_order(bus, node)) return true;
    return false;
}

/* Time alone does not expire an order: a slow disk or a stall of either node also delays the claim. */
static bool has_order_expired(const struct node *node) {
    return node_state(node) != NODE_ALIVE || node_is(node, BUS_NODE_NOADDR) ||
           node->order.answer_count >= ORDER_ANSWERS_MAX;
}

/* Ends the orders that are carried out or have expired, and repeats the others. Returns the number of
 * the latter. */
static uint32_t repeat_orders(struct bus *bus, const struct slot_set *open) {
    uint32_t pending_count = 0;
    bool asks_again = bus->now_ms - bus->boot->asked_ms >= ORDER_REPEAT_MS;
    if (asks_again) bus->boot->asked_ms = bus->now_ms;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (!slot_set_has(open, node->order.range.first)) node->order.epoch = 0;
        if (node->order.epoch == 0) continue;
        if (has_order_expired(node)) {
            node->order = (struct slot_order){.expired_ms = bus->now_ms};
            continue;
        }
        pending_count++;
        /* Another ping would restart the node timeout of a silent node. */
        if (!asks_again || !node_is_connected(node) || node_has_open_ping(node)) continue;
        node->order.answer_count++;
        message_send_brief(bus, node->out_link, WIRE_PING);
    }
    return pending_count;
}

static void distribute_slots(struct bus *bus) {
    struct slot_set open = {0};
    uint32_t open_count = 0;
    for (uint32_t shard = 1; shard < shard_count(bus); shard++) {
        uint16_t first = range_of(shard, shard_count(bus)).first;
        if (slot_map_owner(bus->slots, first) != bus->myself->member) continue;
        slot_set_add(&open, first);
        open_count++;
    }
    if (repeat_orders(bus, &open) < open_count) {
        if (has_spare_without_order(bus))
            begin_round(bus, &open);
        else
            log_throttled(bus, "A new primary is missing: its slots wait for another node");
    }
    if (open_count > 0) {
        log_throttled(bus,
                      effects_format(bus->out, "%u of %u primaries have yet to take their slots",
                                     open_count, shard_count(bus)));
        return;
    }
    bus->plan.shares = false;
    bus_log(bus, LOG_LEVEL_NOTICE, "The new cluster's slots are shared out");
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
}

void bootstrap_take_slots(struct bus *bus, const struct node *sender,
                          const struct wire_header *header) {
    if (!(header->message_flags[2] & WIRE_GIVES_SLOTS) || !is_spare(bus)) return;
    if (bus->gossip->cluster.is_agreed) return; /* The order is late: the slots may have keys. */
    if (header->given.first > header->given.last || header->given.last >= BUS_SLOT_COUNT) return;
    for (uint32_t slot = header->given.first; slot <= header->given.last; slot++)
        if (slot_map_owner(bus->slots, (uint16_t)slot) != sender->member) return;
    if (header->given_epoch <= sender->config_epoch) return;
    for (uint32_t slot = header->given.first; slot <= header->given.last; slot++)
        slot_assign(bus, (uint16_t)slot, bus->myself);
    current_epoch_raise(bus, header->given_epoch);
    /* This node may have a higher config epoch already, from a collision among new nodes. */
    if (bus->myself->config_epoch < header->given_epoch)
        node_set_epoch(bus, bus->myself, header->given_epoch);
    bus->plan.is_spare = false;
    bus->plan.is_forming = true;
    bus_log(bus, LOG_LEVEL_NOTICE, "In the new cluster this node has slots %u to %u",
            header->given.first, header->given.last);
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
}

/* ---- Replicas ---- */

/* Whether every node that has not failed has reported its role, and every replica's primary is
 * known. */
static bool knows_all_nodes(const struct bus *bus) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node_state(node) == NODE_FAILED) continue;
        if (node_packet_ms(node) == 0) return false;
        /* Its zone and machine arrive with its shard's id, which the handshake does not bring. */
        if (is_healthy_spare(node) && !node->has_shard_id) return false;
        if (node_is(node, BUS_NODE_REPLICA) && node->primary == NULL) return false;
    }
    return true;
}

/* Whether exactly the expected nodes are present, all slots are distributed, and no spare has
 * chosen a primary. All spares that see this state compute the same pairing. */
static bool is_fresh_cluster(const struct bus *bus) {
    for (uint32_t i = 1; i < bus->table->count; i++)
        if (!node_is_voting(bus, bus->table->nodes[i]) &&
            !bootstrap_is_free(bus, bus->table->nodes[i]))
            return false;
    return bus->table->count == bus->config.bootstrap_expect &&
           slot_map_owner_count(bus->slots) == shard_count(bus);
}

/* Returns NULL if there is no primary to replicate, or if it is too early to choose. */
static struct node *choose_primary(struct bus *bus) {
    struct bootstrap *boot = bus->boot;
    uint32_t rank;
    if (boot->first_choice == 0 && bus->now_ms >= boot->next_choice_ms && is_fresh_cluster(bus))
        boot->first_choice = hash_of(pairing_choose_primary(bus, &rank));
    if (bus->now_ms - boot->settled_ms < SETTLE_MS || bus->now_ms < boot->next_choice_ms)
        return NULL;
    boot->next_choice_ms = bus->now_ms + bus->table->count; /* The pairing is costly. */
    struct node *primary = node_find_by_hash(bus, boot->first_choice);
    boot->first_choice = 0;
    if (primary != NULL && node_is_voting(bus, primary) &&
        primary->replica_count < bus->config.bootstrap_replicas)
        return primary;
    /* Views may differ, so spares choose one after another, and each sees the earlier choices. */
    primary = pairing_choose_primary(bus, &rank);
    return bus->now_ms - boot->settled_ms < SETTLE_MS + (uint64_t)rank * RANK_MS ? NULL : primary;
}

/* Changes when a node comes or goes, or when another node becomes a primary with slots. */
static uint64_t digest_of_members(const struct bus *bus) {
    uint64_t digest = 0;
    FOR_EACH_NODE (node, bus)
        digest += digest_mix(hash_of(node), node_is_voting(bus, node));
    return digest;
}

static void become_replica(struct bus *bus) {
    struct bootstrap *boot = bus->boot;
    struct bootstrap_summary *plan = &bus->plan;
    uint64_t digest = digest_of_members(bus);
    if (boot->members_digest != digest || !knows_all_nodes(bus)) boot->settled_ms = 0;
    boot->members_digest = digest;
    if (boot->settled_ms == 0) {
        boot->settled_ms = bus->now_ms;
        boot->first_choice = 0;
        return;
    }
    struct node *primary = choose_primary(bus);
    if (primary == NULL || !node_is_connected(primary) || node_state(primary) != NODE_ALIVE) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "This node becomes a replica of " ID_FORMAT ", which lacks one",
            primary->id.text);
    bus_command_self(bus, BUS_COMMAND_REPLICATE, primary);
    plan->is_spare = false;
}

/* ---- Replaced nodes ---- */

static const struct node *find_replacement(const struct bus *bus, const struct node *failed) {
    FOR_EACH_NODE (node, bus) {
        bool is_present =
            node == bus->myself || (node_is_connected(node) && node_state(node) != NODE_FAILED);
        if (node != failed && is_present && node->names[NAME_HOST] != NULL &&
            strcmp(node->names[NAME_HOST], failed->names[NAME_HOST]) == 0 &&
            node->port == failed->port)
            return node;
    }
    return NULL;
}

/* Without a new node, the members have merely exchanged addresses. */
static bool has_newcomer_since(const struct bus *bus, const struct node *failed) {
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node != failed && node->created_ms > node_packet_ms(failed) &&
            !node_is(node, BUS_NODE_HANDSHAKE))
            return true;
    }
    return false;
}

/* A machine that has lost its disk returns as a new node, with the host name and port of the old
 * one. If the old node failed before it announced a name, it counts as replaced if it was still a
 * spare and another node answers at its address. */
static bool is_replaced(const struct bus *bus, const struct node *node) {
    if (node_state(node) != NODE_FAILED || node == bus->myself->primary) return false;
    if (node_slot_count(bus, node) > 0 || node->replica_count > 0) return false;
    if (node->names[NAME_HOST] != NULL) return find_replacement(bus, node) != NULL;
    return node_is(node, BUS_NODE_NOADDR) && node->own_flags & WIRE_IS_SPARE &&
           has_newcomer_since(bus, node);
}

static void forget_replaced(struct bus *bus) {
    uint32_t stride = bus->table->count / FORGET_CHECKS_PER_TICK + 1;
    for (uint32_t i = 1 + (uint32_t)(bus->tick_count % stride); i < bus->table->count;
         i += stride) {
        struct node *node = bus->table->nodes[i];
        if (!is_replaced(bus, node)) continue;
        const char *name = node->names[NAME_HOST];
        bus_log(bus, LOG_LEVEL_NOTICE, "Node " ID_FORMAT " is forgotten: a new one is at %s",
                node->id.text, name != NULL ? name : "its address");
        bus_command_self(bus, BUS_COMMAND_FORGET, node);
        return; /* At most one node is forgotten per tick. */
    }
}

/* Starts again if the planner is lost before any other node had slots. Its slots never had keys. */
static void restart_if_planner_is_lost(struct bus *bus) {
    const struct node *owner = slot_owner(bus, 0);
    if (owner == NULL || owner == bus->myself) return;
    if (node_slot_count(bus, owner) != BUS_SLOT_COUNT) return;
    uint64_t timeout_ms = bus->config.node_timeout_ms * 4 + REBOOT_MAX_MS;
    /* This node may have restarted meanwhile. */
    uint64_t last_ms =
        node_packet_ms(owner) > owner->created_ms ? node_packet_ms(owner) : owner->created_ms;
    if (bus->now_ms - last_ms < timeout_ms) return;
    bus_log(bus, LOG_LEVEL_WARNING,
            "The planner of the new cluster is lost: the others start anew");
    blacklist_add(bus, &owner->id, bus->config.blacklist_ttl_ms);
    node_delete(bus, bus->table->nodes[owner->index]);
    cluster_id_forget(bus);
    bus_save_durably(bus);
}

void bootstrap_run(struct bus *bus) {
    struct bootstrap *boot = bus->boot;
    struct bootstrap_summary *plan = &bus->plan;
    if (bus->log.is_busy) return;
    if (bus->config.bootstrap_expect > 0) forget_replaced(bus);
    if (plan->shares) {
        distribute_slots(bus);
        return;
    }
    if (plan->is_forming) check_forming(bus);
    plan->is_spare = is_spare(bus);
    if (!plan->is_spare) return;
    if (boot->must_announce) announce_spare(bus);
    if (i_am_seeking(bus))
        choose_planner(bus);
    else if (bus->gossip->cluster.is_agreed)
        become_replica(bus);
    else
        restart_if_planner_is_lost(bus);
    if (!bus->gossip->cluster.is_agreed) boot->settled_ms = 0;
}

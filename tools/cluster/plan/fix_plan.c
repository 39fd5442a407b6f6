#include "tools/cluster/plan/fix_plan.h"

#include <string.h>

#include "server/base/mem.h"

/* ---- nodes ---- */

/* Some of the nodes, in their order. */
struct group {
    struct cluster_node **items; /* Owned; room for all nodes. */
    size_t count;
};

static struct group new_group(const struct fix_plan *fix) {
    size_t size = (fix->nodes->count + 1) * sizeof(struct cluster_node *);
    return (struct group){.items = mem_alloc(size)};
}

static bool has_node(const struct group *group, const struct cluster_node *node) {
    for (size_t i = 0; i < group->count; i++) {
        if (group->items[i] == node) return true;
    }
    return false;
}

static void add_node(struct group *group, struct cluster_node *node) {
    if (!has_node(group, node)) group->items[group->count++] = node;
}

static void remove_node(struct group *group, const struct cluster_node *node) {
    size_t kept = 0;
    for (size_t i = 0; i < group->count; i++) {
        if (group->items[i] != node) group->items[kept++] = group->items[i];
    }
    group->count = kept;
}

static bool is_candidate(const struct cluster_node *node) {
    return node->is_reachable && !node->is_replica;
}

static bool is_owner(const struct cluster_node *node, unsigned slot) {
    return slot_set_has(&node->slots, slot) || cluster_node_key_count(node, slot) > 0;
}

static bool has_candidates(const struct fix_plan *fix) {
    for (size_t i = 0; i < fix->nodes->count; i++) {
        if (is_candidate(fix->nodes->items[i])) return true;
    }
    return false;
}

/* The one with most keys of the slot; among equals one that claims it, then the first. */
static struct cluster_node *choose_owner(struct cluster_node **nodes, size_t count, unsigned slot) {
    struct cluster_node *best = NULL;
    for (size_t i = 0; i < count; i++) {
        struct cluster_node *node = nodes[i];
        if (!is_candidate(node)) continue;
        uint64_t keys = cluster_node_key_count(node, slot);
        uint64_t most = best == NULL ? 0 : cluster_node_key_count(best, slot);
        bool is_better_claim = best != NULL && keys == most && slot_set_has(&node->slots, slot) &&
                               !slot_set_has(&best->slots, slot);
        if (best == NULL || keys > most || is_better_claim) best = node;
    }
    return best;
}

/* An unreachable primary that may have data of the slot: the one that owned it, and if no reachable
 * node claims the slot, any. NULL when there is none. */
static const struct cluster_node *find_missing(const struct fix_plan *fix, unsigned slot) {
    const struct cluster_node *missing = NULL;
    bool is_claimed = false;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        const struct cluster_node *node = fix->nodes->items[i];
        if (node->is_replica || node->is_in_handshake) continue;
        bool has_slot = slot_set_has(&node->slots, slot);
        if (has_slot && !node->is_reachable) return node;
        is_claimed |= has_slot;
        if (missing == NULL && !node->is_reachable) missing = node;
    }
    return is_claimed ? NULL : missing;
}

/* ---- steps ---- */

static struct step *add_step(struct fix_plan *fix, enum step_kind kind, struct cluster_node *node,
                             struct cluster_node *other, unsigned slot) {
    struct step *step = plan_add(&fix->plan, kind, node, other);
    slot_set_add(&step->slots, slot);
    return step;
}

/* Puts lines before those that the step begins with already. */
static void introduce(struct step *step, struct buffer *lines) {
    step_set_intro(step, "%.*s%s", BYTES_PRINTED(buffer_view(lines)),
                   step->intro == NULL ? "" : step->intro);
    buffer_clear(lines);
}

static struct step *add_close(struct fix_plan *fix, struct cluster_node *node, unsigned slot,
                              const char *why) {
    struct step *step = add_step(fix, STEP_CLOSE_SLOTS, node, NULL, slot);
    step_set_reason(step, "%s", why);
    return step;
}

static bool is_marked(const struct open_slots *open, unsigned slot) {
    for (size_t i = 0; i < open->count; i++) {
        if (open->items[i].slot == slot) return true;
    }
    return false;
}

/* A node that imports a slot from one that does not own it yet would take it over, and the owner
 * would then delete its keys. */
static void stop_imports(struct fix_plan *fix, const struct cluster_node *owner, unsigned slot) {
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        if (node == owner || !is_candidate(node) || !is_marked(&node->importing, slot)) continue;
        add_close(fix, node, slot, "nobody may import it while it gets its owner");
    }
}

/* The slots get an owner. */
static void add_take(struct fix_plan *fix, struct cluster_node *owner, const struct slot_set *slots,
                     const char *why) {
    const struct cluster_node *missing = NULL;
    uint64_t keys = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(slots, slot)) continue;
        stop_imports(fix, owner, slot);
        keys += cluster_node_key_count(owner, slot);
        if (missing == NULL) missing = find_missing(fix, slot);
    }
    struct step *step = plan_add(&fix->plan, STEP_TAKE_SLOTS, owner, NULL);
    step->slots = *slots;
    step->keys = keys;
    if (missing == NULL) {
        step_set_reason(step, "%s", why);
    } else {
        step->risk = RISK_HIGH;
        step_set_reason(step, "%s; %s:%d, unreachable now, may have data of it", why, missing->host,
                        missing->port);
    }
}

static struct slot_set only(unsigned slot) {
    struct slot_set slots = {0};
    slot_set_add(&slots, slot);
    return slots;
}

/* Makes `owner` the only owner. The others give the slot up first: a server that loses a slot to a
 * newer epoch may delete its keys. */
static void add_settlement(struct fix_plan *fix, struct cluster_node *owner, unsigned slot,
                           const char *why, struct buffer *lines) {
    size_t first = fix->plan.count;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        if (node == owner || !is_candidate(node) || !slot_set_has(&node->slots, slot)) continue;
        step_set_reason(add_step(fix, STEP_GIVE_UP_SLOTS, node, NULL, slot),
                        "a slot has one owner, %s:%d", owner->host, owner->port);
    }
    struct slot_set slots = only(slot);
    add_take(fix, owner, &slots, why);
    introduce(&fix->plan.items[first], lines);
}

/* Where the user lets keys be overwritten that the receiver has already, both values are saved. */
static void add_save(struct fix_plan *fix, struct cluster_node *giver,
                     struct cluster_node *receiver, unsigned slot) {
    if (!fix->replaces_keys || cluster_node_key_count(giver, slot) == 0) return;
    if (cluster_node_key_count(receiver, slot) == 0) return;
    step_set_reason(add_step(fix, STEP_SAVE_KEYS, giver, receiver, slot),
                    "keys that both nodes have are going to be overwritten");
}

/* `holder` gives its keys to the owner. */
static void add_move_keys(struct fix_plan *fix, struct cluster_node *holder,
                          struct cluster_node *owner, unsigned slot) {
    uint64_t keys = cluster_node_key_count(holder, slot);
    if (keys > 0) {
        step_set_reason(add_step(fix, STEP_IMPORT_SLOTS, holder, owner, slot),
                        "only so can it give away keys of a slot that it does not own");
    }
    add_save(fix, holder, owner, slot);
    struct step *step = add_step(fix, STEP_MOVE_KEYS, holder, owner, slot);
    step->keys = keys;
    step_set_reason(step, "clients look for its keys at its owner");
}

/* The owner gets the keys of all other nodes. */
static void gather_keys(struct fix_plan *fix, struct cluster_node *owner, unsigned slot) {
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        if (node == owner || !is_candidate(node)) continue;
        if (cluster_node_key_count(node, slot) == 0) continue;
        add_move_keys(fix, node, owner, slot);
        add_close(fix, node, slot, "its keys are at its owner");
    }
}

/* Slots to which a step of the plan gives an owner. */
static struct slot_set settled_slots(const struct fix_plan *fix) {
    struct slot_set slots = {0};
    for (size_t i = 0; i < fix->plan.count; i++) {
        const struct step *step = &fix->plan.items[i];
        if (step->kind == STEP_TAKE_SLOTS || step->kind == STEP_MOVE_SLOTS) {
            slot_set_add_all(&slots, &step->slots);
        }
    }
    return slots;
}

/* ---- open slots ---- */

/* The nodes' states of one open slot. */
struct open_case {
    unsigned slot;
    struct cluster_node *owner; /* NULL: it is not clear. */
    struct group owners;        /* Nodes that claim the slot or have keys of it. */
    struct group migrating;
    struct group importing;
    struct buffer text; /* The lines that the next step begins with. */
};

static bool names(const struct open_slots *open, unsigned slot, const struct cluster_node *node) {
    for (size_t i = 0; i < open->count; i++) {
        if (open->items[i].slot == slot && strcmp(open->items[i].node_id, node->id) == 0) {
            return true;
        }
    }
    return false;
}

/* Both ends of a move that has come half way have keys of the slot. The one that still claims it is
 * its owner then: the move can go on, and clients notice nothing. NULL when it is no such case. */
static struct cluster_node *find_mover(const struct open_case *slot_case) {
    if (slot_case->owners.count != 2) return NULL;
    for (size_t i = 0; i < 2; i++) {
        struct cluster_node *source = slot_case->owners.items[i];
        struct cluster_node *target = slot_case->owners.items[1 - i];
        if (slot_set_has(&source->slots, slot_case->slot) &&
            !slot_set_has(&target->slots, slot_case->slot) &&
            names(&source->migrating, slot_case->slot, target) &&
            names(&target->importing, slot_case->slot, source)) {
            return source;
        }
    }
    return NULL;
}

static void find_owners(const struct fix_plan *fix, struct open_case *slot_case) {
    unsigned slot = slot_case->slot;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        if (!is_candidate(node) || !is_owner(node, slot)) continue;
        add_node(&slot_case->owners, node);
        if (slot_set_has(&node->slots, slot)) continue;
        buffer_append_format(&slot_case->text,
                             "*** Found keys about slot %u in non-owner node %s:%d!\n", slot,
                             node->host, node->port);
    }
    slot_case->owner =
        slot_case->owners.count == 1 ? slot_case->owners.items[0] : find_mover(slot_case);
}

static void tell_group(struct open_case *slot_case, const char *state, const struct group *group) {
    if (group->count == 0) return;
    buffer_append_format(&slot_case->text, "Set as %s in: ", state);
    for (size_t i = 0; i < group->count; i++) {
        buffer_append_format(&slot_case->text, "%s%s:%d", i > 0 ? "," : "", group->items[i]->host,
                             group->items[i]->port);
    }
    buffer_append_u8(&slot_case->text, '\n');
}

/* A node that holds keys without any mark counts as one that imports the slot. */
static void find_marks(const struct fix_plan *fix, struct open_case *slot_case) {
    unsigned slot = slot_case->slot;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        if (!is_candidate(node)) continue;
        if (is_marked(&node->migrating, slot)) {
            add_node(&slot_case->migrating, node);
        } else if (is_marked(&node->importing, slot)) {
            add_node(&slot_case->importing, node);
        } else if (node != slot_case->owner && cluster_node_key_count(node, slot) > 0) {
            add_node(&slot_case->importing, node);
            buffer_append_format(&slot_case->text, "*** Found keys about slot %u in node %s:%d!\n",
                                 slot, node->host, node->port);
        }
    }
    tell_group(slot_case, "migrating", &slot_case->migrating);
    tell_group(slot_case, "importing", &slot_case->importing);
}

/* Makes the node with most keys the owner; the other ones become nodes that import the slot. */
static void settle_owner(struct fix_plan *fix, struct open_case *slot_case) {
    unsigned slot = slot_case->slot;
    struct cluster_node *owner = choose_owner(fix->nodes->items, fix->nodes->count, slot);
    buffer_append_format(&slot_case->text,
                         ">>> No single clear owner for the slot, selecting an owner by # of "
                         "keys...\n*** Configuring %s:%d as the slot owner\n",
                         owner->host, owner->port);
    add_settlement(fix, owner, slot,
                   slot_case->owners.count > 1
                       ? "open, and several nodes have it: most of its keys "
                         "are here"
                       : "open, and no node has it",
                   &slot_case->text);
    slot_case->owner = owner;
    remove_node(&slot_case->migrating, owner);
    remove_node(&slot_case->importing, owner);
    for (size_t i = 0; i < slot_case->owners.count; i++) {
        struct cluster_node *node = slot_case->owners.items[i];
        if (node == owner) continue;
        remove_node(&slot_case->migrating, node);
        add_node(&slot_case->importing, node);
    }
}

/* The node that the owner is moving the slot to, if that one imports it. */
static struct cluster_node *find_target(const struct open_case *slot_case) {
    for (size_t i = 0; i < slot_case->importing.count; i++) {
        struct cluster_node *node = slot_case->importing.items[i];
        if (names(&slot_case->owner->migrating, slot_case->slot, node)) return node;
    }
    return NULL;
}

static void close_all(struct fix_plan *fix, unsigned slot, const struct group *group,
                      const struct cluster_node *but, const char *why) {
    for (size_t i = 0; i < group->count; i++) {
        if (group->items[i] != but) add_close(fix, group->items[i], slot, why);
    }
}

/* Case 1 and, where other nodes import the slot as well, case 3. */
static void finish_move(struct fix_plan *fix, struct open_case *slot_case,
                        struct cluster_node *target) {
    unsigned slot = slot_case->slot;
    struct cluster_node *owner = slot_case->owner;
    bool has_others = slot_case->importing.count > 1;
    buffer_append_format(&slot_case->text, ">>> Case %d: Moving slot %u from %s:%d to %s:%d%s\n",
                         has_others ? 3 : 1, slot, owner->host, owner->port, target->host,
                         target->port,
                         has_others ? " and closing it on all the other importing nodes." : "");
    if (!slot_set_has(&owner->slots, slot)) {
        struct slot_set slots = only(slot);
        add_take(fix, owner, &slots, "open, no node claims it, and its keys are here");
        step_set_reason(add_step(fix, STEP_IMPORT_SLOTS, target, owner, slot),
                        "it has to know the owner before the move goes on");
    }
    add_save(fix, owner, target, slot);
    struct step *step = add_step(fix, STEP_MOVE_SLOTS, owner, target, slot);
    step->keys = cluster_node_key_count(owner, slot);
    step_set_reason(step, "open: its move had begun and is finished");
    close_all(fix, slot, &slot_case->importing, target, "open, but the slot moves to another node");
}

/* Case 2: no move is running, and every importing node gives its keys to the owner. */
static void undo_imports(struct fix_plan *fix, struct open_case *slot_case) {
    unsigned slot = slot_case->slot;
    struct cluster_node *owner = slot_case->owner;
    buffer_append_format(&slot_case->text,
                         ">>> Case 2: Moving all the %u slot keys to its owner %s:%d\n", slot,
                         owner->host, owner->port);
    for (size_t i = 0; i < slot_case->importing.count; i++) {
        struct cluster_node *node = slot_case->importing.items[i];
        if (node != owner) add_move_keys(fix, node, owner, slot);
        step_set_intro(add_close(fix, node, slot, "open, and no move is under way"),
                       ">>> Setting %u as STABLE in %s:%d\n", slot, node->host, node->port);
    }
    close_all(fix, slot, &slot_case->migrating, NULL, "open, and no move is under way");
}

/* The decision table. It goes by how many nodes migrate and how many import the slot, and by
 * whether the one that migrates it is the owner. */
static void decide(struct fix_plan *fix, struct open_case *slot_case) {
    struct group *migrating = &slot_case->migrating;
    struct group *importing = &slot_case->importing;
    struct buffer *text = &slot_case->text;
    unsigned slot = slot_case->slot;
    bool is_moving = migrating->count == 1 && migrating->items[0] == slot_case->owner;
    struct cluster_node *target = find_target(slot_case);
    if (target == NULL && importing->count == 1) target = importing->items[0];
    size_t first = fix->plan.count;
    if (importing->count == 0) {
        buffer_append_format(text, ">>> Case 4: Closing slot %u on %s:%d\n", slot,
                             migrating->items[0]->host, migrating->items[0]->port);
        close_all(fix, slot, migrating, NULL, "open, and no node imports it");
    } else if (!is_moving) {
        undo_imports(fix, slot_case);
    } else if (target != NULL) {
        finish_move(fix, slot_case, target);
    } else {
        buffer_append_format(
            text, ">>> Case 3: Closing slot %u on both migrating and importing nodes.\n", slot);
        close_all(fix, slot, migrating, NULL, "open, and its owner moves it to none of them");
        close_all(fix, slot, importing, NULL, "open, and its owner moves it to another node");
    }
    introduce(&fix->plan.items[first], text);
}

static bool has_mark(const struct cluster_node *node, unsigned slot) {
    return is_marked(&node->migrating, slot) || is_marked(&node->importing, slot);
}

/* A replica that missed the end of a move keeps its mark. It refuses SETSLOT, but its primary
 * replicates the command even without having a mark itself. */
static void close_on_replicas(struct fix_plan *fix, struct open_case *slot_case) {
    for (size_t i = 0; i < fix->nodes->count; i++) {
        const struct cluster_node *replica = fix->nodes->items[i];
        if (!replica->is_reachable || !replica->is_replica || !has_mark(replica, slot_case->slot))
            continue;
        struct cluster_node *primary = node_list_find(fix->nodes, replica->primary_id);
        if (primary == NULL || !is_candidate(primary) || has_mark(primary, slot_case->slot))
            continue;
        buffer_append_format(&slot_case->text, ">>> Closing slot %u on replica %s:%d\n",
                             slot_case->slot, replica->host, replica->port);
        introduce(add_close(fix, primary, slot_case->slot, "open only on its replica"),
                  &slot_case->text);
    }
}

void fix_plan_open_slots(struct fix_plan *fix) {
    struct slot_set open = findings_slots(fix->findings, FINDING_OPEN_SLOT);
    struct open_case slot_case = {
        .owners = new_group(fix), .migrating = new_group(fix), .importing = new_group(fix)};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(&open, slot) || !has_candidates(fix)) continue;
        slot_case.slot = slot;
        slot_case.owners.count = slot_case.migrating.count = slot_case.importing.count = 0;
        buffer_append_format(&slot_case.text, ">>> Fixing open slot %u\n", slot);
        find_owners(fix, &slot_case);
        find_marks(fix, &slot_case);
        if (slot_case.owner == NULL) settle_owner(fix, &slot_case);
        if (slot_case.migrating.count + slot_case.importing.count > 0) decide(fix, &slot_case);
        close_on_replicas(fix, &slot_case);
        buffer_clear(&slot_case.text);
    }
    mem_free(slot_case.owners.items);
    mem_free(slot_case.migrating.items);
    mem_free(slot_case.importing.items);
    buffer_deinit(&slot_case.text);
}

/* ---- coverage ---- */

static enum fix_holders count_holders(const struct fix_plan *fix, unsigned slot) {
    size_t count = 0;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        const struct cluster_node *node = fix->nodes->items[i];
        count += is_candidate(node) && cluster_node_key_count(node, slot) > 0;
    }
    return count == 0 ? FIX_HELD_BY_NONE : count == 1 ? FIX_HELD_BY_ONE : FIX_HELD_BY_SEVERAL;
}

struct slot_set fix_plan_uncovered_slots(const struct fix_plan *fix, enum fix_holders holders) {
    struct slot_set uncovered = findings_slots(fix->findings, FINDING_UNCOVERED);
    struct slot_set settled = settled_slots(fix);
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(&uncovered, slot)) continue;
        if (slot_set_has(&settled, slot) || count_holders(fix, slot) != holders) {
            slot_set_remove(&uncovered, slot);
        }
    }
    return uncovered;
}

/* One step for all slots that a node takes. */
static void cover(struct fix_plan *fix, struct cluster_node *owner, const struct slot_set *slots,
                  const char *why) {
    struct buffer text = {0};
    size_t first = fix->plan.count;
    if (slot_set_is_empty(slots)) return;
    add_take(fix, owner, slots, why);
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(slots, slot)) continue;
        buffer_append_format(&text, ">>> Covering slot %u with %s:%d\n", slot, owner->host,
                             owner->port);
    }
    introduce(&fix->plan.items[first], &text);
    buffer_deinit(&text);
}

/* How many more slots each candidate gets so that all have equally many. */
static void share(const struct group *candidates, size_t count, size_t *out_shares) {
    size_t *totals = mem_alloc(candidates->count * sizeof(*totals));
    for (size_t i = 0; i < candidates->count; i++) {
        totals[i] = slot_set_count(&candidates->items[i]->slots);
        out_shares[i] = 0;
    }
    for (; count > 0; count--) {
        size_t least = 0;
        for (size_t i = 1; i < candidates->count; i++) {
            if (totals[i] < totals[least]) least = i;
        }
        totals[least]++;
        out_shares[least]++;
    }
    mem_free(totals);
}

/* Primaries that serve slots; only if there are none those without, since they may be spare. */
static struct group find_servers(const struct fix_plan *fix) {
    struct group servers = new_group(fix);
    for (int needs_slots = 1; needs_slots >= 0 && servers.count == 0; needs_slots--) {
        for (size_t i = 0; i < fix->nodes->count; i++) {
            struct cluster_node *node = fix->nodes->items[i];
            if (!is_candidate(node)) continue;
            if (needs_slots == 0 || !slot_set_is_empty(&node->slots)) add_node(&servers, node);
        }
    }
    return servers;
}

static void cover_empty_slots(struct fix_plan *fix, const struct slot_set *slots) {
    struct group servers = find_servers(fix);
    size_t *shares = mem_alloc((servers.count + 1) * sizeof(*shares));
    if (servers.count > 0) share(&servers, slot_set_count(slots), shares);
    unsigned slot = 0;
    for (size_t i = 0; i < servers.count; i++) {
        struct slot_set part = {0};
        for (; shares[i] > 0; slot++) {
            if (!slot_set_has(slots, slot)) continue;
            slot_set_add(&part, slot);
            shares[i]--;
        }
        cover(fix, servers.items[i], &part, "no owner, and no reachable node has keys of it");
    }
    mem_free(shares);
    mem_free(servers.items);
}

static void cover_by_only_holder(struct fix_plan *fix, const struct slot_set *slots) {
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        struct slot_set part = {0};
        if (!is_candidate(node)) continue;
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            if (!slot_set_has(slots, slot) || cluster_node_key_count(node, slot) == 0) continue;
            slot_set_add(&part, slot);
        }
        cover(fix, node, &part, "no owner, and its keys are here");
    }
}

static void cover_by_largest_holder(struct fix_plan *fix, const struct slot_set *slots) {
    struct buffer text = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(slots, slot)) continue;
        struct cluster_node *owner = choose_owner(fix->nodes->items, fix->nodes->count, slot);
        buffer_append_format(&text, ">>> Covering slot %u moving keys to %s:%d\n", slot,
                             owner->host, owner->port);
        add_settlement(fix, owner, slot, "no owner, and most of its keys are here", &text);
        gather_keys(fix, owner, slot);
    }
    buffer_deinit(&text);
}

void fix_plan_coverage(struct fix_plan *fix, enum fix_holders holders) {
    struct slot_set slots = fix_plan_uncovered_slots(fix, holders);
    switch (holders) {
    case FIX_HELD_BY_NONE:
        cover_empty_slots(fix, &slots);
        break;
    case FIX_HELD_BY_ONE:
        cover_by_only_holder(fix, &slots);
        break;
    case FIX_HELD_BY_SEVERAL:
        cover_by_largest_holder(fix, &slots);
        break;
    }
}

/* ---- several owners ---- */

void fix_plan_owners(struct fix_plan *fix) {
    struct slot_set slots = findings_slots(fix->findings, FINDING_MULTIPLE_OWNERS);
    struct slot_set strays = findings_slots(fix->findings, FINDING_KEYS_OUTSIDE_OWNER);
    struct slot_set open = findings_slots(fix->findings, FINDING_OPEN_SLOT);
    struct slot_set settled = settled_slots(fix);
    slot_set_add_all(&slots, &strays);
    slot_set_add_all(&settled, &open);
    struct buffer text = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(&slots, slot) || slot_set_has(&settled, slot)) continue;
        struct cluster_node *owner = choose_owner(fix->nodes->items, fix->nodes->count, slot);
        buffer_append_format(&text,
                             ">>> Fixing multiple owners for slot %u...\n"
                             ">>> Setting slot %u owner: %s:%d\n",
                             slot, slot, owner->host, owner->port);
        add_settlement(fix, owner, slot, "several nodes have it: most of its keys are here", &text);
        gather_keys(fix, owner, slot);
    }
    buffer_deinit(&text);
}

/* ---- disagreement ---- */

/* Only one reachable primary claims it: with several, one would lose its keys. */
static bool has_one_claim(const struct fix_plan *fix, unsigned slot) {
    size_t count = 0;
    for (size_t i = 0; i < fix->nodes->count; i++) {
        const struct cluster_node *node = fix->nodes->items[i];
        count += is_candidate(node) && slot_set_has(&node->slots, slot);
    }
    return count == 1;
}

void fix_plan_strays(struct fix_plan *fix) {
    struct slot_set skipped = settled_slots(fix);
    struct slot_set open = findings_slots(fix->findings, FINDING_OPEN_SLOT);
    slot_set_add_all(&skipped, &open);
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *owner = fix->nodes->items[i];
        if (!is_candidate(owner)) continue;
        SLOT_SET_FOR_EACH (slot, &owner->slots) {
            if (!slot_set_has(&skipped, slot) && has_one_claim(fix, slot))
                gather_keys(fix, owner, slot);
        }
    }
}

void fix_plan_disagreement(struct fix_plan *fix) {
    struct slot_set slots = findings_slots(fix->findings, FINDING_DISAGREE);
    struct slot_set settled = settled_slots(fix);
    for (size_t i = 0; i < fix->nodes->count; i++) {
        struct cluster_node *node = fix->nodes->items[i];
        struct slot_set part = {0};
        if (!is_candidate(node)) continue;
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            if (!slot_set_has(&slots, slot) || slot_set_has(&settled, slot)) continue;
            if (slot_set_has(&node->slots, slot) && has_one_claim(fix, slot)) {
                slot_set_add(&part, slot);
            }
        }
        if (slot_set_is_empty(&part)) continue;
        struct step *step = plan_add(&fix->plan, STEP_TAKE_SLOTS, node, NULL);
        step->slots = part;
        step_set_reason(step, "it owns them, but not all nodes know");
    }
}

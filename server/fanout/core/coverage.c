#include "server/fanout/core/coverage.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"

/* False: the sets have no slot in common. */
static bool intersect(const struct slot_set *a, const struct slot_set *b, struct slot_set *out) {
    uint64_t any = 0;
    for (size_t i = 0; i < ARRAY_COUNT(out->words); i++) {
        out->words[i] = a->words[i] & b->words[i];
        any |= out->words[i];
    }
    return any != 0;
}

static uint32_t index_of(const struct slot_groups *groups, const struct node_id *node) {
    uint32_t i = 0;
    while (i < groups->count && !node_id_equal(&groups->items[i].node, node))
        i++;
    return i;
}

struct slot_set *slot_groups_add(struct slot_groups *groups, const struct node_id *node) {
    uint32_t index = index_of(groups, node);
    if (index == groups->count) {
        groups->items = mem_realloc(groups->items, ++groups->count * sizeof(*groups->items));
        groups->items[index] = (struct node_slots){.node = *node};
    }
    return &groups->items[index].slots;
}

const struct slot_set *slot_groups_find(const struct slot_groups *groups,
                                        const struct node_id *node) {
    uint32_t index = index_of(groups, node);
    return index == groups->count ? NULL : &groups->items[index].slots;
}

void slot_groups_clear(struct slot_groups *groups) {
    mem_free(groups->items);
    *groups = (struct slot_groups){0};
}

/* -- at a shard -- */

struct departures *departures_create(bool has_slots, uint64_t now_us) {
    struct departures *departures =
        mem_alloc_zero(sizeof(*departures) + (has_slots ? HASH_SLOT_COUNT * sizeof(uint64_t) : 0));
    departures->has_slots = has_slots;
    departures->all_us = now_us;
    return departures;
}

void departures_note(struct departures *departures, uint32_t slot, uint64_t now_us) {
    *(slot == HASH_SLOT_COUNT ? &departures->all_us : &departures->slot_us[slot]) = now_us;
    departures->count++;
}

bool route_change_is_departure(const struct route_change *change) {
    // A slot that comes back, or whose move is cancelled, may get keys that a running task has not listed.
    if (change->new_owner == change->me)
        return change->old_owner != change->me ||
               (change->old_target != NULL && change->new_target != change->old_target);
    // The end of an empty slot's move voids no task, or a reshard would starve the long ones.
    if (change->old_owner == change->me &&
        (change->old_target == NULL || change->old_target == change->new_owner))
        return change->has_keys;
    // A slot that has come back to a former owner would make that node's outdated referral look valid.
    return change->has_keys || change->new_owner != change->old_owner;
}

static uint64_t last_departure_us(const struct departures *departures,
                                  const struct slot_set *slots) {
    uint64_t last_us = departures->all_us;
    if (!departures->has_slots) return last_us;
    SLOT_SET_FOR_EACH (slot, slots)
        last_us = max_u64(last_us, departures->slot_us[slot]);
    return last_us;
}

void claim_begin(struct pending_claim *out, const struct coverage_view *view,
                 const struct assignment *assignment, const struct departures *departures,
                 uint64_t now_us) {
    *out = (struct pending_claim){
        .claim.quiet_us = UINT64_MAX, .began_us = now_us, .departure_count = departures->count};
    struct claim *claim = &out->claim;
    const struct slot_set *own = slot_groups_find(&view->owners, &view->me);
    if (own != NULL) intersect(&assignment->slots, own, &claim->counted);
    for (uint32_t i = 0; i < view->targets.count; i++) {
        const struct node_slots *target = &view->targets.items[i];
        struct slot_set open;
        if (intersect(&claim->counted, &target->slots, &open))
            *slot_groups_add(&claim->referrals, &target->node) = open;
    }
    // A target that knows of a third owner has passed the keys on, so the referral is out of date.
    const struct slot_set *of_source = slot_groups_find(&view->owners, &assignment->source);
    if (of_source != NULL && intersect(&assignment->slots, of_source, &out->imported)) {
        slot_set_add_all(&claim->counted, &out->imported);
        claim->quiet_us = 0;
    }
    out->scanned = claim->counted;
}

/* A slot that has left may be on its way back, with keys that the task has not listed. */
static bool has_lost_open_slot(const struct pending_claim *pending,
                               const struct coverage_view *view) {
    for (uint32_t i = 0; i < pending->claim.referrals.count; i++) {
        const struct slot_set *own = slot_groups_find(&view->owners, &view->me);
        struct slot_set open;
        if (intersect(&pending->scanned, &pending->claim.referrals.items[i].slots, &open) &&
            (own == NULL || !slot_set_contains(own, &open)))
            return true;
    }
    return false;
}

bool claim_check(struct pending_claim *pending, const struct coverage_view *view,
                 const struct departures *departures, uint64_t now_us) {
    struct claim *claim = &pending->claim;
    if (claim->quiet_us != UINT64_MAX)
        claim->quiet_us = sub_or_zero(now_us, last_departure_us(departures, &pending->imported));
    uint64_t count = departures->count;
    if (count != pending->departure_count &&
        last_departure_us(departures, &pending->scanned) >= pending->began_us)
        return false;
    pending->departure_count = count;
    return !has_lost_open_slot(pending, view);
}

/* -- at the entry -- */

void coverage_init(struct coverage *coverage, const struct slot_set *slots) {
    *coverage = (struct coverage){.incomplete = *slots, .unassigned = *slots};
}

void coverage_deinit(struct coverage *coverage) {
    mem_free(coverage->referred);
}

bool coverage_assign(struct coverage *coverage, const struct coverage_view *view, uint64_t now_us,
                     struct assignment *out) {
    if (coverage->referred_count > 0) {
        *out = coverage->referred[--coverage->referred_count];
        out->sent_us = now_us;
        return true;
    }
    *out = (struct assignment){.sent_us = now_us};
    for (uint32_t i = 0; i < view->owners.count; i++) {
        const struct node_slots *owner = &view->owners.items[i];
        if (!intersect(&coverage->unassigned, &owner->slots, &out->slots)) continue;
        out->node = owner->node;
        slot_set_remove_all(&coverage->unassigned, &out->slots);
        return true;
    }
    return false;
}

void coverage_abandon(struct coverage *coverage, const struct assignment *assignment) {
    slot_set_add_all(&coverage->unassigned, &assignment->slots);
}

/* Finds the counted slots without a referral. False: the claim is empty, or is malformed. */
static bool find_complete(const struct assignment *assignment, const struct claim *claim,
                          struct slot_set *out) {
    *out = claim->counted;
    if (slot_set_is_empty(out) || !slot_set_contains(&assignment->slots, out)) return false;
    for (uint32_t i = 0; i < claim->referrals.count; i++) {
        if (!slot_set_contains(out, &claim->referrals.items[i].slots)) return false;
        slot_set_remove_all(out, &claim->referrals.items[i].slots);
    }
    return true;
}

/* A key that has gone back to the source since that was asked is in neither part (invariant 5). */
static bool may_have_missed_keys(const struct assignment *assignment, const struct claim *claim,
                                 uint64_t now_us) {
    enum { CLOCK_DRIFT_SHARE = 8 };
    uint64_t elapsed_us = now_us - assignment->source_sent_us;
    return claim->quiet_us <= elapsed_us + elapsed_us / CLOCK_DRIFT_SHARE;
}

static void refer(struct coverage *coverage, const struct assignment *source,
                  const struct node_slots *target) {
    uint32_t index = coverage->referred_count++;
    coverage->referred = mem_realloc(coverage->referred, (index + 1) * sizeof(*source));
    coverage->referred[index] = (struct assignment){.node = target->node,
                                                    .slots = target->slots,
                                                    .source = source->node,
                                                    .source_sent_us = source->sent_us};
}

bool coverage_accept(struct coverage *coverage, const struct assignment *assignment,
                     const struct claim *claim, uint64_t now_us) {
    struct slot_set complete;
    coverage_abandon(coverage, assignment);
    if (!find_complete(assignment, claim, &complete) ||
        may_have_missed_keys(assignment, claim, now_us))
        return false;
    slot_set_remove_all(&coverage->unassigned, &claim->counted);
    slot_set_remove_all(&coverage->incomplete, &complete);
    for (uint32_t i = 0; i < claim->referrals.count; i++)
        refer(coverage, assignment, &claim->referrals.items[i]);
    return true;
}

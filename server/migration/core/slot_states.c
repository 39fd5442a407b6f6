/* The states of a slot, with one function for each transition. */
#include "server/migration/core/core_internal.h"

static bool is_shards(struct slot_facts slot) {
    return slot.owner == SLOT_OWNER_ME || slot.owner == SLOT_OWNER_MY_PRIMARY;
}

enum slot_state slot_state_of(struct slot_facts slot) {
    if (slot.label == SLOT_LABEL_EXPORTING) return SLOT_EXPORTING;
    if (slot.label == SLOT_LABEL_GRANTED) return SLOT_GRANTED;
    if (slot.label == SLOT_LABEL_IMPORTING) return SLOT_IMPORTING;
    if (slot.label == SLOT_LABEL_DISCARDABLE) return SLOT_DISCARDABLE;
    if (slot.is_open) return SLOT_OPEN;
    if (is_shards(slot)) return SLOT_OWNED;
    return slot.has_keys ? SLOT_STRAY : SLOT_ABSENT;
}

bool slot_is_hidden(struct slot_facts slot) {
    return slot.label != SLOT_LABEL_NONE && !is_shards(slot);
}

bool slot_may_delete(struct slot_facts slot) {
    return slot_state_of(slot) == SLOT_DISCARDABLE && !is_shards(slot);
}

struct move *slot_move_of(const struct migration_core *core, unsigned slot) {
    struct move *move = core->moves;
    while (move != NULL && !slot_set_has(&move->slots, slot))
        move = move->next;
    return move;
}

enum slot_refusal slot_check_export(const struct migration_core *core, unsigned slot) {
    struct slot_facts facts = facts_of(core, slot);
    if (facts.owner != SLOT_OWNER_ME) return SLOT_HAS_OTHER_OWNER;
    if (facts.is_open) return SLOT_IS_OPEN;
    return slot_move_of(core, slot) != NULL ? SLOT_IS_MOVING : SLOT_ACCEPTS;
}

enum slot_refusal slot_check_import(const struct migration_core *core, unsigned slot,
                                    const struct node_id *source) {
    struct slot_facts facts = facts_of(core, slot);
    if (facts.is_open) return SLOT_IS_OPEN;
    if (facts.owner != SLOT_OWNER_OTHER || !node_id_equal(&facts.owner_id, source))
        return SLOT_HAS_OTHER_OWNER;
    if (slot_move_of(core, slot) != NULL) return SLOT_IS_MOVING;
    if (slot_state_of(facts) == SLOT_STRAY) return SLOT_HAS_STRAYS;
    return facts.has_keys ? SLOT_HAS_COPY : SLOT_ACCEPTS;
}

bool slot_must_resume(const struct migration_core *core, unsigned slot) {
    struct slot_facts facts = facts_of(core, slot);
    return facts.label == SLOT_LABEL_GRANTED && facts.owner == SLOT_OWNER_ME &&
           core->facts.is_primary && !bus_has_log(core->facts.bus) &&
           slot_move_of(core, slot) == NULL;
}

/* -- transitions -- */

enum slot_label slot_export(const struct migration_core *core, const struct move *move) {
    SLOT_SET_FOR_EACH (slot, &move->slots)
        INVARIANT(4, slot_check_export(core, slot) == SLOT_ACCEPTS);
    return SLOT_LABEL_EXPORTING;
}

enum slot_label slot_import(const struct migration_core *core, const struct move *move) {
    SLOT_SET_FOR_EACH (slot, &move->slots) {
        INVARIANT(3, !facts_of(core, slot).has_keys);
        INVARIANT(4, slot_check_import(core, slot, &move->peer) == SLOT_ACCEPTS);
    }
    return SLOT_LABEL_IMPORTING;
}

enum slot_label slot_grant(const struct migration_core *core, const struct move *move) {
    INVARIANT(5, core->facts.is_primary && move->phase < EXPORT_GRANTED);
    return SLOT_LABEL_GRANTED;
}

enum slot_label slot_end_grant(const struct move *move) {
    INVARIANT(6, move->phase == MOVE_ENDED);
    return SLOT_LABEL_EXPORTING;
}

/* Keeping is always safe. */
enum slot_label slot_keep(void) {
    return SLOT_LABEL_NONE;
}

static enum slot_label slot_discard(const struct migration_core *core, unsigned slot) {
    INVARIANT(1, !is_shards(facts_of(core, slot)) && slot_move_of(core, slot) == NULL);
    return SLOT_LABEL_DISCARDABLE;
}

static enum slot_label slot_release(struct slot_facts facts) {
    INVARIANT(3, !facts.has_keys);
    return SLOT_LABEL_NONE;
}

/* -- when they happen -- */

static bool is_idle(const struct migration_core *core, unsigned slot, struct slot_facts facts) {
    return facts.label != SLOT_LABEL_NONE && core->facts.is_primary &&
           !bus_awaits_successor(core->facts.bus) && slot_move_of(core, slot) == NULL &&
           !slot_must_resume(core, slot);
}

/* Without one, this copy may be all that is left. */
static bool has_live_owner(const struct migration_core *core, struct slot_facts facts) {
    struct bus_node_view owner;
    return facts.owner == SLOT_OWNER_OTHER && find_node(core->facts.bus, &facts.owner_id, &owner) &&
           (owner.flags & BUS_NODE_FAILED) == 0;
}

static enum slot_label settle_copy(const struct migration_core *core, unsigned slot,
                                   struct slot_facts facts) {
    if (facts.label == SLOT_LABEL_DISCARDABLE)
        return facts.has_keys ? facts.label : slot_release(facts);
    bool is_spare = !facts.has_keys || (core->knows_owners && has_live_owner(core, facts));
    return is_spare ? slot_discard(core, slot) : facts.label;
}

enum slot_label slot_settle(const struct migration_core *core, unsigned slot) {
    struct slot_facts facts = facts_of(core, slot);
    // A manual failover relies on the offset at which the pause began.
    if (!is_idle(core, slot, facts) || core->facts.writes_are_paused) return facts.label;
    if (!is_shards(facts)) return settle_copy(core, slot, facts);
    // A source that has restarted may yet hear that the slot has left.
    bool was_leaving = facts.label == SLOT_LABEL_EXPORTING || facts.label == SLOT_LABEL_GRANTED;
    bool may_have_left = was_leaving && !(core->knows_owners && core->facts.is_serving);
    return may_have_left ? facts.label : slot_keep();
}

enum slot_label slot_open(const struct migration_core *core, unsigned slot) {
    struct slot_facts facts = facts_of(core, slot);
    if (!is_idle(core, slot, facts)) return facts.label;
    bool may_be_last =
        facts.label != SLOT_LABEL_DISCARDABLE && facts.has_keys && !has_live_owner(core, facts);
    return is_shards(facts) || may_be_last ? slot_keep() : settle_copy(core, slot, facts);
}

enum slot_label slot_give_up(const struct migration_core *core, unsigned slot) {
    struct slot_facts facts = facts_of(core, slot);
    if (is_shards(facts) || slot_move_of(core, slot) != NULL) return facts.label;
    return slot_discard(core, slot);
}

/* STANDBY APPLY: runs the source's writes on some slots and advances their positions, in one unit. */
#include "server/base/number.h"
#include "server/standby/standby_internal.h"
#include "server/upkeep/deletion.h"

enum { SLOTS = 3, EXPECTED, NEXT, MODE, EFFECTS, STAGE_ID, STAGE_OFFSET }; /* Arguments. */
enum { DELETION_BYTES = 128 }; /* An old key takes about as long as so much of a copy. */

/* Invariant 2. */
const char *advance_find_conflict(const struct command_context *context,
                                  const struct advance *advance) {
    const struct cluster *cluster = context_modules(context)->cluster;
    const struct position *positions = databases_positions(context->databases);
    SLOT_SET_FOR_EACH (slot, &advance->slots) {
        if (!cluster_has_all_keys(cluster, slot) ||
            cluster->migration->is_handing_over(cluster->moves, slot))
            return "CONFLICT A slot is moving, or has another owner";
        if (!position_equal(&positions[slot], &advance->expected))
            return "CONFLICT A slot has another position";
    }
    return NULL;
}

static const char *find_refusal(const struct command_context *context,
                                const struct advance *advance) {
    struct standby_epoch epoch = standby_epoch_of(databases_standby_epoch(context->databases));
    if (epoch.role == STANDBY_ACTIVE || epoch.link != advance->next.link) // Invariant 5.
        return "CONFLICT This cluster is no standby of that link";
    SLOT_SET_FOR_EACH (slot, &context_modules(context)->cluster->standby.installing)
        if (slot_set_has(&advance->slots, slot)) return "CONFLICT A slot's copy is being installed";
    return advance_find_conflict(context, advance);
}

void standby_set_positions(struct command_context *context, const struct slot_set *slots,
                           struct position position) {
    struct position *positions = databases_positions(context->databases);
    const struct cluster *cluster = context_modules(context)->cluster;
    struct standby_epoch epoch = standby_epoch_of(databases_standby_epoch(context->databases));
    // An installation outlasts a promotion.
    STANDBY_INVARIANT(5, (epoch.role != STANDBY_ACTIVE && epoch.link == position.link) ||
                             slot_set_contains(&cluster->standby.installing, slots));
    SLOT_SET_FOR_EACH (slot, slots) {
        STANDBY_INVARIANT(3, cluster_has_all_keys(cluster, slot));
        positions[slot] = position;
    }
}

void standby_propagate_positions(struct command_context *context, const struct slot_set *slots) {
    struct buffer text = {0};
    if (context->is_journaled) databases_write_positions(context->databases, slots, &text);
    const struct bytes argv[] = {POSITIONS_COMMAND, buffer_view(&text)};
    context_propagate(context, argv, ARRAY_COUNT(argv));
    buffer_deinit(&text);
}

uint64_t standby_count_keys(const struct command_context *context, const struct slot_set *slots) {
    uint64_t count = 0;
    SLOT_SET_FOR_EACH (slot, slots)
        count += databases_slot_keys(context->databases, (uint16_t)slot);
    return count;
}

static void commit(struct command_context *context, const struct advance *advance, bool replaces,
                   struct bytes effects) {
    uint32_t db = 0;
    size_t count;
    if (!effects_check(context, &advance->slots, effects, db, &count)) return;
    bool may_grow =
        count > 0 && (!replaces || count >= standby_count_keys(context, &advance->slots));
    if (may_grow && !(replaces ? standby_admit_copy(context, &advance->slots, effects.len)
                               : standby_admit_growth(context)))
        return;
    context->sees_expired = true;
    if (replaces)
        SLOT_SET_FOR_EACH (slot, &advance->slots)
            upkeep_delete_slot(context->worker, context, (uint16_t)slot, UINT32_MAX);
    standby_set_positions(context, &advance->slots, advance->next);
    if (effects_run(context, &advance->slots, effects, &db)) reply_ok(context->reply);
    standby_propagate_positions(context, &advance->slots);
}

bool standby_needs_steps(const struct command_context *context, uint64_t key_count,
                         uint64_t bytes) {
    return bytes + key_count * DELETION_BYTES > stage_step_bytes(context_modules(context));
}

static bool is_exporting(const struct cluster *cluster, const struct slot_set *slots) {
    SLOT_SET_FOR_EACH (slot, slots)
        if (cluster->migration->is_exporting(cluster->moves, slot)) return true;
    return false;
}

void standby_command_apply(struct command_context *context) {
    const struct bytes *argv = context->argv;
    struct advance advance;
    uint64_t id = 0;
    uint64_t staged = 0;
    bool replaces = context_argument_is(context, MODE, "REPLACE");
    if (!cluster_is_enabled(context)) return;
    if (!slot_set_read(argv[SLOTS], &advance.slots) ||
        !position_read(argv[EXPECTED], &advance.expected) ||
        !position_read(argv[NEXT], &advance.next) ||
        !(replaces || context_argument_is(context, MODE, "KEEP")))
        return reply_syntax_error(context->reply);
    if (context->argc > STAGE_ID &&
        (context->argc != STAGE_OFFSET + 1 || !number_parse_u64(argv[STAGE_ID], &id) ||
         !number_parse_u64(argv[STAGE_OFFSET], &staged)))
        return reply_syntax_error(context->reply);
    const char *refusal = find_refusal(context, &advance);
    bool has_steps = refusal == NULL && replaces &&
                     standby_needs_steps(context, standby_count_keys(context, &advance.slots),
                                         staged + argv[EFFECTS].len);
    if (has_steps && is_exporting(context_modules(context)->cluster, &advance.slots))
        refusal = "CONFLICT A slot is moving";
    struct stage *stage = NULL;
    if ((staged > 0 || has_steps) &&
        (stage = stage_append(context, id, staged, argv[EFFECTS])) == NULL)
        return;
    if (refusal != NULL) {
        reply_error(context->reply, refusal);
    } else if (stage == NULL) {
        commit(context, &advance, replaces, argv[EFFECTS]);
    } else if (has_steps) {
        if (install_begin(context, stage, &advance)) return;
    } else if (stage_take(context, stage, stage->len)) {
        commit(context, &advance, replaces, buffer_view(&stage->taken));
    }
    if (stage != NULL) stage_remove(context_modules(context)->cluster, stage);
}

void standby_command_positions(struct command_context *context) {
    if (context->session->kind < SESSION_IMPORTER)
        return reply_error(context->reply,
                           "ERR STANDBY POSITIONS is only for replication and slot moves");
    if (!databases_read_positions(context->databases, context->argv[2]))
        return reply_syntax_error(context->reply);
    context_propagate(context, context->argv, context->argc);
    reply_ok(context->reply);
}

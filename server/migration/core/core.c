#include "server/migration/core/core.h"

#include "server/migration/core/core_internal.h"

void migration_set_facts(struct migration_core *core, const struct migration_facts *facts) {
    struct bus_log_view log;
    bus_log_view(facts->bus, &log);
    core->facts = *facts;
    core->is_log_on = strcmp(log.state, "on") == 0;
    core->knows_owners = facts->is_applied && !bus_awaits_successor(facts->bus) &&
                         (core->is_log_on || !bus_has_log(facts->bus));
}

void move_step(struct migration_core *core, struct move *move, const struct move_input *input,
               struct move_effects *out) {
    const struct step step = {core, move, out, core->facts.bus, core->facts.now_ms};
    out->count = 0;
    if (move->phase == MOVE_ENDED) return;
    if (move->is_export)
        source_step(&step, input);
    else
        target_step(&step, input);
}

bool migration_needs_tick(const struct migration_core *core) {
    for (const struct move *move = core->moves; move != NULL; move = move->next)
        if (move->phase != EXPORT_COPYING) return true;
    return false;
}

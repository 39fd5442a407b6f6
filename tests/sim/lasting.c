/* Faults that last: sick machines, and links that are cut or lossy. */
#include "tests/sim/lasting.h"

#include "tests/sim/sim_internal.h"

#define SEGMENT_BYTES 1400u
#define FIRST_RETRANSMIT_MS 200u
#define RETRANSMITS_MAX 9u

static const char *const ailment_texts[] = {
    [SIM_HEALTHY] = "is healthy",
    [SIM_SLOW] = "is slow",
    [SIM_BUSY] = "is busy",
    [SIM_FLAPPING] = "flaps",
    [SIM_SLOW_READS] = "runs slow reads",
    [SIM_LOSSY] = "loses packets",
    [SIM_DROPS_LARGE] = "drops large packets",
    [SIM_DROPS_LARGE_IN] = "drops large inbound packets",
    [SIM_DROPS_LARGE_OUT] = "drops large outbound packets",
    [SIM_BLOCKS_BUS_PORT] = "blocks its bus port",
};

void sim_make_sick(struct sim *sim, uint32_t node, struct sim_sickness sickness) {
    sim->had_faults = true;
    sim->machines[node].sickness = sickness;
    sim_trace(sim, node, "%s: well for %u ms, sick for %u ms, loss %u permille",
              ailment_texts[sickness.ailment], sickness.well_ms, sickness.sick_ms,
              sickness.loss_permille);
    if (sickness.sick_ms > 0) sim_plan(sim, node, EVENT_RELAPSE, 0, 0);
}

void sim_on_relapse(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    const struct sim_sickness *sickness = &machine->sickness;
    if (sickness->sick_ms == 0) return;
    machine->sick_until_ms = sim->now_ms + sickness->sick_ms;
    if (sickness->ailment == SIM_SLOW || sickness->ailment == SIM_BUSY)
        machine->paused_until_ms = machine->sick_until_ms;
    sim_plan(sim, node, EVENT_RELAPSE, 0, (uint64_t)sickness->sick_ms + sickness->well_ms);
}

void sim_cut_one_way(struct sim *sim, uint32_t from, uint32_t to) {
    sim->had_faults = sim->is_cut[from][to] = true;
    sim_trace(sim, from, "can't send to n%u", to);
}

void sim_make_link_lossy(struct sim *sim, uint32_t a, uint32_t b, uint32_t loss_permille) {
    sim->had_faults = true;
    sim->lossy_link = (struct lossy_link){{a, b}, loss_permille};
    sim_trace(sim, a, "loses %u permille on its link to n%u", loss_permille, b);
}

void sim_cure(struct sim *sim) {
    sim_trace(sim, 0, "the lasting faults end");
    sim_join(sim);
    sim->lossy_link = (struct lossy_link){0};
    sim->disturbed_ms = sim->now_ms;
    for (uint32_t i = 0; i < sim->options.node_count; i++)
        sim->machines[i].sickness = (struct sim_sickness){0};
}

/* ---- What the faults do to TCP ---- */

bool sim_suffers(const struct sim *sim, uint32_t node, enum sim_ailment ailment) {
    const struct machine *machine = &sim->machines[node];
    return machine->sickness.ailment == ailment &&
           (machine->sickness.sick_ms == 0 || sim->now_ms < machine->sick_until_ms);
}

uint32_t sim_loss_permille(const struct sim *sim, uint32_t a, uint32_t b) {
    const struct lossy_link *link = &sim->lossy_link;
    if ((link->ends[0] == a && link->ends[1] == b) || (link->ends[0] == b && link->ends[1] == a))
        return link->loss_permille;
    uint32_t of_a = sim->machines[a].sickness.loss_permille;
    uint32_t of_b = sim->machines[b].sickness.loss_permille;
    return of_a > of_b ? of_a : of_b;
}

bool sim_drops_large(const struct sim *sim, uint32_t from, uint32_t to) {
    return sim_suffers(sim, from, SIM_DROPS_LARGE) || sim_suffers(sim, to, SIM_DROPS_LARGE) ||
           sim_suffers(sim, from, SIM_DROPS_LARGE_OUT) || sim_suffers(sim, to, SIM_DROPS_LARGE_IN);
}

bool sim_blocks(const struct sim *sim, uint32_t from, uint32_t to, size_t len) {
    return len > SEGMENT_BYTES && sim_drops_large(sim, from, to);
}

/* The timeout doubles with each loss of the same segment. */
uint64_t sim_retransmit_ms(struct sim *sim, uint32_t from, uint32_t to, size_t len) {
    uint32_t permille = sim_loss_permille(sim, from, to);
    uint32_t most_losses = 0;
    for (size_t sent = 0; permille > 0 && sent < len; sent += SEGMENT_BYTES) {
        uint32_t losses = 0;
        while (losses < RETRANSMITS_MAX && sim_happens(sim, permille))
            losses++;
        if (losses > most_losses) most_losses = losses;
    }
    return (uint64_t)FIRST_RETRANSMIT_MS * ((1u << most_losses) - 1);
}

bool sim_has_sound_path(const struct sim *sim, uint32_t a, uint32_t b) {
    return sim_reaches(sim, a, b) && sim_loss_permille(sim, a, b) == 0 &&
           !sim_drops_large(sim, a, b) && !sim_drops_large(sim, b, a);
}

/* For the top-level files, which pass each input to the submodules and may read all their state. */
#pragma once

#include "clusterbus/agreement/agreement.h"

extern const struct consensus consensuses[CONSENSUS_COUNT];

void receive_packet(struct bus *bus, struct link *link, struct bytes packet);
enum status nodes_conf_load(struct bus *bus, struct bytes text);

/* The values at the start of a step that invariants_check compares with those at its end. */
struct step_start {
    struct node_id id;
    struct bus_epochs epochs;
    uint64_t votes_sent, generation, applied_index;
};

struct step_start invariants_begin(const struct bus *bus);
void invariants_check(const struct bus *bus, const struct step_start *start);

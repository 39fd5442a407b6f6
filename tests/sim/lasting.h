/* The simulation's liveness mode: faults that are never repaired, and the promise that holds while
 * they last (docs/internals/spec/cluster-bus.md, 4.9).
 *
 * Begin the faults on a cluster that is whole, then call sim_check_promise. Clients reach every node,
 * but the replies of a sick machine do not count as service.
 */
#pragma once

#include "tests/sim/sim.h"

enum sim_ailment {
    SIM_HEALTHY,
    SIM_SLOW,        /* The process runs for `well_ms`, and is then suspended for `sick_ms`. */
    SIM_BUSY,        /* The same, but its own long commands stall it. That is load, not a fault. */
    SIM_FLAPPING,    /* Its network works for `well_ms`, and is then down for `sick_ms`. */
    SIM_SLOW_READS,  /* A replica applies no writes for `sick_ms` at a time. Its bus answers. */
    SIM_LOSSY,       /* It loses `loss_permille` of its TCP segments, which are retransmitted. */
    SIM_DROPS_LARGE, /* Full-size segments are lost in both directions, */
    SIM_DROPS_LARGE_IN, /* or in one. */
    SIM_DROPS_LARGE_OUT,
    SIM_BLOCKS_BUS_PORT, /* Connections to its bus port are dropped. Its own connections work. */
};

struct sim_sickness {
    enum sim_ailment ailment;
    uint32_t well_ms, sick_ms;
    uint32_t loss_permille;
};

void sim_make_sick(struct sim *sim, uint32_t node, struct sim_sickness sickness);
/* Packets from one node to the other are dropped. Call it twice to cut both directions. */
void sim_cut_one_way(struct sim *sim, uint32_t from, uint32_t to);
void sim_make_link_lossy(struct sim *sim, uint32_t a, uint32_t b, uint32_t loss_permille);
/* Ends the faults above. */
void sim_cure(struct sim *sim);

/* Whether healthy nodes that all reach each other hold a majority of the votes. */
bool sim_has_core(const struct sim *sim);
/* Runs for so long, and checks the promise from now on. At most 16 nodes. */
bool sim_check_promise(struct sim *sim, uint64_t duration_ms);
/* Runs for so long. False if any node is promoted, unless a primary was silent for a node timeout. */
bool sim_check_roles_stay(struct sim *sim, uint64_t duration_ms);

/* The node that leads the metadata log; UINT32_MAX: none does. */
uint32_t sim_log_leader(const struct sim *sim);

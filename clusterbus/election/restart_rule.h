/* Whether a restarted primary serves what it has loaded (specification 10.2). Pure functions. */
#pragma once

#include "clusterbus/bus.h"

enum restart_outcome { RESTART_SERVE, RESTART_WAIT, RESTART_YIELD };

struct restart_facts {
    /* The primary crashed, and its files are comparable with a replica's data. */
    bool may_lack_writes;
    /* The log ended while the best of the primary and its replicas was outside the in-sync set. */
    bool may_lack_confirmed_writes;
    /* How much of the last served history its files have, and how much the best eligible replica
     * has: see history_shared. */
    uint64_t loaded_offset, replica_offset;
    bool is_replica_silent;
    uint64_t waited_ms;  /* Since the start. */
    uint64_t yielded_ms; /* Time in which that replica could have been elected. */
    uint64_t node_timeout_ms;
};

enum restart_outcome restart_decide(const struct restart_facts *facts);

/* The offset up to which `copy` has the history `served`, whose own end is unknown. 0: it has none. */
uint64_t history_shared(struct bus_history served, struct bus_history copy);

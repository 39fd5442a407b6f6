/* Which members of a cluster should vote, and the steps that lead there. Pure functions. */
#pragma once

#include "clusterbus/raft/voters.h"

/* Kinds of failure domains: nodes that share one may fail together. */
enum raft_domain { RAFT_DOMAIN_ZONE, RAFT_DOMAIN_MACHINE, RAFT_DOMAIN_ADDRESS, RAFT_DOMAIN_COUNT };

/* Better ones first. */
enum raft_fitness {
    RAFT_FIT,           /* It answers, can write its log, and its shard has slots. */
    RAFT_WITHOUT_SLOTS, /* This and the next vote only where fewer than three would. */
    RAFT_MISSED,        /* A voter that is down or stops, and is a primary. */
    RAFT_UNFIT,
};

struct raft_candidate {
    struct raft_id id;
    uint64_t domains[RAFT_DOMAIN_COUNT]; /* Hashes of the names; 0: unknown. */
    uint64_t shard;
    bool is_primary; /* With slots. */
    bool is_down;
    bool has_resigned; /* The node is stopping cleanly, or has done so. */
    bool is_leader;
    bool is_voter; /* At present. */
    enum raft_fitness fitness;
};

struct raft_candidates {
    struct raft_candidate *members;
    uint32_t count;
};

/* Up to RAFT_VOTERS_WANTED voters among which no vote can tie. By falling priority: no domain holds
 * a majority; a domain that does has the most primaries; there are many voters; primaries weigh more
 * than replicas. Primaries that have resigned keep their votes if the primaries would have no
 * majority otherwise, so that they can start without their replicas.
 *
 * With more than eight primaries, primaries and replicas take the seats in turn. The primaries then
 * have a bare majority: they can do without the replicas, and the replicas need only one of them.
 * Voters of such a set keep their seats against equals, since every node pays for each change.
 *
 * The order of the members does not matter. Cost: O(members). */
struct raft_voters raft_voters_choose(const struct raft_candidates *candidates);

/* Whether the voters that are not down are a majority. */
bool raft_voters_have_quorum(const struct raft_voters *voters,
                             const struct raft_candidates *candidates);

/* The next raft_voters_change towards that choice which leaves a majority of the voters running.
 * False: there is none. */
bool raft_voters_plan(const struct raft_voters *voters, const struct raft_candidates *candidates,
                      struct raft_id *out_id, uint8_t *out_weight);

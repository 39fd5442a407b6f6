/* Chooses the voters of a cluster, and the membership changes that lead there. Pure functions. */
#pragma once

#include "clusterbus/raft/voters.h"

/* Kinds of failure domains: nodes that share one may fail together. */
enum raft_domain { RAFT_DOMAIN_ZONE, RAFT_DOMAIN_MACHINE, RAFT_DOMAIN_ADDRESS, RAFT_DOMAIN_COUNT };

/* From best to worst. */
enum raft_fitness {
    RAFT_FIT,           /* It answers, can write its log, and its shard has slots. */
    RAFT_WITHOUT_SLOTS, /* This and the next vote only to reach three voters. */
    RAFT_MISSED,        /* A voting primary that is down or stopping. */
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

/* Chooses up to RAFT_VOTERS_WANTED voters, with weights that can't tie. The goals, most important
 * first: no domain holds a majority; a domain that does has the most primaries; there are many
 * voters; primaries weigh more than replicas. Primaries that have resigned keep their votes if the
 * primaries would otherwise have no majority, so that they can start without their replicas.
 *
 * With more than eight primaries, primaries and replicas are chosen alternately. The primaries then
 * have a bare majority: they need no replica for a quorum, and the replicas need only one primary.
 * In such a set a current voter is preferred to an equal candidate, since each change costs every
 * node.
 *
 * The order of the members does not matter. Cost: O(members).
 */
struct raft_voters raft_voters_choose(const struct raft_candidates *candidates);

/* Whether the voters that are not down are a majority. */
bool raft_voters_have_quorum(const struct raft_voters *voters,
                             const struct raft_candidates *candidates);

/* Finds the next raft_voters_change towards that choice that leaves a majority of the voters
 * running. Returns false if there is none. */
bool raft_voters_plan(const struct raft_voters *voters, const struct raft_candidates *candidates,
                      struct raft_id *out_id, uint8_t *out_weight);

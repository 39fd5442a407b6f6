/* How this node agrees with the others on roles and slot owners: by gossip and votes, as in the
 * Redis Cluster specification, or by the metadata log. ../consensus.c has both implementations.
 *
 * Code outside agreement/ calls the functions of consensus_of(bus), or tests its two properties.
 */
#pragma once

#include "clusterbus/core/core.h"

struct link;

/* The points at which a packet of a known node is offered to the consensus, in their order. */
enum packet_stage {
    STAGE_HEADER,       /* Any packet with a full header. */
    STAGE_PING,         /* A PING or MEET, before its PONG is sent. */
    STAGE_CLAIMS,       /* A PING, PONG or MEET, before its gossip section is applied. */
    STAGE_AFTER_GOSSIP, /* The same, after its gossip section. */
    STAGE_LISTS,        /* The same, if both nodes use lists (specification 4.7). */
    STAGE_MESSAGE,      /* A vote request, a vote, MFSTART or UPDATE. */
};

enum consensus_event {
    CONSENSUS_LOADED, /* This primary has loaded its data. */
    CONSENSUS_TICK,
    CONSENSUS_ELECT,     /* This replica's election may have something to do. */
    CONSENSUS_TAKE_OVER, /* This replica has accepted CLUSTER FAILOVER TAKEOVER. */
    CONSENSUS_END_STEP,
};

struct consensus {
    /* Roles, slot owners and open slots change only by committed entries, never by claims. */
    bool commits_topology;
    /* No replica that may lack a confirmed write is elected automatically. */
    bool keeps_confirmed_writes;

    void (*receive)(struct bus *bus, enum packet_stage stage, struct link *link,
                    struct node *sender, const struct wire_message *message);
    void (*run)(struct bus *bus, enum consensus_event event);

    /* Whether this primary may serve. `has_best_data`: it need not wait for a replica's data. */
    bool (*may_serve)(const struct bus *bus, bool has_best_data);
    /* Whether too few voters are reachable for any election. */
    bool (*lacks_majority)(const struct bus *bus);
    /* When the last ping was sent whose answer allows a full synchronisation from this primary. */
    uint64_t (*proven_ms)(const struct node *primary);
};

enum { CONSENSUS_BY_GOSSIP, CONSENSUS_BY_LOG, CONSENSUS_COUNT };

static inline const struct consensus *consensus_of(const struct bus *bus) {
    return &bus->consensuses[bus->log.status.generation != 0 ? CONSENSUS_BY_LOG
                                                             : CONSENSUS_BY_GOSSIP];
}

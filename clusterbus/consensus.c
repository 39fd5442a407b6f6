/* The two implementations of core/consensus.h. */
#include "clusterbus/bus_internal.h"

/* ---- By gossip: primaries vote, and the claim with the higher config epoch wins ---- */

static void gossip_on_message(struct bus *bus, struct node *sender,
                              const struct wire_message *message) {
    const struct wire_header *header = &message->header;
    /* The sender of a request may have become a replica since its last heartbeat. */
    if ((header->type == WIRE_VOTE_REQUEST || header->type == WIRE_MFSTART) &&
        !header_is_primary(header))
        claims_on_role(bus, sender, header);
    if (header->type == WIRE_VOTE_REQUEST) voter_on_request(bus, sender, header);
    if (header->type == WIRE_VOTE) election_on_vote(bus, sender, header->current_epoch);
    if (header->type == WIRE_UPDATE) claims_on_update(bus, sender, message);
}

static void gossip_receive(struct bus *bus, enum packet_stage stage, struct link *link,
                           struct node *sender, const struct wire_message *message) {
    switch (stage) {
    case STAGE_HEADER:
        claims_on_header(bus, sender, &message->header);
        break;
    case STAGE_PING:
        claims_name_successor(bus, link, sender, &message->header);
        break;
    case STAGE_CLAIMS:
        claims_on_heartbeat(bus, sender, message);
        break;
    case STAGE_AFTER_GOSSIP:
        open_slots_take(bus, sender, message);
        bootstrap_take_slots(bus, sender, &message->header);
        break;
    case STAGE_LISTS:
        reservation_on_extensions(bus, sender, message->extensions);
        break;
    case STAGE_MESSAGE:
        gossip_on_message(bus, sender, message);
        break;
    }
}

static void gossip_run(struct bus *bus, enum consensus_event event) {
    if (event == CONSENSUS_LOADED) strays_adopt_unowned(bus);
    if (event == CONSENSUS_TICK) crossing_tick(bus);
    if (event == CONSENSUS_ELECT) election_run(bus);
    if (event == CONSENSUS_TAKE_OVER) manual_failover_take_over(bus);
    if (event == CONSENSUS_END_STEP) voter_end_step(bus, node_is_voting(bus, bus->myself));
}

static bool gossip_may_serve(const struct bus *bus, bool has_best_data) {
    (void)bus;
    return has_best_data;
}

static bool gossip_lacks_majority(const struct bus *bus) {
    return bus->now_ms - bus->gossip->health.minority_ms <= UINT64_C(2) * BUS_TICK_MS;
}

/* ---- By the log: claims and votes are ignored, and agreement_end_step proposes entries ---- */

static void log_receive(struct bus *bus, enum packet_stage stage, struct link *link,
                        struct node *sender, const struct wire_message *message) {
    (void)bus, (void)link, (void)message;
    if (stage == STAGE_CLAIMS) node_trust_shard_id(sender);
}

static void log_run(struct bus *bus, enum consensus_event event) {
    if (event == CONSENSUS_TICK) crossing_forget_sources(bus);
    if (event == CONSENSUS_TAKE_OVER)
        bus_log(bus, LOG_LEVEL_NOTICE, "Forced failover user request accepted.");
    if (event == CONSENSUS_END_STEP) voter_end_step(bus, false);
}

/* The comparison of the data has already gone into the election: see candidacy.c. */
static bool log_may_serve(const struct bus *bus, bool has_best_data) {
    (void)has_best_data;
    return bus->log.may_lead;
}

static bool log_lacks_majority(const struct bus *bus) {
    return (bus->log.status.flags & WIRE_LOG_NEEDS_RELAY) != 0;
}

/* The answer must also say that this replica is outside the in-sync set. */
static uint64_t log_proven_ms(const struct node *primary) {
    return primary->log.released_ms;
}

const struct consensus consensuses[CONSENSUS_COUNT] = {
    [CONSENSUS_BY_GOSSIP] = {.receive = gossip_receive,
                             .run = gossip_run,
                             .may_serve = gossip_may_serve,
                             .lacks_majority = gossip_lacks_majority,
                             .proven_ms = node_answered_ms},
    [CONSENSUS_BY_LOG] = {.commits_topology = true,
                          .keeps_confirmed_writes = true,
                          .receive = log_receive,
                          .run = log_run,
                          .may_serve = log_may_serve,
                          .lacks_majority = log_lacks_majority,
                          .proven_ms = log_proven_ms},
};

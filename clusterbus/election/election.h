/* This node's role, Redis's elections and manual failovers: docs/internals/failover.md.
 *
 * With a metadata log nobody is asked for votes. agreement/ then uses the roles, the checks of the
 * data, and the manual failover up to the point at which it can start.
 */
#pragma once

#include "clusterbus/election/restart_rule.h"
#include "clusterbus/slots/slots.h"

#define OFFSET_UNKNOWN UINT64_MAX

struct election {
    bool is_scheduled;
    bool is_sent;
    bool is_explained; /* The log says why there is none. */
    uint64_t at_ms;
    uint64_t turn_ms;  /* The part of the delay that lets others go first, */
    uint64_t news_ms;  /* and the part in which siblings tell how much they have. */
    uint64_t since_ms; /* When the election was scheduled. */
    bool is_quick;     /* The failure is evident: nobody needs time to hear of it. */
    uint64_t retry_ms; /* How long to wait for votes before they are asked for again. */
    uint64_t epoch;
    uint32_t votes;
    uint32_t quorum;    /* When they were asked for. Voters that lose their slots don't lower it. */
    bool is_concurrent; /* Specification 6.10. */
    struct reservation {
        uint64_t asked_ms; /* 0: none is wanted. */
        uint64_t above;    /* The current epoch at that time. */
        uint64_t epoch;    /* 0: no answer yet. */
    } reservation;
};

/* See vote_record.c. */
struct past_votes {
    uint64_t floor;             /* The record has all votes above this epoch. */
    struct vote_record *record; /* NULL: there were none. */
    bool was_voter;             /* After the last step. */
};

struct manual_failover {
    uint64_t end_ms; /* When the manual failover ends; 0: none runs. */
    bool can_start;  /* Replica: the offsets agree, or the failover is forced. */
    bool is_forced;
    uint64_t asked_ms;    /* Replica: when the primary was asked to stop writes; 0: not yet. */
    uint64_t offset;      /* Replica: the offset at which the primary stopped; or OFFSET_UNKNOWN. */
    struct node *replica; /* Primary: the replica that asked. */
};

/* See successor.c. */
struct successor_wait {
    struct restart_facts facts;
    enum restart_outcome outcome;
    uint64_t run_ms;      /* When the outcome was decided. */
    uint64_t reported_ms; /* When this node last said that it has failed. */
};

struct elections {
    struct election current;
    struct manual_failover manual;
    struct successor_wait successor;
    uint64_t last_vote_epoch;
    struct past_votes votes;
    /* The follow number to which the slots' `linked` belongs; 0: not linked since the start. */
    uint64_t linked_follow_number;
    /* The primary that has all of this replica's data; zero: unknown. This node's own id if it had
     * no keys when it became a replica. */
    struct node_id copied_from;
    enum bus_command_type order; /* An order to take over as soon as this node is a replica, */
    uint64_t order_end_ms;       /* valid until this time; 0: there is none. */
    bool wants_failover, wants_manual_failover; /* At the end of this step. */
};

static inline void failover_cancel(struct bus *bus) {
    bus->elections->current = (struct election){0};
}

static inline int compare_numbers(uint64_t a, uint64_t b) {
    return (a > b) - (a < b);
}

/* The operator prefers any replica to an outage, even one without its shard's data. */
static inline bool failover_accepts_any_data(const struct bus *bus) {
    return bus->config.allow_data_loss || (bus->config.replica_validity_factor == 0 &&
                                           !bus->facts.confirms_some && !bus->log.is_confirming);
}

/* ---- roles.c ---- */

struct replicate_options {
    bool closes_slots;
    bool full_resync;
};
void role_become_replica(struct bus *bus, struct node *primary, struct replicate_options options);
void role_become_primary(struct bus *bus);

/* ---- vote_record.c ---- */

void vote_record_update(struct bus *bus); /* At the end of each step. */
/* Whether a vote for these slots in this epoch is consistent with all earlier votes. */
bool vote_record_allows(const struct bus *bus, uint64_t epoch, const uint8_t *slots);
void vote_record_add(struct bus *bus, uint64_t epoch, const uint8_t *slots);

/* ---- reservation.c ---- */

/* The epoch for this candidate's next request. 0: it waits for a reservation. */
uint64_t reservation_take_epoch(struct bus *bus);
void reservation_tell_spent(struct bus *bus, const struct node *candidate, uint64_t epoch);
/* Whether this candidate needs a new epoch, since voters have spent its present one. */
bool reservation_is_spent(const struct bus *bus);
/* Ignores extensions that are not about epochs. */
void reservation_on_news(struct bus *bus, struct node *sender, const struct wire_extension *news);

/* ---- failover.c, manual_failover.c, successor.c, replica_migration.c ---- */

void failover_note_failure(struct bus *bus); /* Acts on gossip's `primary_has_failed`. */
/* A link of the node has ended. */
void failover_note_end(struct bus *bus, const struct node *node);
void failover_run(struct bus *bus);
void failover_note_link(struct bus *bus); /* Called at each tick of a replica. */
/* True when the data is complete and of this shard. */
bool failover_has_data(const struct bus *bus);
/* The data of this replica is recent enough for it to take over by itself. */
bool failover_has_recent_data(const struct bus *bus);
/* Whether `a` goes before `b` if their data is equal. */
bool failover_is_preferred(const struct bus *bus, const struct node *a, const struct node *b);
/* Logs the finding, with the command that ends this replica's wait. Once for each failure. */
void failover_explain_wait(struct bus *bus, const char *finding);
void failover_explain_not_standing(struct bus *bus);
void failover_on_vote_request(struct bus *bus, struct node *sender,
                              const struct wire_message *message);
void failover_on_vote(struct bus *bus, struct node *sender, const struct wire_message *message);
void failover_replace_primary(struct bus *bus);
void failover_observe_epoch(struct bus *bus, const struct node *sender, uint64_t config_epoch);

enum bus_result manual_failover_start(struct bus *bus, enum bus_command_type type);
void manual_failover_obey(struct bus *bus); /* Keeps an order that came too early. */
void manual_failover_run(struct bus *bus);
void manual_failover_expire(struct bus *bus);
void manual_failover_reset(struct bus *bus);
void manual_failover_on_request(struct bus *bus, struct link *link, struct node *sender);

void successor_await(struct bus *bus, enum bus_loaded loaded, bool has_stopped_cleanly);
void successor_run(struct bus *bus); /* At each tick. */
void successor_tell_outage(struct bus *bus);
void successor_end_wait(struct bus *bus); /* This primary serves from now on. */

static inline enum restart_outcome successor_outcome(const struct bus *bus) {
    return bus->gossip->data.awaits_successor ? bus->elections->successor.outcome : RESTART_SERVE;
}

/* A restarted primary that answers decides which of its replicas may stand. */
static inline bool successor_is_chosen_by(const struct bus *bus, const struct node *primary) {
    return primary->data.flags & WIRE_DATA_IS_UNDECIDED &&
           bus->now_ms - primary->data_received_ms <= bus->config.node_timeout_ms;
}

void replica_migration_note(struct bus *bus, struct node *node);
void replica_migration_run(struct bus *bus, uint32_t max_replicas);

/* This node's role, and the state machines that change it: an election by gossip, a manual failover
 * and a restarted primary. candidate.c, manual_failover.c and restart.c have their diagrams.
 *
 * With a metadata log no votes are requested. agreement/candidacy.c then proposes the election, and
 * uses everything else here.
 */
#pragma once

#include "clusterbus/election/restart_rule.h"
#include "clusterbus/slots/slots.h"

/* See candidate.c. */
enum election_state {
    ELECTION_IDLE,
    ELECTION_DELAYED,   /* The primary has failed. Better replicas get time to go first. */
    ELECTION_RESERVING, /* The delay is over, and a collector has been asked for an epoch. */
    ELECTION_CANDIDATE, /* Votes have been requested. */
};

#define ELECTION_ROUNDS_MAX 8u

/* The request for votes in one epoch. */
struct election_round {
    uint64_t epoch; /* 0: there is no such round. */
    uint64_t requested_ms;
    uint32_t votes;
    uint32_t quorum; /* At the time of the request. Voters that lose their slots don't lower it. */
};

struct election {
    enum election_state state;
    bool is_explained;  /* The log file says why this replica is not a candidate. */
    bool is_quick;      /* The failure is evident, so FAIL needs little time to spread. */
    uint64_t since_ms;  /* When the election was scheduled. */
    uint64_t due_ms;    /* When votes are to be requested next. */
    uint64_t rank_ms;   /* The part of the delay that lets other replicas go first. */
    uint64_t spread_ms; /* The part in which FAIL spreads and siblings report their offsets. */
    uint64_t retry_ms;  /* How long to wait for votes before they are requested again. */
    struct reservation {
        uint64_t asked_ms;
        uint64_t above; /* The current epoch at that time. */
        uint64_t epoch; /* 0: no answer yet. */
    } reservation;
    struct election_round rounds[ELECTION_ROUNDS_MAX]; /* The latest is the first. */
    bool is_request_held; /* The latest request waits for this node's own fsync. */
    bool is_concurrent;   /* Specification 6.10. */
};

/* See manual_failover.c. */
enum manual_state {
    MANUAL_NONE,
    /* On the primary. */
    MANUAL_PAUSED,          /* It has paused writes, and advertises that with its offset. */
    MANUAL_AWAITING_RESULT, /* The timeout has passed, but the replica may have won. */
    /* On the replica. */
    MANUAL_AWAITING_LINK, /* Replication must be running before the primary is asked to pause. */
    MANUAL_REQUESTED,     /* MFSTART has been sent. */
    MANUAL_CATCHING_UP,   /* The primary has paused at `offset`. */
    MANUAL_READY,         /* This replica has reached that offset, and is a candidate. */
    MANUAL_FORCED,        /* FORCE or TAKEOVER: it is a candidate without its primary's help. */
};

struct manual_failover {
    enum manual_state state;
    uint64_t end_ms;       /* When it times out. */
    uint64_t requested_ms; /* When MFSTART was first sent on the present link; 0: not yet. */
    uint64_t asked_ms;     /* When MFSTART was last sent, or MANUAL_AWAITING_RESULT began. */
    uint64_t offset;
    struct node *replica; /* On the primary, the replica that asked; NULL otherwise. */
    uint64_t epoch;       /* The current epoch when the primary paused. */
    bool is_automatic;    /* No operator has ordered it: see impairment.c. */
    bool may_lose_writes; /* An operator has forced it, and so may override the in-sync set. */
};

/* See impairment.c. */
enum impairment_state {
    IMPAIRMENT_NONE,
    IMPAIRMENT_INQUIRING,    /* This replica asks witnesses about its primary. */
    IMPAIRMENT_HANDING_OVER, /* It has asked the primary to pause writes. */
};

struct impairment {
    enum impairment_state state;
    uint64_t inquired_ms;    /* When the inquiry began. */
    uint64_t confirmed_ms;   /* Since when the witnesses have agreed; 0: they don't. */
    bool is_primary_cut_off; /* It is silent for this replica, and the witnesses agree. */
    uint64_t retry_at_ms;
    uint32_t attempt_count; /* Of handovers that were abandoned. */
};

/* See restart.c. */
enum restart_state {
    RESTART_NONE,      /* This node serves, or is a replica. */
    RESTART_SURVEYING, /* It is waiting for its replicas to report their data. */
    RESTART_YIELDING,  /* A replica has newer data, and has been chosen to take over. */
    RESTART_CLEARED,   /* No replica has newer data, but the log has yet to elect this node. */
};

struct restart {
    enum restart_state state;
    struct restart_facts facts;
    uint64_t run_ms;      /* The last restart_run. */
    uint64_t reported_ms; /* When this node last sent FAIL about itself. */
};

/* See voter.c. */
struct past_votes {
    uint64_t floor;             /* The record has all votes above this epoch, not in it. */
    struct vote_record *record; /* NULL: there were none. */
    bool was_voter;             /* At the end of the last step. */
};

struct elections {
    struct election current;
    struct manual_failover manual;
    struct impairment impairment;
    struct restart restart;
    uint64_t last_vote_epoch; /* In nodes.conf. */
    struct past_votes votes;
    uint64_t primary_failure_count; /* Gossip's count, as far as it has been acted on. */
    /* The follow number to which the slots' `linked` belongs; 0: not linked since the start. */
    uint64_t linked_follow_number;
    /* The primary that has all of this replica's data; zero: unknown. This node's own id if it had
     * no keys when it became a replica. */
    struct node_id copied_from;
    /* A CLUSTER FAILOVER that runs if this node becomes a replica by that time; 0: there is none. */
    uint64_t deferred_end_ms;
    enum bus_command_type deferred;
    bool wants_election_run, wants_manual_run; /* At the end of this step. */
};

/* ---- failover.c: when the state machines run ---- */

void replica_tick(struct bus *bus); /* On a replica. */
void failover_end_step(struct bus *bus);
void failover_note_link_closed(struct bus *bus, const struct node *node);

/* ---- eligibility.c: whether this replica may be a candidate, and its rank ---- */

void replica_note_link(struct bus *bus); /* At each tick. */
/* The data is complete and of this shard. */
bool replica_has_data(const struct bus *bus);
/* The data is recent enough for an automatic failover, and lacks no confirmed write. */
bool replica_has_recent_data(const struct bus *bus);
/* The operator prefers any replica to an outage, even one without its shard's data. */
bool replica_accepts_any_data(const struct bus *bus);
bool replica_is_eligible(const struct bus *bus); /* For an election by gossip. */
/* Whether `a` goes before `b` if their data is equal. */
bool replica_is_preferred(const struct bus *bus, const struct node *a, const struct node *b);
/* Whether the sibling has more data than this replica, or as much and is preferred. */
bool replica_is_outranked_by(const struct bus *bus, const struct node *sibling);
#define NOT_A_CANDIDATE "This replica does not stand for election: "
/* Logs why the shard has no new primary, and the command that ends the wait. Once for each failure. */
void replica_explain_wait(struct bus *bus, const char *finding);
void replica_explain_ineligible(struct bus *bus);

/* ---- candidate.c ---- */

void election_become_idle(struct bus *bus);
void election_run(struct bus *bus); /* On a replica with a known primary. */
void election_on_header(struct bus *bus, const struct node *sender,
                        const struct wire_header *header);
void election_on_vote(struct bus *bus, struct node *sender, uint64_t epoch);
void election_on_rival_request(struct bus *bus, const struct node *sender);
/* Handles the extensions by which concurrent candidates get different epochs. */
void reservation_on_extensions(struct bus *bus, struct node *sender, struct bytes extensions);

/* ---- voter.c ---- */

void voter_on_request(struct bus *bus, struct node *sender, const struct wire_header *header);
void voter_end_step(struct bus *bus, bool is_voter);
void voter_note_replaced(struct node *primary); /* It has lost its last slot. */
void voter_reset(struct bus *bus);              /* CLUSTER RESET HARD. */

/* ---- manual_failover.c ---- */

enum bus_result manual_failover_start(struct bus *bus, enum bus_command_type type);
void manual_failover_start_automatic(struct bus *bus);
void manual_failover_take_over(struct bus *bus); /* Promotes this replica without a vote. */
void manual_failover_on_request(struct bus *bus, struct link *link, struct node *sender);
void manual_failover_on_heartbeat(struct bus *bus, const struct node *sender,
                                  const struct wire_header *header);
void manual_failover_run(struct bus *bus);
void manual_failover_run_deferred(struct bus *bus);
void manual_failover_expire(struct bus *bus);       /* At the start of each step. */
void manual_failover_check_result(struct bus *bus); /* At the end of each step. */
void manual_failover_become_none(struct bus *bus);  /* Also ends the election. */

static inline bool manual_failover_pauses_writes(const struct bus *bus) {
    return bus->elections->manual.state == MANUAL_PAUSED ||
           bus->elections->manual.state == MANUAL_AWAITING_RESULT;
}

/* This replica is a candidate although its primary may not have failed. */
static inline bool manual_failover_is_electing(const struct bus *bus) {
    return bus->elections->manual.state == MANUAL_READY ||
           bus->elections->manual.state == MANUAL_FORCED;
}

/* ---- impairment.c ---- */

void impairment_run(struct bus *bus); /* At each tick of a replica with a known primary. */
void impairment_become_none(struct bus *bus);
void impairment_note_promotion(struct bus *bus);

/* ---- restart.c ---- */

void restart_begin(struct bus *bus, enum bus_loaded loaded, bool has_stopped_cleanly);
void restart_run(struct bus *bus); /* At each tick. */
void restart_report_outage(struct bus *bus);
void restart_end_wait(struct bus *bus); /* This primary serves from now on. */
void restart_become_none(struct bus *bus);

/* No replica is known or expected to have newer data than this primary. */
static inline bool restart_has_best_data(const struct bus *bus) {
    return bus->elections->restart.state == RESTART_NONE ||
           bus->elections->restart.state == RESTART_CLEARED;
}

/* That primary has restarted and is in contact, so it decides which of its replicas is a candidate. */
static inline bool node_chooses_successor(const struct bus *bus, const struct node *primary) {
    return primary->data.flags & WIRE_DATA_IS_UNDECIDED &&
           bus->now_ms - node_packet_ms(primary) <= bus->config.node_timeout_ms;
}

/* ---- roles.c ---- */

struct replicate_options {
    bool closes_slots;
    bool full_resync;
};
void role_become_replica(struct bus *bus, struct node *primary, struct replicate_options options);
void role_become_primary(struct bus *bus);
/* Becomes a primary with the slots of this replica's primary, and announces that. */
void role_replace_primary(struct bus *bus);

/* ---- replica_migration.c ---- */

void replica_migration_note(struct bus *bus, struct node *node); /* For each node at each tick. */
void replica_migration_run(struct bus *bus);

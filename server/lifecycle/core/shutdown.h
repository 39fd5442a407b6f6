/* Decides how a server stops. No IO: ../shutdown.c gathers the facts, logs the reason and enters the
 * chosen phase, until the choice is to stay.
 *
 *     facts --> shutdown_choose --> the next phase is entered --> facts ...
 *     after SHUTDOWN_DONE:  facts --> shutdown_conclude --> the stop record (../stop_record.h)
 *
 * docs/internals/storage.md has both decisions as tables.
 */
#pragma once

#include <stdbool.h>

/* The arguments of SHUTDOWN, or those that an option gives to a signal: bits. */
enum {
    END_SAVES = 1 << 0,
    END_SAVES_NOT = 1 << 1,
    END_IS_NOW = 1 << 2,
    END_IS_FORCED = 1 << 3,
    END_IS_SAFE = 1 << 4,    /* Refused where the cluster needs this node. */
    END_HANDS_OVER = 1 << 5, /* A replica gets this node's slots first. */
};

/* A stop passes the phases in this order, and may skip some. A refusal leads back to SHUTDOWN_NONE.
 * The world is resumed only in the three phases that wait. */
enum shutdown_phase {
    SHUTDOWN_NONE,
    SHUTDOWN_REQUESTED,
    SHUTDOWN_ASKING,       /* The replicas are asked whether they have the current offset. */
    SHUTDOWN_CATCHING_UP,  /* Waits for them, with writes paused. */
    SHUTDOWN_HANDING_OVER, /* Waits for one of them to take over, with writes paused. */
    SHUTDOWN_REDIRECTING,  /* Waits while the paused clients get their redirections. */
    SHUTDOWN_SYNCING,      /* The node leaves the in-sync set, and fsyncs the append-only file. */
    SHUTDOWN_SAVING,       /* The dump is written. */
    SHUTDOWN_DONE,         /* No client is served, and the node's loop ends. */
};

static inline bool shutdown_waits(enum shutdown_phase phase) {
    return phase >= SHUTDOWN_CATCHING_UP && phase <= SHUTDOWN_REDIRECTING;
}

/* A replica that was told to take over can't be called back. */
static inline bool shutdown_may_abort(enum shutdown_phase phase) {
    return shutdown_waits(phase) && phase != SHUTDOWN_HANDING_OVER;
}

struct shutdown_facts {
    enum shutdown_phase phase;
    int way;           /* END_* */
    bool has_failed;   /* The work of this phase: there was no successor, or the disk has failed. */
    bool is_late;      /* The time for this phase is over. */
    bool is_caught_up; /* No replica lacks data, and no reply or standby needs more time. */
    bool has_slots;    /* The node is a primary with slots. */
    bool is_replica;
    bool is_loading;
    bool has_save_points;
};

struct shutdown_choice {
    enum shutdown_phase phase; /* The current one, if the stop waits. */
    const char *reason;        /* A line for the server's log; static. NULL if the stop waits. */
    bool is_warning;
};

struct shutdown_choice shutdown_choose(const struct shutdown_facts *facts);

/* What the stop of a cluster's node has done. */
struct shutdown_history {
    bool had_slots;        /* When the stop began, and after the load. */
    bool awaits_successor; /* It has not served since its start: replicas may have newer data. */
    bool confirms_writes;
    bool has_handed_over; /* It has told a replica to take over. */
    bool has_saved;
};

/* What the next start may rely on. */
struct shutdown_result {
    bool is_clean;      /* See struct startup_stop. */
    const char *reason; /* For the server's log; static. */
};

struct shutdown_result shutdown_conclude(const struct shutdown_history *history);

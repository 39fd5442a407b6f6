/* Grades how late each node answers (specification 4.9). The failure detector notices only silence. A
 * node that is slow or loses packets answers just often enough to pass that test.
 *
 * Each late wait for a node adds to its *score*, and the score gives its *grade*. Soon after a wait the
 * score begins to fall, so it grows while the node keeps this one waiting for about a quarter of the
 * time. A wait does not count while this process is stalled, or while the node shows progress.
 *
 * A grade is a guess, since a full link looks like a sick machine. So no grade ever costs a write
 * (invariants 15 to 17).
 */
#pragma once

#include "clusterbus/gossip/node_table.h"

enum grade {
    GRADE_PROMPT,     /* It has not been late for the calm time, and may be a witness. */
    GRADE_LATE,       /* Members of its shard watch it. */
    GRADE_DOUBTFUL,   /* They also ask witnesses. */
    GRADE_OFTEN_LATE, /* A witness confirms the doubt, and the log file and the metrics name it. */
    GRADE_IMPAIRED,   /* A primary may hand over, and a replica may leave the in-sync set. */
};

/* All thresholds of lateness. The comments say what a higher value does. */
enum {
    /* Milliseconds. */
    LATE_MS = 150,         /* A pong may exceed the shortest round trip by more, */
    LATE_ACK_MS = 250,     /* and so may a replica's acknowledgement or sign of progress. */
    DECAY_AFTER_MS = 300,  /* Waits that are further apart add up in full. */
    LOAD_WINDOW_MS = 1000, /* Shorter bursts of work don't count as load. */
    WATCH_MS = 1500,       /* Frequent pings last longer after their reason has ended. */
    CALM_MIN_MS = 2000,    /* A node must be prompt for longer to lose its score. */

    /* Eighths of the node timeout. The first five are scores. */
    DOUBTFUL_EIGHTHS = 1,   /* Witnesses are asked later, and notice a silent primary later. */
    ONE_WAIT_EIGHTHS = 3,   /* Fewer long waits reach a grade. */
    OFTEN_LATE_EIGHTHS = 4, /* Witnesses agree later. */
    IMPAIRED_EIGHTHS = 5,   /* Handovers and removals come later. */
    SCORE_MAX_EIGHTHS = 8,  /* A grade outlasts more prompt answers. */
    CALM_EIGHTHS = 4,       /* As CALM_MIN_MS. The longer of the two is the calm time. */

    /* Node timeouts. */
    WITNESS_TIMEOUTS = 3,   /* A primary without witnesses waits longer to remove a replica. */
    BACK_OFF_TIMEOUTS = 32, /* Probations, and pauses between handover attempts, double further. */
    FORGIVE_TIMEOUTS = 64,  /* They take longer to return to their first length. */
    KEEP_ROLE_TIMEOUTS = 300, /* The winner of a handover refuses another one for longer. */

    /* Load. A busier primary hands over when it is late. */
    BUSY_CPU_PERCENT = 50,     /* Of its CPU quota, or of one core if that is less. */
    BUSY_BYTES_PER_S = 100000, /* In either direction. */

    DECAY_DIVISOR = 3,      /* The score falls more slowly. */
    BASE_RISE_DIVISOR = 64, /* A path that has become longer for good counts as late for longer. */
    WITNESSES_MAX = 8,      /* More voters are asked. */
};

_Static_assert(BUS_TICK_MS < LATE_MS, "a wait of one tick is never late");
_Static_assert(2 * BUS_TICK_MS < LATE_ACK_MS, "a replica reports its progress at each tick");
_Static_assert(BUS_TICK_MS < DECAY_AFTER_MS, "a watched node's consecutive waits add up in full");
_Static_assert(LOAD_WINDOW_MS < CALM_MIN_MS && WATCH_MS < CALM_MIN_MS,
               "the calm time outlasts a sample of the load, and a watch");
_Static_assert(DOUBTFUL_EIGHTHS < ONE_WAIT_EIGHTHS, "witnesses watch a primary that falls silent");
_Static_assert(ONE_WAIT_EIGHTHS < OFTEN_LATE_EIGHTHS, "one pause or cut is not an impairment");
_Static_assert(OFTEN_LATE_EIGHTHS < IMPAIRED_EIGHTHS, "witnesses begin to watch later");
_Static_assert(IMPAIRED_EIGHTHS <= 2 * ONE_WAIT_EIGHTHS, "two long waits are an impairment");
_Static_assert(IMPAIRED_EIGHTHS < SCORE_MAX_EIGHTHS, "one prompt answer does not lower the grade");
_Static_assert(WITNESS_TIMEOUTS < BACK_OFF_TIMEOUTS && BACK_OFF_TIMEOUTS < FORGIVE_TIMEOUTS &&
                   FORGIVE_TIMEOUTS < KEEP_ROLE_TIMEOUTS,
               "a back-off is not forgiven while it runs, and roles outlast all back-offs");

/* ---- The verdict ---- */

/* Includes a ping that is late now. The grade of myself describes this process's own stalls. */
enum grade node_grade(const struct bus *bus, const struct node *node);

/* ---- Observations ---- */

/* Whether the node has yet to answer a ping that is late. That alone says nothing about its grade. */
bool node_has_late_ping(const struct bus *bus, const struct node *node);
/* Has the node pinged at every tick for a while, since ordinary pings are too rare for a score. */
void node_watch(const struct bus *bus, struct node *node);

void lateness_note_pong(struct bus *bus, struct node *node); /* While the ping is still open. */
/* A replica has yet to acknowledge what it was asked for at that time. Call it while that lasts. */
void lateness_note_missing_ack(struct bus *bus, struct node *node, uint64_t asked_ms);
/* A replica has received or applied more of this primary's stream. */
void lateness_note_progress(struct bus *bus, struct node *node);
void lateness_forget(struct node *node);
void lateness_begin_step(struct bus *bus, const struct bus_input *input);

/* The length of a probation or a pause after so many earlier ones: it doubles from the node timeout. */
uint64_t lateness_back_off_ms(const struct bus *bus, uint32_t earlier_count);

/* ---- This server's load (load.c) ---- */

void load_note_tick(struct bus *bus, const struct bus_usage *usage);
/* Whether this server's own work may be the reason if it answers late. */
bool i_am_loaded(const struct bus *bus);

/* ---- Witnesses (witnesses.c) ----
 *
 * When two members of a shard lose contact, each would blame the other. So both ask *witnesses*: some
 * of the nodes whose votes decide a failover. */

struct witnesses {
    struct node *nodes[WITNESSES_MAX];
    uint32_t count;
};

/* Chooses witnesses other than this node and `subject`, which may be NULL. O(nodes). */
struct witnesses witnesses_choose(const struct bus *bus, const struct node *subject);
/* Whether this node and these witnesses have most votes, or are most of a full sample. */
bool witnesses_suffice(const struct bus *bus, const struct witnesses *agreeing);
/* What a witness reports to a replica that doubts this primary: enum wire_data_flag. */
uint64_t witness_report(const struct bus *bus, const struct node *primary);

/* Votes move before a planned event, as in docs/internals/spec/cluster-bus.md, section 9.
 *
 * One shard has three nodes, of which node 0 is the first primary. The leader moves the weights by one at a time towards 3 for the
 * primary, 1 for a replica and 0 for a replica that stops. So the primary stands for a site with the majority. A change is appended,
 * and committed in a later step. Nobody crashes, and no wait times out.
 */
#include "arguments.pml"

/* Faults */
#define ELECT_BEFORE_VOTES 1
#define EXIT_BEFORE_COMMIT 2
#define PRIMARY_GIVES_VOTE 3

/* Goals */
#define SITE_SWITCHED 1
#define ALL_STOPPED 2

/* Invariants */
hidden byte NEW_SITE_DECIDES, NO_VOTE_LEAVES, PRIMARY_STARTS_ALONE;

byte weight[3], committed[3];
byte primary, held = NONE;
byte stopping, exited; /* Masks of nodes. */

#define WINNER (held == NONE -> primary : held)
#define GIVES_VOTE(n) (HAS(stopping, n) && (n != WINNER || fault == PRIMARY_GIVES_VOTE))
#define WANTED(n) (GIVES_VOTE(n) -> 0 : (n == WINNER -> 3 : 1))
#define TOTAL (weight[0] + weight[1] + weight[2])
#define HAS_QUORUM (2 * (weight[0] * HAS(exited, 0) + weight[1] * HAS(exited, 1) + weight[2] * HAS(exited, 2)) < TOTAL)
#define IS_COMMITTED (weight[0] == committed[0] && weight[1] == committed[1] && weight[2] == committed[2])
#define HAVE_MOVED (weight[0] == WANTED(0) && weight[1] == WANTED(1) && weight[2] == WANTED(2))

inline commit() { committed[0] = weight[0]; committed[1] = weight[1]; committed[2] = weight[2] }

proctype node(byte n) {
    do
    :: d_step { HAS_QUORUM && IS_COMMITTED && weight[n] < WANTED(n); weight[n]++ }
    :: d_step { HAS_QUORUM && IS_COMMITTED && weight[n] > WANTED(n) && TOTAL > 1; weight[n]-- }
    :: d_step { HAS_QUORUM; commit() }
    :: d_step { held == NONE && n != primary && !HAS(stopping, n) && !HAS(stopping, primary); held = n }
    :: d_step { /* The ELECT commits, and with it the change before it. */
        held == n && HAS_QUORUM && (HAVE_MOVED || fault == ELECT_BEFORE_VOTES);
        commit(); primary = n; held = NONE;
        require(NEW_SITE_DECIDES, 2 * weight[n] > TOTAL);
        reach(SITE_SWITCHED, true)
    }
    :: d_step { /* A primary that hands over stops after that election. */
        n != primary || held == NONE; stopping = stopping | BIT(n);
        if :: held == n -> held = NONE :: else fi
    }
    :: d_step {
        HAS(stopping, n) && (!HAS_QUORUM || weight[n] + committed[n] == 0 || (HAVE_MOVED && (IS_COMMITTED || fault == EXIT_BEFORE_COMMIT)));
        exited = exited | BIT(n);
        require(PRIMARY_STARTS_ALONE, n != primary || 2 * weight[n] > TOTAL);
        require(NO_VOTE_LEAVES, HAS(exited, primary) || committed[n] == 0);
        reach(ALL_STOPPED, exited == 7)
    }
    od
}

init {
    atomic {
        read_arguments();
        weight[0] = 3; weight[1] = 1; weight[2] = 1; commit();
        run node(0); run node(1); run node(2)
    }
}

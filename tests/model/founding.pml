/* The founding of a log, as in docs/internals/spec/cluster-bus.md, section 9: nodes that share a member never found two.
 *
 * Each node knows some others, and learns more at any time. It knows each with the id of its log file, which changes when the
 * file is lost. Answers and snapshots may arrive at any later time, also after their sender has lost its file.
 *
 * The arguments are NODES and LOSSES.
 */
#include "arguments.pml"

/* Faults */
#define MEMBERS_NOT_COMPARED 1
#define MAJORITY_SUFFICES 2
#define FILES_NOT_COMPARED 3
#define SNAPSHOT_FROM_LOST_FILE 4
#define ANYONE_INVITES 5

/* Goals */
#define ALL_HOLD_THE_LOG 1
#define FOUNDED_AGAIN_AFTER_LOSS 2

/* Invariants */
hidden byte ONE_LOG;

#define N 4
hidden byte nodes, max_losses, i;

byte members[N];   /* Whom the node knows. nodes.conf keeps it. */
byte new_files[N]; /* The members that it knows with their second file. */
byte answers[N];   /* Who has agreed to its invitation. A change of the two above withdraws the invitation. */
byte held[N];      /* The log that the node holds; 0: none. */
byte late[N];      /* The log of a snapshot that the node sent before it lost its file. */
byte late_for[N];  /* To whom it sent that. */
byte lost, founded;

#define INVITES(a) ((members[a] & BIT(a) - 1) == 0 || fault == ANYONE_INVITES) /* It has the smallest id. */
#define AGREES(a, b) ((members[a] == members[b] || fault == MEMBERS_NOT_COMPARED) && \
                      (new_files[a] == new_files[b] || fault == FILES_NOT_COMPARED))
#define IS_AGREED(a) (fault == MAJORITY_SUFFICES -> 2 * COUNT(answers[a] | BIT(a)) > COUNT(members[a]) : \
                      (answers[a] | BIT(a)) == members[a])

inline hold(a, log) {
    held[a] = log;
    answers[a] = 0;
    for (i : 0 .. N - 1) { require(ONE_LOG, held[i] == 0 || held[i] == log) }
    reach(ALL_HOLD_THE_LOG, held[0] && held[1] && held[2]);
    reach(FOUNDED_AGAIN_AFTER_LOSS, log == 2)
}

#define KNOWS_FILE (HAS(members[n], m) && HAS(new_files[n], m) == HAS(lost, m))

proctype pair(byte n, m) {
    do
    :: d_step { /* n hears from m or about it. */
        n != m && !KNOWS_FILE;
        members[n] = members[n] | BIT(m); new_files[n] = new_files[n] | lost & BIT(m); answers[n] = 0
    }
    :: d_step { /* m agrees to n's invitation. */
        n != m && held[n] == 0 && held[m] == 0 && HAS(members[n], m) && INVITES(n) && AGREES(n, m);
        answers[n] = answers[n] | BIT(m)
    }
    :: d_step { n == m && held[n] == 0 && IS_AGREED(n); founded++; hold(n, founded); skip }
    :: d_step { held[n] == 0 && held[m] != 0 && HAS(members[m], n) && KNOWS_FILE; hold(n, held[m]); skip }
    :: d_step {
        held[n] == 0 && HAS(late_for[m], n) && HAS(members[n], m) && (!HAS(new_files[n], m) || fault == SNAPSHOT_FROM_LOST_FILE);
        hold(n, late[m]); skip
    }
    :: d_step {
        n == m && !HAS(lost, n) && COUNT(lost) < max_losses;
        lost = lost | BIT(n); new_files[n] = new_files[n] | BIT(n); answers[n] = 0;
        late[n] = held[n]; late_for[n] = (held[n] != 0 -> members[n] : 0); held[n] = 0
    }
    od
}

/* Every node knows one seed that all share. */
init {
    byte seed;
    atomic {
        read_arguments();
        c_code { nodes = ARGUMENT("NODES"); max_losses = ARGUMENT("LOSSES"); };
        select (seed : 0 .. nodes - 1);
        for (i : 0 .. nodes - 1) { members[i] = BIT(seed) | BIT(i) }
        seed = 0;
        do :: _nr_pr <= nodes * nodes -> run pair((_nr_pr - 1) / nodes, (_nr_pr - 1) % nodes) :: else -> break od
    }
}

/* An operator beside the log, as in docs/internals/spec/cluster-bus.md, section 9.
 *
 * One shard has the nodes 0 and 1. The log's majority is not modelled: it commits a valid entry at any time, and a partition
 * parts one of the two from it. The operator takes over on that node, forgets the primary, and orders the replica to another shard.
 * A node timeout is one step, which the cut-off node takes no later than the majority.
 *
 * The argument is ELECTIONS, which must stay below LEAP.
 */
#include "arguments.pml"

/* Faults */
#define NO_LEAP 1
#define SURVIVOR_KEEPS_EPOCH 2
#define REFUSAL_PROVES_DEATH 3
#define FORGET_WHILE_SERVING 4
#define FORGOTTEN_IS_NOT_TOLD 5
#define LATE_ORDER_IS_OBEYED 6

/* Goals */
#define OLD_SIDE_ELECTS_AND_LOSES 1
#define REPLICA_LEAVES 2

/* Invariants */
hidden byte TAKEOVER_WINS, ONE_SERVES, LAST_COPY_KEPT;

#define LEAP 10
hidden byte max_elections;

byte primary, elections;   /* In the log. */
byte epoch[2];             /* Under which the node claims the slots; 0: it does not. */
byte serving = 1;
byte copies = 3;
byte cut = NONE, forgotten = NONE, taker = NONE;
bool refuses, timed_out;   /* Of the partition. */
byte ordered = NONE;       /* Its REPLICATE is proposed, */
bool is_awaited;           /* and its client still waits. */

#define MAY_BE_ELECTED(n) (n != cut && n != forgotten && HAS(copies, n) && elections < max_elections)
#define IS_REPLACEABLE (primary == NONE || !HAS(copies, primary) || (primary == cut && timed_out))

inline stop(n) { serving = serving & ~BIT(n) }

inline serve(n) {
    serving = serving | BIT(n);
    require(ONE_SERVES, taker != NONE || COUNT(serving) == 1)
}

proctype world(byte n) {
    do
    :: d_step { cut == NONE; cut = n; refuses = false }
    :: d_step { cut == NONE; cut = n; refuses = true }
    :: d_step {
        cut == n && !timed_out; timed_out = true;
        if :: !(refuses && fault == REFUSAL_PROVES_DEATH) -> stop(n) :: else fi
    }
    :: d_step { /* The primary dies for good. */
        n == primary && copies == 3 && taker == NONE; copies = copies & ~BIT(n); epoch[n] = 0; stop(n)
    }
    :: d_step { /* A failover, or the primary is elected again after a restart. */
        MAY_BE_ELECTED(n) && (n == primary || IS_REPLACEABLE);
        elections++; primary = n; epoch[n] = 1 + elections; serve(n)
    }
    :: d_step { /* The partition ends. A forgotten node gets no entries, only answers to its pings. */
        cut == n && taker == NONE; cut = NONE; timed_out = false;
        if
        :: epoch[n] != 0 && (n == primary || (n == forgotten && fault == FORGOTTEN_IS_NOT_TOLD)) -> serve(n)
        :: else -> epoch[n] = 0
        fi
    }
    :: d_step { /* The partition could end after a takeover: the higher epoch would get the slots. */
        taker == n;
        require(TAKEOVER_WINS, epoch[n] > epoch[1 - n]);
        reach(OLD_SIDE_ELECTS_AND_LOSES, elections > 0 && serving == 3)
    }
    :: d_step { /* The replica applies its REPLICATE. It leaves only if it is still asked to, and its primary lives. */
        ordered == n && cut != n; ordered = NONE;
        if
        :: n != primary && HAS(copies, n) && ((is_awaited && copies == 3) || fault == LATE_ORDER_IS_OBEYED) ->
            copies = copies & ~BIT(n);
            require(LAST_COPY_KEPT, copies != 0);
            reach(REPLICA_LEAVES, true)
        :: else
        fi
    }
    od
}

proctype operator(byte n) {
    do
    :: d_step { /* TAKEOVER. At worst the node has seen no election. */
        cut == n && timed_out && taker == NONE && HAS(copies, n); taker = n;
        if
        :: epoch[n] != 0 && fault == SURVIVOR_KEEPS_EPOCH
        :: else -> epoch[n] = 2 + (fault == NO_LEAP -> 0 : LEAP)
        fi;
        serve(n)
    }
    :: d_step { /* FORGET */
        n == primary && forgotten == NONE && (IS_REPLACEABLE || fault == FORGET_WHILE_SERVING); forgotten = n; primary = NONE
    }
    :: d_step { n != primary && ordered == NONE && copies == 3; ordered = n; is_awaited = true }
    :: d_step { ordered == n && is_awaited; is_awaited = false }
    od
}

init {
    atomic {
        read_arguments();
        c_code { max_elections = ARGUMENT("ELECTIONS"); };
        epoch[0] = 1;
        run world(0); run world(1); run operator(0); run operator(1)
    }
}

/* Concurrent elections, as in docs/internals/spec/cluster-bus.md 6.10.
 *
 * Three voters and three candidates, of which 0 and 1 claim the same slots. A candidate takes any epoch above its last one, which
 * covers every outcome of a reservation. A request or a vote may arrive at any later time, or never. Voters restart.
 */
#include "arguments.pml"

/* Faults */
#define EPOCH_NOT_RECORDED 1
#define SLOTS_NOT_RECORDED 2
#define RESTART_KEEPS_FLOOR 3
#define VOTE_TELLS_CURRENT_EPOCH 4

/* Goals */
#define LOWER_EPOCH_WINS_LATER 1

/* Invariants */
hidden byte ONE_WINNER, SLOT_EPOCHS_RISE, WINNER_HAS_MAJORITY;

hidden byte epochs;
byte current[3];                    /* Of each voter, on disk. */
byte floor_of[3], used[3], last[6]; /* Its record: a mask of epochs, and the last vote for each shard. */
byte asked[3];                      /* Of each candidate: the highest epoch. */
byte granted[12], told[12];         /* By candidate and epoch: masks of voters. `told` goes by the epoch in the packet. */
byte won, top[2];
byte outdated[3];                   /* Masks of epochs that got their first vote after a higher one had won the slots. */

#define SHARD (c / 2)
#define AT(e) (c * 4 + (e))
#define IS_OPEN(v, e) (e > floor_of[v] && (!HAS(used[v], e) || fault == EPOCH_NOT_RECORDED) && \
                       (e > last[v * 2 + SHARD] || fault == SLOTS_NOT_RECORDED))
#define TOLD(v, e) AT((fault == VOTE_TELLS_CURRENT_EPOCH -> current[v] : e))

inline vote(v, e) {
    e <= asked[c] && !HAS(granted[AT(e)], v) && IS_OPEN(v, e);
    current[v] = (e > current[v] -> e : current[v]);
    used[v] = used[v] | BIT(e);
    last[v * 2 + SHARD] = e;
    outdated[c] = outdated[c] | (granted[AT(e)] == 0 && e < top[SHARD] -> BIT(e) : 0);
    granted[AT(e)] = granted[AT(e)] | BIT(v);
    told[TOLD(v, e)] = told[TOLD(v, e)] | BIT(v);
    require(WINNER_HAS_MAJORITY, COUNT(told[AT(asked[c])]) < 2 || COUNT(granted[AT(asked[c])]) >= 2);
    if
    :: COUNT(granted[AT(e)]) == 2 ->
        require(ONE_WINNER, !HAS(won, e));
        require(SLOT_EPOCHS_RISE, !HAS(outdated[c], e));
        reach(LOWER_EPOCH_WINS_LATER, e < top[1 - SHARD]);
        won = won | BIT(e); top[SHARD] = (e > top[SHARD] -> e : top[SHARD])
    :: else
    fi
}

proctype pair(byte c; byte voter) {
    do
    :: d_step { voter == 0 && asked[c] < epochs; asked[c]++ }
    :: d_step { vote(voter, 1) }
    :: d_step { vote(voter, 2) }
    :: d_step { vote(voter, 3) }
    :: d_step { /* The voter restarts. */
        c == 0; used[voter] = 0; last[voter * 2] = 0; last[voter * 2 + 1] = 0;
        floor_of[voter] = (fault == RESTART_KEEPS_FLOOR -> floor_of[voter] : current[voter])
    }
    od
}

init {
    byte i;
    atomic {
        read_arguments();
        c_code { epochs = ARGUMENT("EPOCHS"); };
        for (i : 0 .. 8) { run pair(i / 3, i % 3) }
    }
}

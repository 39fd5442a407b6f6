/* One slot between a source and its standby (docs/internals/spec/standby.md).
 *
 * The entries of the source's streams form a tree, in which a failover begins a branch. A position is an entry, and the slot's
 * state is the last write before it. A batch may arrive late, twice or never, which also stands for a second follower. */
#include "arguments.pml"

#define APPLY_WHILE_OPEN 1
#define POSITION_NOT_CHECKED 2
#define OPEN_KEEPS_POSITION 3
#define HISTORY_IGNORED 4
#define LINK_NOT_CHECKED 5
#define SOURCE_NOT_FENCED 6

#define PROMOTED_IN_SOURCE_MOVE 1
#define PROMOTED_IN_STANDBY_MOVE 2
#define SWITCHED 3

#define TORN 14 /* No state of the source. */

hidden byte STATE_OF_SOURCE, PROMOTION_FENCES, SWITCH_KEEPS_WRITES;
hidden byte entries, switches;

byte count, head, value, state[7], history[7]; /* history: a mask of the entry and its ancestors. */
bool source_open, fenced;
byte last = NONE; /* The source's end in a switchover. */

byte data = TORN, position = NONE, replica_data = TORN, replica_position = NONE;
bool standby_open, promoted;

byte expected, next = NONE;
bool replaces;

inline append(content, ancestors) {
    count++;
    state[count] = content;
    history[count] = ancestors | BIT(count);
    head = count
}

inline fail_over(entry) {
    !source_open && last == NONE && HAS(history[head], entry) ->
    head = entry;
    value = state[head]
}

init {
    d_step { read_arguments(); c_code { entries = ARGUMENT("ENTRIES"); switches = ARGUMENT("SWITCHES"); }; history[0] = 1 }
    do
    :: d_step { count < entries && !fenced && !source_open -> value = count + 1; append(value, history[head]) }
    :: d_step { count < entries && !fenced && !source_open -> source_open = true; append(TORN, history[head]) }
    :: d_step { count < entries && source_open -> source_open = false; append(value, 0) }
    :: d_step { fail_over(0) }
    :: d_step { fail_over(1) }
    :: d_step { fail_over(2) }

    :: d_step { !source_open || fault == APPLY_WHILE_OPEN ->
        expected = position;
        next = head;
        replaces = position == NONE || !(HAS(history[head], position) || fault == HISTORY_IGNORED)
    }
    :: d_step { next != NONE && !standby_open && (position == expected || fault == POSITION_NOT_CHECKED) &&
                (!promoted || fault == LINK_NOT_CHECKED) ->
        require(PROMOTION_FENCES, !promoted);
        data = (replaces || (HAS(history[next], expected) && data == state[expected]) -> state[next] : TORN);
        position = next
    }

    :: d_step { replica_data = data; replica_position = position }
    :: d_step { !standby_open -> data = replica_data; position = replica_position }
    :: d_step { !standby_open -> standby_open = true; position = (fault == OPEN_KEEPS_POSITION -> position : NONE) }
    :: d_step { standby_open -> data = TORN } /* A failover loses keys that have moved. */
    :: standby_open = false

    :: d_step { !promoted ->
        promoted = true;
        require(STATE_OF_SOURCE, position == NONE || (data != TORN && data == state[position]));
        reach(PROMOTED_IN_SOURCE_MOVE, source_open && position != NONE);
        reach(PROMOTED_IN_STANDBY_MOVE, standby_open)
    }
    :: d_step { last == NONE && !source_open -> fenced = fault != SOURCE_NOT_FENCED; last = head }
    :: d_step { !promoted && last != NONE && position == last && replica_position == last && switches ->
        promoted = true;
        require(SWITCH_KEEPS_WRITES, data == value && replica_data == value);
        reach(SWITCHED, value > 0)
    }
    od
}

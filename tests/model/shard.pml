/* The five rules and the read lease of docs/internals/spec/cluster-bus.md, section 9, for one slot.
 *
 * The log is abstract: one sequence of committed states, of which each node has applied a prefix. Any step may be put off for
 * ever, which covers partitions, pauses and deaths. Any valid election may commit at any time, which covers wrong suspicions.
 * A node's data is a bit mask of writes, which are numbered in the order in which clients sent them.
 *
 * A proposal commits at once or never. That loses no behaviour: it is valid only while its shards are unchanged, so a late
 * commit equals an early one that nobody has applied yet.
 *
 * Compile with SHARDS (1 or 2) and SIZE (nodes in a shard). The arguments are ENTRIES, WRITES, CRASHES, OLD_FILES and SETTLED.
 */
#include "arguments.pml"

/* Faults */
#define CONFIRM_ON_ONE_ACK 1       /* Rule 1 */
#define CONFIRM_BEFORE_MARK 2
#define ELECT_OUTSIDE_SET 3        /* Rule 2 */
#define ACK_OLD_TERM 4
#define ELECTION_DROPS_PRIMARY 5
#define JOINER_NOT_AWAITED 6       /* Rule 3 */
#define LEAVER_NOT_AWAITED 7
#define VALID_FOR_WHOLE_TERM 8
#define MEMBER_DISCARDS_DATA 9
#define RESTART_STAYS_IN_SYNC 10   /* Rule 4 */
#define COMPLETE_FOR_ANYONE 11
#define RECOVER_BEFORE_ALL_ANSWER 12
#define POSITION_WITHOUT_TERM 13
#define RESTART_LEAVES_SET 14
#define MOVE_BEFORE_SET_HAS_DATA 15 /* Rule 5 */
#define MOVE_OUTLIVES_TERM 16
#define MOVE_DROPS_MARK 17
#define DATA_OF_ANOTHER_MOVE 18
#define GRANT_ENDS_EARLY 19        /* The lease; this one is a clock that breaks the assumption. */
#define RESTART_FORGETS_GRANT 20
#define READ_UNACKNOWLEDGED 21

/* Goals */
#define CONFIRMED_IN_TWO_TERMS 1
#define JOINER_SERVES 2
#define RECOVERED_BY_POSITION 3
#define RESTARTED_IN_SYNC 4
#define TWO_NODES_SERVE 5
#define READ_AFTER_FAILOVER 6
#define MOVED_AND_FAILED_OVER 7
#define SOURCE_RESUMES 8

/* Invariants */
hidden byte WRITE_KEPT, ONE_CONFIRMER, READ_FRESH, SOMEONE_ELECTABLE;

#define N (SHARDS * SIZE)
#define ENTRIES_MAX 6
#define SHARD(n) ((n) / SIZE)
#define NODES_OF(s) ((BIT(SIZE) - 1) << ((s) * SIZE))
hidden byte max_entries, max_writes, max_crashes, has_old_files, is_settled, i, j, k, acks;

/* ---- The log ---- */

typedef Topology {
    byte term[SHARDS];
    byte primary[SHARDS];
    byte version[SHARDS]; /* The index of the last entry that changed the shard's nodes. */
    byte slots_version;   /* The same for slots and moves. During a move it is the move's id. */
    byte set;             /* The in-sync sets of all shards. */
    byte restarted;       /* The members of a set that may have lost data. */
    byte incarnation[N];
    byte position[N];     /* Of a restarted member. */
    unsigned confirming : 2;
    unsigned owner : 1;
    unsigned is_moving : 1
}
Topology history[ENTRIES_MAX + 1];
byte last;
#define NOW history[last]

mtype = { ELECT, ADD, REMOVE, MARK, RESTART, BEGIN_MOVE, COMMIT_MOVE, ABORT_MOVE }
mtype kind; /* With `subject`, the proposal that commits. Empty between steps. */
byte subject;
byte repeated_node = NONE, repeated_term; /* With VALID_FOR_WHOLE_TERM: a copy of an ADD that is still in the network. */

/* ---- The nodes ---- */

/* A node applies an entry only when that lets it do something new. So a replica's view is just its term. */
byte term[N];
byte view[N];       /* Of a serving node: the last entry that it has applied. */
byte elected_at[N]; /* The entry that elected the node, until it begins to serve; 0: none. */
byte incarnation[N];
byte complete_for[N]; /* The incarnation whose data the node's files hold in full, or NONE. */
byte data[N], data_term[N];
byte old_data[N], old_term[N]; /* What an outdated file holds. */
byte serving, frozen, imported; /* Masks of nodes. */
byte joining[N], leaving[N];
byte acked[N * SIZE]; /* What a primary has heard from a replica: its data, and LINKED. */
byte grants[N];       /* The replicas whose lease this primary holds. */
#define LINKED 128

#define VIEW(n) history[view[n]]
#define ACKED(p, r) acked[(p) * SIZE + (r) % SIZE]
#define POSITION(n) ((fault == POSITION_WITHOUT_TERM -> 0 : data_term[n] * 4) + COUNT(data[n]))
#define IS_CURRENT(n) (NOW.incarnation[n] == incarnation[n])
#define AWAITED(p) ((VIEW(p).set & NODES_OF(SHARD(p)) | joining[p]) & ~leaving[p] & ~BIT(p))
#define OWNS(p) (HAS(serving, p) && VIEW(p).owner == SHARD(p))
#define CONFIRMS(p) (OWNS(p) && (HAS(VIEW(p).confirming, SHARD(p)) || fault == CONFIRM_BEFORE_MARK))
#define IS_PREFIX(a, b) ((a) == ((b) & ((a) > 3 -> 7 : ((a) > 1 -> 3 : (a)))))
#define FOLLOWS(r, p) (HAS(serving, p) && VIEW(p).incarnation[r] == incarnation[r] && !HAS(VIEW(p).restarted, r) && \
                       (term[r] <= term[p] || fault == ACK_OLD_TERM))

/* ---- What only the observer knows ---- */

byte writes, crashes;
byte confirmed; /* Writes that a client saw confirmed, or read. */
byte lost;      /* Nodes that lost data in a crash and have not been synchronised since. */
byte chosen;    /* The sets, without any removal by an election. */
bool is_ready;
bool is_halfway; /* The first half of the goal has happened. */
#define ALL_LOST WITHIN(chosen & NODES_OF(NOW.owner), lost)
#define RUNS (is_ready && !ALL_LOST) /* Nothing is promised after the whole set has lost data. */

inline note(which, condition) {
    if :: goal == which && (condition) -> is_halfway = 1 :: else fi
}

/* Sets `acks` to the writes that all awaited replicas have acknowledged, with LINKED if all are in this term. */
inline collect_acks(p) {
    acks = data[p] | LINKED;
    for (i : SHARD(p) * SIZE .. SHARD(p) * SIZE + SIZE - 1) {
        if :: HAS(AWAITED(p), i) -> acks = acks & ACKED(p, i) :: else fi
    }
}

/* Sets `k` to whether an entry may elect node c: rules 2 and 4. */
inline judge_candidate(c) {
    k = HAS(NOW.set, c);
    if
    :: !HAS(NOW.confirming, SHARD(c)) || fault == ELECT_OUTSIDE_SET -> k = true
    :: else ->
        for (j : SHARD(c) * SIZE .. SHARD(c) * SIZE + SIZE - 1) {
            if
            :: HAS(NOW.restarted, c) && HAS(NOW.set, j) ->
                k = k && (HAS(NOW.restarted, j) -> NOW.position[j] <= NOW.position[c] : fault == RECOVER_BEFORE_ALL_ANSWER)
            :: else
            fi
        }
    fi
}

#define BREAKS_A_RULE (fault != 0 && fault < GRANT_ENDS_EARLY) /* Such a fault must show as a lost write. */

inline check_invariants() {
    acks = 0; /* How many nodes could confirm a new write. */
    for (i : 0 .. N - 1) {
        require(WRITE_KEPT, !(OWNS(i) && SHARD(i) == NOW.owner && term[i] == NOW.term[SHARD(i)]) || WITHIN(confirmed, data[i]));
        k = CONFIRMS(i) && !HAS(frozen, i);
        require(READ_FRESH, !(k && WITHIN(AWAITED(i), grants[i])) || WITHIN(confirmed, data[i]) || BREAKS_A_RULE);
        reach(READ_AFTER_FAILOVER, k && i != 0 && AWAITED(i) != 0 && WITHIN(AWAITED(i), grants[i]) && confirmed != 0);
        for (j : 0 .. N - 1) { k = k && (!HAS(AWAITED(i), j) || term[j] <= term[i]) }
        acks = acks + k
    }
    require(ONE_CONFIRMER, acks <= 1 || fault != 0 && max_writes > 0); /* With writes, a fault must do harm. */
    acks = 0;
    for (i : NOW.owner * SIZE .. NOW.owner * SIZE + SIZE - 1) { judge_candidate(i); acks = acks || k }
    require(SOMEONE_ELECTABLE, acks);
    reach(TWO_NODES_SERVE, SHARDS == 1 && COUNT(serving) > 1 && confirmed != 0)
}

/* ---- Applying an entry ---- */

inline copy_topology(to, from) {
    for (i : 0 .. SHARDS - 1) { to.term[i] = from.term[i]; to.primary[i] = from.primary[i]; to.version[i] = from.version[i] }
    for (i : 0 .. N - 1) { to.incarnation[i] = from.incarnation[i]; to.position[i] = from.position[i] }
    to.slots_version = from.slots_version; to.set = from.set; to.restarted = from.restarted; to.confirming = from.confirming;
    to.owner = from.owner; to.is_moving = from.is_moving
}

hidden Topology no_topology;

#define ITS_SHARD SHARD(subject)

inline clear_restarted() {
    NOW.restarted = NOW.restarted & ~BIT(subject);
    NOW.position[subject] = 0
}

inline set_primary(p) {
    NOW.primary[ITS_SHARD] = p;
    NOW.term[ITS_SHARD]++;
    if :: NOW.is_moving && fault != MOVE_OUTLIVES_TERM -> NOW.is_moving = false; NOW.slots_version = last :: else fi
}

inline commit_proposal() {
    last++;
    copy_topology(NOW, history[last - 1]);
    if
    :: kind == BEGIN_MOVE || kind == COMMIT_MOVE || kind == ABORT_MOVE -> NOW.slots_version = last
    :: else -> NOW.version[ITS_SHARD] = last
    fi;
    if
    :: kind == ELECT ->
        note(RECOVERED_BY_POSITION, HAS(NOW.restarted, subject) && COUNT(NOW.restarted) > 1 && lost != 0 && confirmed != 0);
        if
        :: fault == ELECTION_DROPS_PRIMARY && NOW.primary[ITS_SHARD] != NONE -> NOW.set = NOW.set & ~BIT(NOW.primary[ITS_SHARD])
        :: else
        fi;
        NOW.set = NOW.set | BIT(subject);
        chosen = chosen | BIT(subject);
        if :: IS_CURRENT(subject) -> elected_at[subject] = last :: else fi;
        clear_restarted();
        set_primary(subject)
    :: kind == ADD ->
        note(JOINER_SERVES, subject == 1 && confirmed != 0);
        NOW.set = NOW.set | BIT(subject);
        chosen = chosen | BIT(subject)
    :: kind == REMOVE ->
        NOW.set = NOW.set & ~BIT(subject);
        chosen = chosen & ~BIT(subject);
        clear_restarted()
    :: kind == MARK -> NOW.confirming = NOW.confirming | BIT(ITS_SHARD)
    :: kind == RESTART ->
        k = complete_for[subject] == NOW.incarnation[subject] || fault == RESTART_STAYS_IN_SYNC ||
            fault == COMPLETE_FOR_ANYONE && complete_for[subject] != NONE;
        if
        :: HAS(NOW.set, subject) && (!k || HAS(NOW.restarted, subject)) ->
            NOW.restarted = NOW.restarted | BIT(subject);
            NOW.position[subject] = POSITION(subject)
        :: else -> note(RESTARTED_IN_SYNC, subject == 1 && HAS(NOW.set, 1) && NOW.primary[0] == 0 && confirmed != 0)
        fi;
        if :: fault == RESTART_LEAVES_SET -> NOW.set = NOW.set & ~NOW.restarted :: else fi;
        NOW.incarnation[subject] = incarnation[subject];
        if :: NOW.primary[ITS_SHARD] == subject -> set_primary(NONE) :: else fi
    :: kind == BEGIN_MOVE -> NOW.is_moving = true
    :: kind == ABORT_MOVE -> NOW.is_moving = false
    :: kind == COMMIT_MOVE ->
        NOW.is_moving = false;
        NOW.owner = 1;
        if :: HAS(NOW.confirming, 0) && fault != MOVE_DROPS_MARK -> NOW.confirming = 3 :: else fi
    fi
}

inline propose(what, whom) {
    kind = what; subject = whom
}

/* ---- The steps of a node ---- */

inline stop_serving(p) {
    serving = serving & ~BIT(p); frozen = frozen & ~BIT(p); imported = imported & ~BIT(p);
    view[p] = 0; joining[p] = 0; leaving[p] = 0; grants[p] = 0;
    for (i : 0 .. SIZE - 1) { acked[p * SIZE + i] = 0 }
}

/* Erases the states that every node has passed, so that equal situations are equal states. */
inline forget_history() {
    k = last;
    for (i : 0 .. N - 1) {
        if :: HAS(serving, i) && view[i] < k -> k = view[i] :: else fi;
        if :: elected_at[i] != 0 && elected_at[i] < k -> k = elected_at[i] :: else fi
    }
    for (j : 1 .. k) { copy_topology(history[j - 1], no_topology) }
    skip /* A d_step must not end with a loop. */
}

inline set_data(n, to, to_term) {
    if
    :: has_old_files && crashes < max_crashes && data_term[n] != 0 && (data[n] != to || data_term[n] != to_term) ->
        old_data[n] = data[n]; old_term[n] = data_term[n]
    :: else
    fi;
    data[n] = to; data_term[n] = to_term
}

inline learn(n) {
    view[n]++;
    /* No earlier proposal of this node can be valid now. */
    if :: VIEW(n).version[SHARD(n)] == view[n] -> joining[n] = 0; leaving[n] = 0 :: else fi;
    for (i : SHARD(n) * SIZE .. SHARD(n) * SIZE + SIZE - 1) {
        if :: VIEW(n).incarnation[i] != history[view[n] - 1].incarnation[i] -> ACKED(n, i) = 0 :: else fi
    }
    if
    :: !VIEW(n).is_moving ->
        note(SOURCE_RESUMES, HAS(frozen, n) && VIEW(n).owner == 0);
        frozen = frozen & ~BIT(n); imported = imported & ~BIT(n)
    :: else
    fi;
    forget_history()
}

/* The clock assumption: when the node has waited out its grants, no primary still counts on one. */
inline start_serving(n) {
    stop_serving(n);
    view[n] = elected_at[n]; elected_at[n] = 0; term[n] = VIEW(n).term[SHARD(n)];
    if
    :: fault == GRANT_ENDS_EARLY || fault == RESTART_FORGETS_GRANT && incarnation[n] > 0
    :: else -> for (i : 0 .. N - 1) { grants[i] = grants[i] & ~BIT(n) }
    fi;
    serving = serving | BIT(n);
    lost = lost & ~BIT(n);
    set_data(n, data[n], term[n]);
    forget_history()
}

/* A primary confirms as early as it may. A later reply could only demand less of the invariants. */
inline confirm(p) {
    if
    :: CONFIRMS(p) ->
        collect_acks(p);
        if
        :: fault == CONFIRM_ON_ONE_ACK -> for (i : 0 .. SIZE - 1) { acks = acks | acked[p * SIZE + i] }
        :: fault == READ_UNACKNOWLEDGED && WITHIN(AWAITED(p), grants[p]) -> acks = data[p]
        :: else
        fi;
        acks = acks & ~LINKED;
        k = !WITHIN(acks, confirmed);
        reach(CONFIRMED_IN_TWO_TERMS, is_halfway && k && p != 0);
        reach(SOURCE_RESUMES, is_halfway && k);
        reach(RECOVERED_BY_POSITION, is_halfway && term[p] == NOW.term[0]);
        reach(JOINER_SERVES, is_halfway && p == 1);
        reach(RESTARTED_IN_SYNC, is_halfway && p == 1);
        reach(MOVED_AND_FAILED_OVER, is_halfway && p == N - 1);
        note(CONFIRMED_IN_TWO_TERMS, k && p == 0);
        note(MOVED_AND_FAILED_OVER, k && p == 0);
        confirmed = confirmed | acks
    :: else
    fi
}

inline crash(n, to, to_term, is_complete) {
    if :: data[n] != to || data_term[n] != to_term -> lost = lost | BIT(n) :: else fi;
    if
    :: !is_complete -> complete_for[n] = NONE
    :: is_complete && (IS_CURRENT(n) || fault == COMPLETE_FOR_ANYONE) -> complete_for[n] = incarnation[n]
    :: else /* The process never took part, so the files still say what they said. */
    fi;
    data[n] = to; data_term[n] = to_term;
    stop_serving(n);
    incarnation[n]++;
    crashes++;
    for (i : 0 .. N - 1) {
        if :: i == n || crashes == max_crashes -> old_data[i] = 0; old_term[i] = 0 :: else fi
    }
    term[n] = NOW.term[SHARD(n)]; /* It does nothing until it has applied its own RESTART, which is later. */
    elected_at[n] = 0;
    forget_history()
}

inline follow(p, r) {
    if
    :: term[r] < term[p] ->
        stop_serving(r);
        term[r] = term[p];
        if :: elected_at[r] < view[p] -> elected_at[r] = 0 :: else fi;
        forget_history()
    :: else
    fi
}

/* The replica takes all that the primary has, acknowledges it and grants a lease. */
inline replicate(p, r) {
    follow(p, r);
    if
    :: !HAS(serving, r) -> set_data(r, data[p], data_term[p]); lost = lost & ~BIT(r)
    :: else /* Only with ACK_OLD_TERM. */
    fi;
    ACKED(p, r) = data[p] | LINKED;
    grants[p] = grants[p] | BIT(r)
}

#define IS_FRESH(n, s) (NOW.version[s] <= view[n])
#define MAY_PROPOSE (RUNS && last < max_entries)
#define LEADS(p) (MAY_PROPOSE && HAS(serving, p) && IS_FRESH(p, SHARD(p)))
#define MAY_MOVE(p) (LEADS(p) && IS_FRESH(p, SHARDS - 1 - SHARD(p)) && NOW.slots_version <= view[p])
#define IS_CAUGHT_UP(p, r) (p != r && HAS(serving, p) && !HAS(VIEW(p).set, r) && ACKED(p, r) == (data[p] | LINKED))

/* One process for each pair of nodes of a shard. The pair (n, n) takes the steps that node n takes alone. */
proctype pair(byte n, m) {
    do
    :: d_step {
        RUNS && n == m && HAS(serving, n) && view[n] < last && history[view[n] + 1].term[SHARD(n)] == term[n];
        learn(n); confirm(n)
    }
    :: d_step { RUNS && n == m && elected_at[n] != 0; start_serving(n); confirm(n) }
    :: d_step {
        RUNS && n == m && OWNS(n) && !HAS(frozen, n) && writes < max_writes;
        set_data(n, data[n] | BIT(writes), data_term[n]); writes++; confirm(n)
    }
    :: atomic {
        RUNS && n == m && crashes < max_crashes;
        if
        :: d_step { crash(n, data[n], data_term[n], true) }
        :: d_step { crash(n, data[n], data_term[n], false) }
        :: d_step { has_old_files; crash(n, old_data[n], old_term[n], false) }
        :: d_step { crash(n, 0, 0, false) }
        fi
    }
    :: d_step {
        RUNS && n != m && FOLLOWS(m, n) && IS_PREFIX(data[m], data[n]) && ACKED(n, m) != (data[n] | LINKED);
        replicate(n, m); confirm(n)
    }
    :: d_step { /* A full synchronisation begins. */
        RUNS && n != m && FOLLOWS(m, n) && !IS_PREFIX(data[m], data[n]) && (!HAS(AWAITED(n), m) || fault == MEMBER_DISCARDS_DATA);
        follow(n, m); set_data(m, 0, 0); ACKED(n, m) = 0
    }
    :: d_step { /* The source stops serving the slot, and the target's primary has all of it. */
        RUNS && SHARD(n) == 1 && HAS(serving, n) && VIEW(n).is_moving && !HAS(imported, n) &&
            OWNS(m % SIZE) && VIEW(m % SIZE).is_moving &&
            (VIEW(m % SIZE).slots_version == VIEW(n).slots_version || fault == DATA_OF_ANOTHER_MOVE);
        frozen = frozen | BIT(m % SIZE); imported = imported | BIT(n); set_data(n, data[m % SIZE], data_term[n])
    }
    :: d_step { /* The primary begins to wait for a replica. Its proposal may never commit. */
        MAY_PROPOSE && IS_CAUGHT_UP(n, m) && !HAS(joining[n], m) && fault != JOINER_NOT_AWAITED;
        joining[n] = joining[n] | BIT(m);
        if :: fault == VALID_FOR_WHOLE_TERM -> repeated_node = m; repeated_term = term[n] :: else fi
    }
    :: d_step {
        fault == LEAVER_NOT_AWAITED && RUNS && HAS(serving, n) && HAS(AWAITED(n), m);
        leaving[n] = leaving[n] | BIT(m); confirm(n)
    }
    :: atomic {
        if
        :: d_step {
            MAY_PROPOSE && n == m && NOW.primary[SHARD(n)] != n;
            judge_candidate(n);
            if :: k -> propose(ELECT, n) :: else fi
        }
        :: d_step { /* FORGET or REPLICATE */
            MAY_PROPOSE && n == m && HAS(NOW.set, n) && NOW.primary[SHARD(n)] != n &&
                (NOW.set & NODES_OF(SHARD(n)) & ~NOW.restarted & ~BIT(n)) != 0;
            propose(REMOVE, n)
        }
        :: d_step { MAY_PROPOSE && n == m && !IS_CURRENT(n); propose(RESTART, n) }
        :: d_step { LEADS(n) && n == m && !HAS(NOW.confirming, SHARD(n)); propose(MARK, n) }
        :: d_step { LEADS(n) && IS_CAUGHT_UP(n, m) && (HAS(joining[n], m) || fault == JOINER_NOT_AWAITED); propose(ADD, m) }
        :: d_step { LEADS(n) && HAS(AWAITED(n), m); propose(REMOVE, m) }
        :: d_step { MAY_PROPOSE && n == m && n == repeated_node && NOW.term[SHARD(n)] == repeated_term; propose(ADD, n) }
        :: d_step { /* Only to an empty target, so that its data masks stay prefixes of each other. */
            SHARDS == 2 && MAY_MOVE(n) && n == m && SHARD(n) == 0 && OWNS(n) && !NOW.is_moving &&
                data[SIZE % N] + data[N - 1] == 0 && frozen + imported == 0 && NOW.primary[SHARDS - 1] != NONE;
            propose(BEGIN_MOVE, n)
        }
        :: d_step { MAY_MOVE(n) && n == m && NOW.is_moving; propose(ABORT_MOVE, n) }
        :: d_step {
            MAY_MOVE(n) && n == m && HAS(imported, n);
            collect_acks(n);
            if :: acks == (data[n] | LINKED) || fault == MOVE_BEFORE_SET_HAS_DATA -> propose(COMMIT_MOVE, n) :: else fi
        }
        fi;
        d_step { if :: kind != 0 -> commit_proposal(); forget_history() :: else fi; kind = 0; subject = 0 }
    }
    :: d_step { RUNS && _pid == 1; check_invariants() }
    od
}

/* The first node of each shard is its primary. With SETTLED all others are in sync and the first shard confirms. Without it
 * the search also starts with node 1 outside the set, and without the mark. */
init {
    atomic {
        read_arguments();
        c_code {
            max_entries = ARGUMENT("ENTRIES"); max_writes = ARGUMENT("WRITES"); max_crashes = ARGUMENT("CRASHES");
            has_old_files = ARGUMENT("OLD_FILES"); is_settled = ARGUMENT("SETTLED");
        };
        if :: NOW.set = BIT(N) - 1 :: !is_settled -> NOW.set = BIT(N) - 1 - BIT(1) fi;
        if :: NOW.confirming = 1 :: !is_settled fi;
        d_step {
            chosen = NOW.set;
            for (i : 0 .. SHARDS - 1) { NOW.term[i] = 1; NOW.primary[i] = i * SIZE; serving = serving | BIT(i * SIZE) }
            for (i : 0 .. N - 1) { term[i] = 1; data_term[i] = 1; complete_for[i] = NONE }
            is_ready = true
        }
        do
        :: _nr_pr <= N * SIZE -> run pair((_nr_pr - 1) / SIZE, SHARD((_nr_pr - 1) / SIZE) * SIZE + (_nr_pr - 1) % SIZE)
        :: else -> break
        od
    }
}

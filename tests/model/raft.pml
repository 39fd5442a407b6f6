/* Raft with one change of voters at a time and with lost files, as in docs/internals/spec/cluster-bus.md, section 9.
 *
 * A server is a log file with its id. A server that loses its file never acts again; its node comes back as one of the servers
 * that are not voters. An election is one step, and so is the delivery of entries. Acknowledgements are counted in a later step,
 * so they may be outdated. A crash keeps the file, so it only ends a leadership. Pre-vote and the step-down without a quorum
 * only take behaviours away, and are left out. An entry is its term and the voters from there on.
 *
 * The arguments are SERVERS, VOTERS (at first), TERMS, ENTRIES and LOSSES.
 */
#include "arguments.pml"

/* Faults */
#define LOST_FILE_KEEPS_ID 1
#define CHANGE_BEFORE_OWN_COMMIT 2
#define CHANGES_OVERLAP 3
#define COMMIT_OLD_TERM 4
#define LEARNERS_COUNT 5

/* Goals */
#define LOST_VOTER_REPLACED 1
#define ADDED_VOTER_LEADS 2
#define ENTRY_OVERWRITTEN 3
#define LEADER_REMOVES_ITSELF 4

/* Invariants */
hidden byte ONE_LEADER_A_TERM, LEADER_COMPLETE, COMMITS_AGREE;

#define N 4
#define LENGTH_MAX 4
hidden byte servers, first_voters, max_term, max_entries, max_losses, i, j, k;

byte term[N], length[N];
byte entries[N * LENGTH_MAX];
byte leaders, retired;         /* Masks of servers. */
byte commit[N], match[N * N];  /* Of leaders. */
byte quorum;                   /* Empty between steps. */

/* What only the observer knows. */
byte led_terms, losses;
byte committed[LENGTH_MAX], committed_in[LENGTH_MAX];

#define ENTRY(s, index) entries[(s) * LENGTH_MAX + (index) - 1]
#define TERM_AT(s, index) ((index) == 0 -> 0 : (ENTRY(s, index) >> 4))
#define VOTERS_AT(s, index) ((index) == 0 -> BIT(first_voters) - 1 : (ENTRY(s, index) & 15))
#define VOTERS(s) VOTERS_AT(s, length[s])
#define RECENCY(s) (TERM_AT(s, length[s]) * 8 + length[s])
#define IS_MAJORITY(mask, s) (2 * COUNT((mask) & (fault == LEARNERS_COUNT -> 15 : VOTERS(s))) > COUNT(VOTERS(s)))
#define EXISTS(s) ((s) < servers && !HAS(retired, s))
#define WOULD_VOTE(v, s) (EXISTS(v) && term[v] <= term[s] && RECENCY(v) <= RECENCY(s))

inline step_down(s) {
    leaders = leaders & ~BIT(s);
    commit[s] = 0;
    for (j : 0 .. N - 1) { match[s * N + j] = 0 }
}

/* `changed` is the mask of the server that joins or leaves the voters, or 0. */
inline append(s, changed) {
    k = term[s] << 4 | VOTERS(s) ^ changed;
    length[s]++;
    ENTRY(s, length[s]) = k
}

inline win(s) {
    k = term[s] + 1;
    for (i : 0 .. N - 1) { if :: HAS(quorum, i) -> step_down(i); term[i] = k :: else fi }
    require(ONE_LEADER_A_TERM, !HAS(led_terms, k));
    led_terms = led_terms | BIT(k);
    leaders = leaders | BIT(s);
    reach(ADDED_VOTER_LEADS, s >= first_voters)
}

/* The follower takes the first entry that it lacks. */
inline deliver(s, f) {
    step_down(f);
    term[f] = term[s];
    k = 0;
    do :: k < length[s] && k < length[f] && ENTRY(s, k + 1) == ENTRY(f, k + 1) -> k++ :: else -> break od;
    if
    :: k < length[s] ->
        reach(ENTRY_OVERWRITTEN, k < length[f]);
        k++;
        for (i : k .. LENGTH_MAX) { ENTRY(f, i) = 0 }
        ENTRY(f, k) = ENTRY(s, k);
        length[f] = k
    :: else
    fi;
    match[s * N + f] = k
}

inline advance_commit(s) {
    for (i : commit[s] + 1 .. length[s]) {
        k = 0;
        for (j : 0 .. N - 1) { k = k | (j == s || match[s * N + j] >= i) << j }
        if :: IS_MAJORITY(k, s) && (TERM_AT(s, i) == term[s] || fault == COMMIT_OLD_TERM) -> commit[s] = i :: else fi
    }
    for (i : 1 .. commit[s]) {
        require(COMMITS_AGREE, committed[i - 1] == 0 || committed[i - 1] == ENTRY(s, i));
        committed[i - 1] = ENTRY(s, i);
        if :: committed_in[i - 1] == 0 || committed_in[i - 1] > term[s] -> committed_in[i - 1] = term[s] :: else fi
    }
    k = VOTERS_AT(s, commit[s]);
    reach(LOST_VOTER_REPLACED, (retired & BIT(first_voters) - 1) != 0 && (k & retired) == 0 && COUNT(k) == first_voters);
    reach(LEADER_REMOVES_ITSELF, !HAS(k, s))
}

inline lose_file(s) {
    losses++;
    step_down(s);
    term[s] = 0; length[s] = 0;
    for (i : 1 .. LENGTH_MAX) { ENTRY(s, i) = 0 }
    if :: fault != LOST_FILE_KEEPS_ID -> retired = retired | BIT(s) :: else fi
}

inline check_leaders() {
    for (i : 0 .. N - 1) {
        for (j : 1 .. LENGTH_MAX) {
            require(LEADER_COMPLETE,
                    !HAS(leaders, i) || committed[j - 1] == 0 || term[i] < committed_in[j - 1] || ENTRY(i, j) == committed[j - 1])
        }
    }
}

#define HAS_COMMITTED (TERM_AT(s, commit[s]) == term[s] || fault == CHANGE_BEFORE_OWN_COMMIT)
#define MAY_CHANGE (HAS_COMMITTED && (VOTERS_AT(s, commit[s]) == VOTERS(s) || fault == CHANGES_OVERLAP))
#define DELIVER(f) d_step { HAS(leaders, s) && f != s && EXISTS(f) && term[f] <= term[s]; deliver(s, f) }
#define CHANGE(v) d_step { HAS(leaders, s) && length[s] < max_entries && v < servers && MAY_CHANGE && VOTERS(s) != BIT(v); \
                           append(s, BIT(v)) }
#define ASK(v) if :: v != s && WOULD_VOTE(v, s) && HAS(VOTERS(s), v) -> quorum = quorum | BIT(v) :: true fi

proctype server(byte s) {
    do
    :: atomic {
        if
        :: EXISTS(s) && term[s] < max_term && (HAS(VOTERS(s), s) || length[s] > 0) ->
            quorum = BIT(s); ASK(0); ASK(1); ASK(2); ASK(3);
            d_step {
                if
                :: IS_MAJORITY(quorum, s) -> win(s)
                :: else -> step_down(s); term[s]++
                fi;
                quorum = 0
            }
        :: d_step { HAS(leaders, s) && length[s] < max_entries && TERM_AT(s, length[s]) != term[s]; append(s, 0) }
        :: DELIVER(0) :: DELIVER(1) :: DELIVER(2) :: DELIVER(3)
        :: CHANGE(0) :: CHANGE(1) :: CHANGE(2) :: CHANGE(3)
        :: d_step { HAS(leaders, s); advance_commit(s) }
        :: d_step { EXISTS(s) && losses < max_losses; lose_file(s) }
        fi
    }
    :: d_step { s == 0; check_leaders(); skip }
    od
}

init {
    atomic {
        read_arguments();
        c_code {
            servers = ARGUMENT("SERVERS"); first_voters = ARGUMENT("VOTERS"); max_term = ARGUMENT("TERMS");
            max_entries = ARGUMENT("ENTRIES"); max_losses = ARGUMENT("LOSSES");
        };
        /* The first voters are alike, so server 0 may as well win the first election. */
        d_step { quorum = BIT(first_voters) - 1; win(0); quorum = 0 }
        do :: _nr_pr <= servers -> run server(_nr_pr - 1) :: else -> break od
    }
}

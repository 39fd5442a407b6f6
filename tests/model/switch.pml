/* Both switches between gossip and the log, as in docs/internals/spec/cluster-bus.md, section 9: the two never decide at once.
 *
 * Nodes 0 and 1 are one shard. Node 2 stands for the majority of the primaries in Redis's elections. A claim is a config epoch
 * under which a node says that it is the primary. The log is abstract, and founding.pml justifies that there is one at a time.
 * Votes, proposals and news arrive at any later time. A restart loses the votes that the node has collected.
 *
 * The arguments are EPOCHS, GENERATIONS, DOWNGRADES and TAKEOVERS.
 */
#include "arguments.pml"

/* Faults */
#define READY_WITHOUT_COMPARING 1
#define ON_BEFORE_ALL_ARE_READY 2
#define BOUND_NODE_WINS 3
#define BOUND_NODE_VOTES 4
#define OFF_BEFORE_COMMIT 5
#define ADMIT_BEFORE_OFF 6
#define END_WITHOUT_EPOCH 7
#define READY_WITH_LATER_EPOCH 8
#define BOUND_WITHOUT_EPOCH 9

/* Goals */
#define ON_OFF_ON 1
#define GOSSIP_ELECTS_AFTER_LOG 2
#define FOREIGN_NODE_ADMITTED 3
#define ON_AGAIN_AFTER_TAKEOVER 4

/* Invariants */
hidden byte LOG_KNOWS_PRIMARY, EPOCHS_RISE, NO_FOREIGN_MEMBER;

#define N 3
#define VOTER 2
hidden byte max_epoch, max_generation, max_downgrades, max_takeovers, i;

mtype = { PREPARING, ON, OFF }
mtype phase = OFF;
byte generation, ready, log_primary, log_claim, log_epoch;

byte claim[N];   /* 0: none. */
byte epoch[N];   /* The current epoch. */
byte vote[N];    /* The epoch of a vote for this node that is on its way. */
byte known[N];   /* The last generation that the node has held. */
byte bound;      /* The nodes that hold a log which, as far as they know, has not ended. */
byte proposed;   /* The nodes whose READY is on its way. */
byte old;        /* The nodes that run a version without the log. */
bool has_foreign_member;

/* What only the observer knows. */
byte downgrades, takeovers, times_on;
bool is_forced; /* An operator has ended this generation. */
byte decided = 1; /* The highest epoch that the log has given out. */

#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define HOLDS_LOG(a) (HAS(bound, a) && !HAS(old, a))
#define IS_FREE(a) (!HAS(bound, a) || HAS(old, a))
#define IN_FORCE (phase == ON && !is_forced)

inline check_invariants() {
    require(LOG_KNOWS_PRIMARY, !IN_FORCE || claim[1 - log_primary] < log_claim && claim[log_primary] <= log_claim);
    require(NO_FOREIGN_MEMBER, !IN_FORCE || !has_foreign_member);
    reach(ON_OFF_ON, times_on == 2 && takeovers == 0);
    reach(ON_AGAIN_AFTER_TAKEOVER, times_on == 2 && takeovers > 0);
    reach(FOREIGN_NODE_ADMITTED, times_on > 0 && has_foreign_member)
}

inline apply_log(a) {
    epoch[a] = MAX(epoch[a], log_epoch);
    if :: a != VOTER && times_on > 0 && ready == 7 -> claim[a] = (a == log_primary -> log_claim : 0) :: else fi
}

proctype pair(byte n, m) {
    do
    /* Gossip */
    :: d_step {
        n != m && IS_FREE(n);
        epoch[n] = MAX(epoch[n], epoch[m]);
        if :: claim[m] > claim[n] -> claim[n] = 0 :: else fi
    }
    :: d_step {
        n != VOTER && m == VOTER && claim[n] == 0 && epoch[n] < max_epoch && epoch[n] >= epoch[m] && IS_FREE(n) &&
            (IS_FREE(m) || fault == BOUND_NODE_VOTES);
        epoch[n]++; epoch[m] = epoch[n]; vote[n] = epoch[n]
    }
    :: d_step {
        n == m && vote[n] != 0 && (IS_FREE(n) || fault == BOUND_NODE_WINS);
        require(EPOCHS_RISE, vote[n] > decided || takeovers > 0 || downgrades > 0);
        reach(GOSSIP_ELECTS_AFTER_LOG, decided > 1 && takeovers == 0);
        claim[n] = vote[n]; vote[n] = 0
    }
    :: d_step { n == m && !has_foreign_member && (!HAS(bound, n) || fault == ADMIT_BEFORE_OFF); has_foreign_member = true }
    :: d_step { _pid == 1 && has_foreign_member; has_foreign_member = false }

    /* Switching on. The founder's picture of the shard is any that it may have heard. */
    :: d_step {
        n != VOTER && claim[n] != 0 && generation < max_generation && bound == 0 && old == 0;
        generation++; phase = PREPARING; ready = 0; proposed = 0; is_forced = false;
        log_primary = n; log_claim = claim[n]; log_epoch = MAX(claim[n], epoch[m]);
        bound = BIT(m); known[m] = generation; epoch[m] = log_epoch;
        if :: fault != BOUND_NODE_WINS -> vote[m] = 0 :: else fi
    }
    :: d_step {
        known[n] < generation && !HAS(old, n) && HOLDS_LOG(m);
        bound = bound | BIT(n); known[n] = generation;
        if :: fault != BOUND_WITHOUT_EPOCH -> epoch[n] = MAX(epoch[n], log_epoch) :: else fi;
        if :: fault != BOUND_NODE_WINS -> vote[n] = 0 :: else fi
    }
    :: d_step {
        n == m && HOLDS_LOG(n) && phase == PREPARING && !has_foreign_member &&
            (epoch[n] <= log_epoch || fault == READY_WITH_LATER_EPOCH) &&
            (claim[n] == (n == log_primary -> log_claim : 0) || fault == READY_WITHOUT_COMPARING);
        proposed = proposed | BIT(n)
    }
    :: d_step {
        n == m && phase == PREPARING && HAS(proposed, n);
        ready = ready | BIT(n);
        if :: ready == 7 || fault == ON_BEFORE_ALL_ARE_READY && COUNT(ready) == 2 -> phase = ON; times_on++ :: else fi
    }

    /* The log decides. */
    :: d_step { n == m && n != VOTER && n != log_primary && phase == ON && bound != 0 && log_epoch < max_epoch;
                log_primary = n; log_epoch++; log_claim = log_epoch; decided = log_epoch }
    :: d_step { n == m && HOLDS_LOG(n); apply_log(n) }

    /* Switching off */
    :: d_step { _pid == 1 && phase != OFF && bound != 0; phase = OFF }
    :: d_step { n == m && HOLDS_LOG(n) && (phase == OFF || fault == OFF_BEFORE_COMMIT); apply_log(n); bound = bound & ~BIT(n) }
    :: d_step { /* Gossip says that the generation has ended. */
        HOLDS_LOG(n) && known[m] == generation && !HAS(bound, m);
        bound = bound & ~BIT(n);
        if :: fault != END_WITHOUT_EPOCH -> epoch[n] = MAX(epoch[n], epoch[m]) :: else fi
    }
    :: d_step { /* FAILOVER TAKEOVER without a leader */
        n == m && n != VOTER && HOLDS_LOG(n) && takeovers < max_takeovers && epoch[n] < max_epoch;
        takeovers++; is_forced = true; bound = bound & ~BIT(n); epoch[n]++; claim[n] = epoch[n]
    }

    /* A node of the shard restarts with another version. */
    :: d_step { n == m && n != VOTER && downgrades < max_downgrades; downgrades++; old = old | BIT(n); vote[n] = 0 }
    :: d_step { n == m && HAS(old, n); old = old & ~BIT(n); vote[n] = 0 }

    :: d_step { _pid == 1; check_invariants() }
    od
}

init {
    atomic {
        read_arguments();
        c_code {
            max_epoch = ARGUMENT("EPOCHS"); max_generation = ARGUMENT("GENERATIONS");
            max_downgrades = ARGUMENT("DOWNGRADES"); max_takeovers = ARGUMENT("TAKEOVERS");
        };
        claim[0] = 1; epoch[0] = 1; epoch[1] = 1; epoch[2] = 1;
        do :: _nr_pr <= N * N -> run pair((_nr_pr - 1) / N, (_nr_pr - 1) % N) :: else -> break od
    }
}

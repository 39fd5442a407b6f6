#include "clusterbus/raft/voter_choice.h"

#include "server/base/mem.h"

#define FEW_VOTERS 3u

/* How many domains and shards a member shares with those that are ranked so far. */
struct overlap {
    uint8_t domains, shards;
    bool is_ranked;
};

/* The best members, best first. The voters are the first few of them. */
struct ranking {
    bool keeps_resigned;
    uint32_t size;
    uint32_t loss_count;      /* The largest minority of the primaries that are fit. */
    struct overlap *overlaps; /* For each candidate. */
    uint32_t count, primary_count;
    const struct raft_candidate *members[RAFT_VOTERS_WANTED];
    /* Their domains, except one that all of them share, since no choice would help there. */
    uint32_t domain_count;
    struct domain {
        uint32_t subset;
        uint32_t primaries_outside;
    } domains[RAFT_VOTERS_WANTED * RAFT_DOMAIN_COUNT];
};

static bool share(const struct raft_candidate *a, const struct raft_candidate *b, int kind) {
    return a == b || (a->domains[kind] != 0 && a->domains[kind] == b->domains[kind]);
}

static bool is_resigned_primary(const struct raft_candidate *member) {
    return member->has_resigned && member->fitness == RAFT_MISSED;
}

/* Lower is better. UINT32_MAX: the member can't come next. */
static uint32_t cost_of_member(const struct ranking *ranking, const struct raft_candidate *member,
                               struct overlap overlap) {
    bool is_kept = ranking->keeps_resigned && is_resigned_primary(member);
    enum raft_fitness fitness = is_kept ? RAFT_FIT : member->fitness;
    if (fitness > (ranking->count < FEW_VOTERS ? RAFT_MISSED : RAFT_FIT)) return UINT32_MAX;
    if (overlap.is_ranked) return UINT32_MAX;
    bool is_large = ranking->size > RAFT_VOTERS_SMALL;
    bool is_extra_primary =
        is_large && member->is_primary && ranking->primary_count * 2 > ranking->count;
    uint32_t change = is_large ? (uint32_t)(!member->is_voter + !member->is_leader) : 0;
    return (uint32_t)fitness << 25 | (uint32_t)is_extra_primary << 24 |
           (uint32_t)overlap.domains << 16 | (uint32_t)!member->is_primary << 8 | change << 6 |
           overlap.shards;
}

static bool rank_next(struct ranking *ranking, const struct raft_candidates *candidates) {
    const struct raft_candidate *best = NULL;
    uint32_t best_cost = UINT32_MAX;
    for (uint32_t i = 0; i < candidates->count; i++) {
        const struct raft_candidate *member = &candidates->members[i];
        uint32_t cost = cost_of_member(ranking, member, ranking->overlaps[i]);
        if (cost < best_cost || (cost == best_cost && best != NULL &&
                                 node_id_compare(&member->id.node, &best->id.node) < 0)) {
            best = member;
            best_cost = cost;
        }
    }
    if (best == NULL) return false;
    ranking->members[ranking->count++] = best;
    ranking->primary_count += best->is_primary;
    ranking->overlaps[best - candidates->members].is_ranked = true;
    for (uint32_t i = 0; i < candidates->count; i++) {
        for (int kind = 0; kind < RAFT_DOMAIN_COUNT; kind++)
            if (share(best, &candidates->members[i], kind)) ranking->overlaps[i].domains++;
        if (best->shard == candidates->members[i].shard) ranking->overlaps[i].shards++;
    }
    return true;
}

static void list_domains(struct ranking *ranking, const struct raft_candidates *candidates,
                         int kind) {
    uint32_t listed = 0;
    for (uint32_t first = 0; first < ranking->count; first++) {
        const struct raft_candidate *member = ranking->members[first];
        if (listed >> first & 1 || member->domains[kind] == 0) continue;
        struct domain domain = {0};
        for (uint32_t i = first; i < ranking->count; i++)
            domain.subset |= (uint32_t)share(member, ranking->members[i], kind) << i;
        if (domain.subset == (1u << ranking->count) - 1) return;
        for (uint32_t i = 0; i < candidates->count; i++)
            domain.primaries_outside +=
                candidates->members[i].is_primary && !share(member, &candidates->members[i], kind);
        listed |= domain.subset;
        ranking->domains[ranking->domain_count++] = domain;
    }
}

static void set_weights(struct raft_voters *voters, uint32_t count, uint32_t heavy_subset) {
    voters->count = count;
    for (uint32_t i = 0; i < count; i++)
        voters->weights[i] = heavy_subset >> i & 1 ? RAFT_WEIGHT_MAX : RAFT_WEIGHT_PLAIN;
}

/* Counts the domains that hold a majority, and below that the primaries outside them. */
static uint64_t cost_of_domains(const struct ranking *ranking, const struct raft_voters *voters) {
    uint64_t cost = 0;
    for (uint32_t i = 0; i < ranking->domain_count; i++)
        if (raft_voters_is_majority(voters, ranking->domains[i].subset))
            cost += UINT64_C(1) << 32 | ranking->domains[i].primaries_outside;
    return cost;
}

/* Whether a minority of the cluster's primaries can hold a majority of the votes. */
static bool is_fragile(const struct ranking *ranking, const struct raft_voters *voters) {
    uint32_t lost = 0;
    uint32_t left = ranking->loss_count;
    for (uint8_t weight = RAFT_WEIGHT_MAX; weight >= RAFT_WEIGHT_PLAIN; weight--)
        for (uint32_t i = 0; i < voters->count && left > 0; i++) {
            if (!ranking->members[i]->is_primary || voters->weights[i] != weight) continue;
            lost |= 1u << i;
            left--;
        }
    return raft_voters_is_majority(voters, lost);
}

/* A small set tries every subset of heavy voters. A large one has one at most, to break a tie. */
static uint32_t next_heavy(const struct ranking *ranking, uint32_t count, uint32_t heavy) {
    if (ranking->count <= RAFT_VOTERS_SMALL) return heavy + 1;
    if (count % 2 == 1) return UINT32_MAX;
    return heavy == 0 ? 1 : heavy * 2;
}

/* Tries each number of voters with those subsets: fewer than 256 sets. */
static struct raft_voters weigh(const struct ranking *ranking) {
    struct raft_voters voters = {0};
    struct raft_voters best = {0};
    uint64_t best_cost = UINT64_MAX;
    uint32_t primaries = 0;
    for (uint32_t i = 0; i < ranking->count; i++) {
        voters.ids[i] = ranking->members[i]->id;
        primaries |= (uint32_t)ranking->members[i]->is_primary << i;
    }
    for (uint32_t count = ranking->count; count > 0; count--) {
        uint64_t cost_of_count = (uint64_t)(ranking->count - count) << 8;
        for (uint32_t heavy = 0; heavy < 1u << count && cost_of_count < best_cost;
             heavy = next_heavy(ranking, count, heavy)) {
            bool can_tie = heavy == 0 ? count % 2 == 0 : !__builtin_parity(heavy);
            if (can_tie) continue;
            uint64_t cost = cost_of_count + (uint64_t)__builtin_popcount(primaries & ~heavy) +
                            2 * (uint64_t)__builtin_popcount(heavy & ~primaries);
            if (cost >= best_cost) continue;
            set_weights(&voters, count, heavy);
            cost += cost_of_domains(ranking, &voters) << 16;
            cost += (uint64_t)is_fragile(ranking, &voters) << 7;
            if (cost >= best_cost) continue;
            best = voters;
            best_cost = cost;
        }
    }
    return best;
}

static struct raft_voters choose(const struct raft_candidates *candidates, bool keeps_resigned) {
    uint32_t primaries = 0;
    uint32_t fit = 0;
    for (uint32_t i = 0; i < candidates->count; i++) {
        primaries += candidates->members[i].is_primary;
        fit += candidates->members[i].is_primary && candidates->members[i].fitness == RAFT_FIT;
    }
    struct ranking ranking = {.keeps_resigned = keeps_resigned,
                              .size = RAFT_VOTERS_SMALL,
                              .loss_count = fit > 0 ? (fit - 1) / 2 : 0};
    // Enough to outvote any minority of the primaries, also if `weigh` drops a seat.
    if (primaries > RAFT_VOTERS_SMALL + 1) ranking.size = (primaries + 1) | 1;
    ranking.overlaps = mem_alloc_zero(candidates->count * sizeof(*ranking.overlaps));
    for (uint32_t i = 0; i < ranking.size && i < RAFT_VOTERS_WANTED; i++)
        if (!rank_next(&ranking, candidates)) break;
    mem_free(ranking.overlaps);
    for (int kind = 0; kind < RAFT_DOMAIN_COUNT; kind++)
        list_domains(&ranking, candidates, kind);
    return weigh(&ranking);
}

/* A server that is not a candidate counts as down. */
static struct raft_candidate find(const struct raft_candidates *candidates,
                                  const struct raft_id *id) {
    for (uint32_t i = 0; i < candidates->count; i++)
        if (raft_id_equal(&candidates->members[i].id, id)) return candidates->members[i];
    return (struct raft_candidate){.is_down = true, .fitness = RAFT_UNFIT};
}

struct raft_voters raft_voters_choose(const struct raft_candidates *candidates) {
    struct raft_voters voters = choose(candidates, false);
    bool may_keep = false;
    for (uint32_t i = 0; i < candidates->count; i++)
        may_keep |= is_resigned_primary(&candidates->members[i]);
    if (!may_keep) return voters;
    uint32_t primaries = 0;
    for (uint32_t i = 0; i < voters.count; i++)
        primaries |= (uint32_t)find(candidates, &voters.ids[i]).is_primary << i;
    return raft_voters_is_majority(&voters, primaries) ? voters : choose(candidates, true);
}

bool raft_voters_have_quorum(const struct raft_voters *voters,
                             const struct raft_candidates *candidates) {
    uint32_t running = 0;
    for (uint32_t i = 0; i < voters->count; i++)
        running |= (uint32_t)!find(candidates, &voters->ids[i]).is_down << i;
    return raft_voters_is_majority(voters, running);
}

/* The weight nearest to `wanted` that one change can give the server. */
static uint8_t next_weight(const struct raft_voters *voters,
                           const struct raft_candidates *candidates, const struct raft_id *id,
                           uint8_t wanted) {
    uint8_t present = raft_voters_weight_of(voters, id);
    for (uint8_t weight = wanted; weight != present;
         weight = (uint8_t)(weight < present ? weight + 1 : weight - 1)) {
        struct raft_voters next = *voters;
        if (raft_voters_change(&next, id, weight) && raft_voters_have_quorum(&next, candidates))
            return weight;
    }
    return present;
}

bool raft_voters_plan(const struct raft_voters *voters, const struct raft_candidates *candidates,
                      struct raft_id *out_id, uint8_t *out_weight) {
    struct raft_voters wanted = raft_voters_choose(candidates);
    if (wanted.count == 0) return false;
    // Failed voters are removed first, which never raises the quorum. Healthy ones are removed
    // after the new ones have been added. The leader is removed last, since that costs an election.
    const struct raft_id *order[RAFT_VOTERS_MAX * 3];
    uint32_t count = 0;
    uint32_t leader_index = RAFT_VOTERS_MAX;
    for (uint32_t i = 0; i < voters->count; i++) {
        struct raft_candidate voter = find(candidates, &voters->ids[i]);
        if (voter.is_leader) leader_index = i;
        if (voter.fitness >= RAFT_MISSED && (voter.is_down || !voter.has_resigned))
            order[count++] = &voters->ids[i];
    }
    for (uint32_t i = 0; i < wanted.count; i++)
        if (wanted.weights[i] > raft_voters_weight_of(voters, &wanted.ids[i]))
            order[count++] = &wanted.ids[i];
    for (uint32_t i = 0; i < voters->count; i++)
        if (i != leader_index) order[count++] = &voters->ids[i];
    if (leader_index < voters->count) order[count++] = &voters->ids[leader_index];

    for (uint32_t i = 0; i < count; i++) {
        uint8_t weight =
            next_weight(voters, candidates, order[i], raft_voters_weight_of(&wanted, order[i]));
        if (weight == raft_voters_weight_of(voters, order[i])) continue;
        *out_id = *order[i];
        *out_weight = weight;
        return true;
    }
    return false;
}

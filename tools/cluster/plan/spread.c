#include "tools/cluster/plan/spread.h"

#include <string.h>

#include "server/base/mem.h"
#include "server/base/rng.h"

#define EXACT_MAX 7u /* So many replicas are placed by trying all permutations. */
#define SEARCH_STEPS_PER_COPY 500u

static bool is_known(const char *name) {
    return name != NULL && name[0] != 0;
}

/* Different zones have different machines, even with the same address. */
static uint64_t score_sharing(const struct copy *a, const struct copy *b) {
    bool has_zones = is_known(a->zone) && is_known(b->zone);
    if (has_zones && strcmp(a->zone, b->zone) != 0) return 0;
    bool has_machines = is_known(a->machine) && is_known(b->machine);
    if (has_machines ? strcmp(a->machine, b->machine) == 0 : strcmp(a->host, b->host) == 0)
        return SPREAD_SAME_HOST;
    return has_zones ? SPREAD_SAME_ZONE : 0;
}

struct copy spread_copy_of(const struct cluster_node *node) {
    return (struct copy){.host = node->host, .zone = node->zone, .machine = node->machine};
}

uint64_t spread_pair_score(const struct copy *a, const struct copy *b) {
    uint64_t shared = score_sharing(a, b);
    return a->is_primary || b->is_primary ? shared * SPREAD_BESIDE_PRIMARY : shared;
}

/* The copies sorted by shard. A *seat* is a place in that order: seats belong to shards for good,
 * and replicas change seats. */
struct seating {
    const struct copy *copies;
    size_t count;
    size_t *copy_at; /* The replica on this seat. */
    size_t *shard;   /* The shard that the seat belongs to. */
    size_t *first;   /* The first seat of a seat's shard, and the one after its last. */
    size_t *end;
};

static struct seating seat_copies(const struct copy *copies, size_t count) {
    struct seating seating = {.copies = copies, .count = count};
    size_t *starts = mem_alloc_zero((count + 1) * sizeof(*starts));
    seating.copy_at = mem_alloc((count + 1) * sizeof(size_t));
    seating.shard = mem_alloc((count + 1) * sizeof(size_t));
    seating.first = mem_alloc((count + 1) * sizeof(size_t));
    seating.end = mem_alloc((count + 1) * sizeof(size_t));
    for (size_t i = 0; i < count; i++)
        starts[copies[i].shard + 1]++;
    for (size_t shard = 0; shard < count; shard++) {
        starts[shard + 1] += starts[shard];
        for (size_t seat = starts[shard]; seat < starts[shard + 1]; seat++) {
            seating.shard[seat] = shard;
            seating.first[seat] = starts[shard];
            seating.end[seat] = starts[shard + 1];
        }
    }
    for (size_t i = 0; i < count; i++)
        seating.copy_at[starts[copies[i].shard]++] = i;
    mem_free(starts);
    return seating;
}

static void seating_deinit(struct seating *seating) {
    mem_free(seating->copy_at);
    mem_free(seating->shard);
    mem_free(seating->first);
    mem_free(seating->end);
}

/* How much the copy on the seat shares with copies of its shard from seat `from` on. */
static uint64_t score_seat(const struct seating *seating, size_t seat, size_t from) {
    uint64_t score = 0;
    for (size_t other = from; other < seating->end[seat]; other++) {
        if (other == seat) continue;
        score += spread_pair_score(&seating->copies[seating->copy_at[seat]],
                                   &seating->copies[seating->copy_at[other]]);
    }
    return score;
}

static uint64_t score_all(const struct seating *seating) {
    uint64_t score = 0;
    for (size_t seat = 0; seat < seating->count; seat++)
        score += score_seat(seating, seat, seat + 1);
    return score;
}

uint64_t spread_score(const struct copy *copies, size_t count) {
    struct seating seating = seat_copies(copies, count);
    uint64_t score = score_all(&seating);
    seating_deinit(&seating);
    return score;
}

/* ---- the search ---- */

struct search {
    struct seating seating;
    uint64_t score;
    size_t *movable; /* Seats whose copies may move. */
    size_t movable_count;
    size_t *best; /* The copies on those seats when the score was lowest. */
    uint64_t best_score;
};

static uint64_t score_two(const struct search *search, size_t a, size_t b) {
    const struct seating *seating = &search->seating;
    return score_seat(seating, a, seating->first[a]) + score_seat(seating, b, seating->first[b]);
}

static void exchange(struct search *search, size_t a, size_t b) {
    struct seating *seating = &search->seating;
    if (seating->shard[a] == seating->shard[b]) return;
    uint64_t before = score_two(search, a, b);
    size_t copy = seating->copy_at[a];
    seating->copy_at[a] = seating->copy_at[b];
    seating->copy_at[b] = copy;
    search->score = search->score - before + score_two(search, a, b);
}

static void note_if_better(struct search *search) {
    if (search->score >= search->best_score) return;
    search->best_score = search->score;
    for (size_t i = 0; i < search->movable_count; i++)
        search->best[i] = search->seating.copy_at[search->movable[i]];
}

/* All permutations from position `at` on. */
static void try_permutations(struct search *search, size_t at) {
    note_if_better(search);
    for (size_t i = at; i < search->movable_count && search->best_score > 0; i++) {
        for (size_t k = i + 1; k < search->movable_count; k++) {
            exchange(search, search->movable[i], search->movable[k]);
            try_permutations(search, i + 1);
            exchange(search, search->movable[i], search->movable[k]);
        }
    }
}

/* Exchanges copies that share a host or zone with others, and keeps exchanges that make nothing
 * worse. */
static void try_exchanges(struct search *search, uint64_t seed) {
    struct rng rng;
    rng_seed(&rng, seed);
    size_t steps = SEARCH_STEPS_PER_COPY * search->seating.count;
    for (size_t i = 0; i < steps && search->best_score > 0; i++) {
        size_t a = search->movable[rng_below(&rng, search->movable_count)];
        size_t b = search->movable[rng_below(&rng, search->movable_count)];
        if (score_seat(&search->seating, a, search->seating.first[a]) == 0) continue;
        uint64_t before = search->score;
        exchange(search, a, b);
        if (search->score > before) exchange(search, a, b);
        note_if_better(search);
    }
}

static struct search begin_search(const struct copy *copies, size_t count) {
    struct search search = {.seating = seat_copies(copies, count)};
    search.movable = mem_alloc((count + 1) * sizeof(size_t));
    search.best = mem_alloc((count + 1) * sizeof(size_t));
    for (size_t seat = 0; seat < count; seat++) {
        const struct copy *copy = &copies[search.seating.copy_at[seat]];
        if (!copy->is_primary && !copy->is_fixed) search.movable[search.movable_count++] = seat;
    }
    search.score = score_all(&search.seating);
    search.best_score = search.score + 1;
    note_if_better(&search);
    return search;
}

/* Gives the copies the shards of the best state. Returns its score. */
static uint64_t end_search(struct search *search, struct copy *copies) {
    for (size_t i = 0; i < search->movable_count; i++) {
        copies[search->best[i]].shard = search->seating.shard[search->movable[i]];
    }
    seating_deinit(&search->seating);
    mem_free(search->movable);
    mem_free(search->best);
    return search->best_score;
}

uint64_t spread_improve(struct copy *copies, size_t count, uint64_t seed) {
    struct search search = begin_search(copies, count);
    if (search.movable_count <= EXACT_MAX) {
        try_permutations(&search, 0);
    } else {
        try_exchanges(&search, seed);
    }
    return end_search(&search, copies);
}

bool spread_exchange_two(struct copy *copies, size_t count) {
    struct search search = begin_search(copies, count);
    uint64_t before = search.best_score;
    for (size_t i = 0; i < search.movable_count && search.best_score == before; i++) {
        size_t seat = search.movable[i];
        if (score_seat(&search.seating, seat, search.seating.first[seat]) == 0) continue;
        for (size_t k = 0; k < search.movable_count; k++) {
            exchange(&search, seat, search.movable[k]);
            note_if_better(&search);
            exchange(&search, seat, search.movable[k]);
        }
    }
    return end_search(&search, copies) < before;
}

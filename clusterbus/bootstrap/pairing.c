/* Which primary a spare (bootstrap.c) replicates.
 *
 * Every spare computes the same assignment of all spares from the gossip, and follows its own part:
 *
 *   1. Primaries with slots get the replicas that they lack, the one with the fewest first.
 *   2. If none lacks any, the spares form shards without slots, so that a primary has its replicas
 *      before a rebalance gives it slots. The spares with the smallest ids lead these shards. A spare
 *      thus only ever follows a smaller id, and spares with different views can't form a cycle.
 *   3. Spares exchange their primaries as long as that puts copies further apart.
 *
 * A spare that already has replicas brings them along.
 */
#include <stdlib.h>
#include <string.h>

#include "clusterbus/bootstrap/bootstrap.h"
#include "server/base/mem.h"

#define SAME_ZONE 1u
#define SAME_MACHINE 2u
#define BESIDE_PRIMARY 5000u /* Weighs more than all pairs of replicas of a shard together. */

struct seat {
    struct node *spare;
    struct node *primary; /* NULL: the spare stays a primary. */
};

/* Seats of the same primary are adjacent. */
struct seating {
    struct seat *seats;
    uint32_t count;
};

static bool both_have(const struct node *a, const struct node *b, enum node_name name) {
    return a->names[name] != NULL && b->names[name] != NULL;
}

uint32_t pairing_closeness(const struct node *a, const struct node *b) {
    bool has_zones = both_have(a, b, NAME_ZONE);
    if (has_zones && strcmp(a->names[NAME_ZONE], b->names[NAME_ZONE]) != 0) return 0;
    bool is_same_machine = both_have(a, b, NAME_MACHINE)
                               ? strcmp(a->names[NAME_MACHINE], b->names[NAME_MACHINE]) == 0
                               : strcmp(a->ip, b->ip) == 0;
    return is_same_machine ? SAME_MACHINE : has_zones ? SAME_ZONE : 0;
}

static uint32_t shard_size(const struct node *primary) {
    return 1 + node_working_replicas(primary);
}

static int compare_ids(const void *a, const void *b) {
    return node_id_compare(&((const struct seat *)a)->spare->id,
                           &((const struct seat *)b)->spare->id);
}

static int compare_sizes_then_ids(const void *a, const void *b) {
    uint32_t left = shard_size(((const struct seat *)a)->spare);
    uint32_t right = shard_size(((const struct seat *)b)->spare);
    return left == right ? compare_ids(a, b) : left < right ? -1 : 1;
}

static struct seating list_spares(const struct bus *bus) {
    struct seating seating = {.seats = mem_alloc_zero(bus->table->count * sizeof(struct seat))};
    FOR_EACH_NODE (node, bus) {
        if (node == bus->myself || bootstrap_is_free(bus, node))
            seating.seats[seating.count++].spare = node;
    }
    return seating;
}

/* The primary with the fewest replicas, if that is too few; `extra` are on their way. */
static struct node *neediest(const struct bus *bus, const uint32_t *extra) {
    struct node *best = NULL;
    uint32_t fewest = bus->config.bootstrap_replicas;
    for (uint32_t i = 1; i < bus->table->count; i++) {
        struct node *node = bus->table->nodes[i];
        if (!node_is_voting(bus, node)) continue;
        uint32_t count = node_working_replicas(node) + extra[i];
        bool is_smaller =
            best != NULL && count == fewest && node_id_compare(&node->id, &best->id) < 0;
        if (count >= fewest && !is_smaller) continue;
        best = node;
        fewest = count;
    }
    return best;
}

/* Step 1. False when no primary lacks a replica. */
static bool fill_shards(const struct bus *bus, struct seating *seating) {
    uint32_t *extra = mem_alloc_zero(bus->table->count * sizeof(*extra));
    struct seat *order = mem_alloc(seating->count * sizeof(*order));
    uint32_t needy_count = 0;
    for (uint32_t i = 0; i < seating->count; i++) {
        struct node *primary = neediest(bus, extra);
        if (primary == NULL) break;
        if (extra[primary->index]++ == 0) order[needy_count++].primary = primary;
    }
    qsort(seating->seats, seating->count, sizeof(struct seat), compare_sizes_then_ids);
    struct seat *next = seating->seats;
    for (uint32_t i = 0; i < needy_count; i++) {
        for (uint32_t k = 0; k < extra[order[i].primary->index]; k++)
            (next++)->primary = order[i].primary;
    }
    mem_free(order);
    mem_free(extra);
    return needy_count > 0;
}

/* Step 2. Leaves only the spares that do not lead a shard in `seating`. */
static void form_shards(const struct bus *bus, struct seating *seating) {
    uint32_t full = bus->config.bootstrap_replicas + 1;
    struct seat *seats = seating->seats;
    uint32_t count = 0;
    uint32_t node_count = 0;
    for (uint32_t i = 0; i < seating->count; i++) {
        if (shard_size(seats[i].spare) >= full) continue;
        node_count += shard_size(seats[i].spare);
        seats[count++] = seats[i];
    }
    qsort(seats, count, sizeof(*seats), compare_ids);
    uint32_t leader_count = (node_count + full - 1) / full;
    uint32_t next = leader_count;
    for (uint32_t i = 0; i < leader_count; i++) {
        uint32_t size = shard_size(seats[i].spare);
        for (; next < count && size + shard_size(seats[next].spare) <= full; next++) {
            size += shard_size(seats[next].spare);
            seats[next].primary = seats[i].spare;
        }
    }
    seating->count = count - leader_count;
    memmove(seats, seats + leader_count, seating->count * sizeof(*seats));
}

/* How close the spare on this seat is to the other copies of its shard. */
static uint64_t score_seat(const struct seating *seating, uint32_t at) {
    const struct seat *seats = seating->seats;
    const struct node *spare = seats[at].spare;
    const struct node *primary = seats[at].primary;
    if (primary == NULL) return 0;
    uint64_t score = (uint64_t)pairing_closeness(spare, primary) * BESIDE_PRIMARY;
    for (uint32_t i = 0; i < primary->replica_count; i++) {
        if (node_state(primary->replicas[i]) != NODE_FAILED)
            score += pairing_closeness(spare, primary->replicas[i]);
    }
    for (uint32_t i = at; i > 0 && seats[i - 1].primary == primary; i--)
        score += pairing_closeness(spare, seats[i - 1].spare);
    for (uint32_t i = at + 1; i < seating->count && seats[i].primary == primary; i++)
        score += pairing_closeness(spare, seats[i].spare);
    return score;
}

static void exchange(struct seat *a, struct seat *b) {
    struct node *spare = a->spare;
    a->spare = b->spare;
    b->spare = spare;
}

static bool exchange_if_better(struct seating *seating, uint32_t a, uint32_t b) {
    struct seat *seats = seating->seats;
    if (seats[a].primary == seats[b].primary) return false;
    if (shard_size(seats[a].spare) != shard_size(seats[b].spare)) return false;
    uint64_t before = score_seat(seating, a) + score_seat(seating, b);
    exchange(&seats[a], &seats[b]);
    if (score_seat(seating, a) + score_seat(seating, b) < before) return true;
    exchange(&seats[a], &seats[b]);
    return false;
}

/* Step 3. It ends because every exchange lowers the sum of the scores of all pairs. */
static void separate(struct seating *seating) {
    for (bool is_better = true; is_better;) {
        is_better = false;
        for (uint32_t a = 0; a < seating->count; a++) {
            for (uint32_t b = 0; b < seating->count && score_seat(seating, a) > 0; b++)
                is_better |= exchange_if_better(seating, a, b);
        }
    }
}

struct node *pairing_choose_primary(const struct bus *bus, uint32_t *out_rank) {
    struct seating seating = list_spares(bus);
    if (!fill_shards(bus, &seating)) form_shards(bus, &seating);
    separate(&seating);
    struct node *primary = NULL;
    *out_rank = 0;
    for (uint32_t i = 0; i < seating.count; i++) {
        const struct seat *seat = &seating.seats[i];
        if (seat->spare == bus->myself) primary = seat->primary;
        *out_rank +=
            seat->primary != NULL && node_id_compare(&seat->spare->id, &bus->myself->id) < 0;
    }
    mem_free(seating.seats);
    return primary;
}

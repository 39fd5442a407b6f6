#include "clusterbus/topology/topology.h"

#include "clusterbus/topology/topology_internal.h"
#include "server/base/mem.h"

struct topology *topology_create_empty(void) {
    struct topology *topology = mem_alloc_zero(sizeof(*topology));
    memset(topology->owners, 0xff, sizeof(topology->owners));
    return topology;
}

void topology_destroy(struct topology *topology) {
    if (topology == NULL) return;
    mem_free(topology->members);
    mem_free(topology->shards);
    mem_free(topology->moves);
    buffer_deinit(&topology->shared);
    mem_free(topology);
}

/* The index of the first member whose id is not smaller. */
static uint32_t lower_bound(const struct topology *topology, const struct node_id *id) {
    uint32_t low = 0;
    uint32_t high = topology->member_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (node_id_compare(&topology->members[middle].id, id) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct topology_member *topology_find_member(const struct topology *topology,
                                                   const struct node_id *id) {
    uint32_t at = lower_bound(topology, id);
    bool is_there = at < topology->member_count && node_id_equal(&topology->members[at].id, id);
    return is_there ? &topology->members[at] : NULL;
}

const struct topology_move *topology_find_move(const struct topology *topology, uint64_t id) {
    for (uint32_t i = 0; i < topology->move_count; i++)
        if (topology->moves[i].id == id) return &topology->moves[i];
    return NULL;
}

uint16_t topology_find_shard(const struct topology *topology, const struct node_id *id) {
    for (uint32_t i = 0; i < topology->shard_count; i++)
        if (node_id_equal(&topology->shards[i].id, id)) return (uint16_t)i;
    return TOPOLOGY_NO_SHARD;
}

/* Grows an array for one more item. Its capacity is the next power of two. */
static void *grow(void *items, uint32_t count, size_t item_bytes) {
    if ((count & (count - 1)) != 0) return items;
    return mem_realloc(items, (count == 0 ? 1 : 2 * (size_t)count) * item_bytes);
}

void topology_insert_member(struct topology *topology, const struct topology_member *member) {
    uint32_t at = lower_bound(topology, &member->id);
    topology->members = grow(topology->members, topology->member_count, sizeof(*member));
    memmove(&topology->members[at + 1], &topology->members[at],
            (topology->member_count++ - at) * sizeof(*member));
    topology->members[at] = *member;
}

uint16_t topology_add_shard(struct topology *topology, const struct topology_shard *shard) {
    topology->shards = grow(topology->shards, topology->shard_count, sizeof(*shard));
    topology->shards[topology->shard_count] = *shard;
    return (uint16_t)topology->shard_count++;
}

void topology_add_move(struct topology *topology, const struct topology_move *move) {
    topology->moves = grow(topology->moves, topology->move_count, sizeof(*move));
    topology->moves[topology->move_count++] = *move;
}

static bool are_shards_consistent(const struct topology *topology) {
    bool has_member[TOPOLOGY_MEMBERS_MAX] = {false};
    for (uint32_t i = 0; i < topology->member_count; i++) {
        const struct topology_member *member = &topology->members[i];
        if (member->shard >= topology->shard_count) return false;
        if (i > 0 && node_id_equal(&member[-1].id, &member->id)) return false;
        if (topology->phase == TOPOLOGY_IN_FORCE && member->incarnation == 0) return false;
        has_member[member->shard] = true;
    }
    for (uint32_t i = 0; i < topology->shard_count; i++) {
        const struct topology_shard *shard = &topology->shards[i];
        if (!has_member[i] || shard->term > topology->epoch ||
            shard->config_epoch > topology->epoch)
            return false;
        if (node_id_is_zero(&shard->primary)) continue;
        const struct topology_member *primary = topology_find_member(topology, &shard->primary);
        if (primary == NULL || primary->shard != i || primary->standing != TOPOLOGY_IN_SYNC)
            return false;
    }
    return true;
}

static bool are_moves_consistent(const struct topology *topology) {
    struct slot_set leaving = {0};
    for (uint32_t i = 0; i < topology->move_count; i++) {
        const struct topology_move *move = &topology->moves[i];
        if (move->source >= topology->shard_count || move->target >= topology->shard_count ||
            move->source == move->target)
            return false;
        if (move->kind == TOPOLOGY_IMPORTING) continue;
        if (slot_set_overlaps(&leaving, &move->slots)) return false;
        slot_set_add_all(&leaving, &move->slots);
        SLOT_SET_FOR_EACH (slot, &move->slots) {
            if (topology->owners[slot] != move->source) return false;
        }
    }
    return true;
}

bool topology_is_consistent(const struct topology *topology) {
    return are_shards_consistent(topology) && are_moves_consistent(topology);
}

static bool add_first_shard(struct topology *topology, const struct topology_founder *primary) {
    if (!node_id_is_valid(&primary->shard_id) ||
        topology_find_shard(topology, &primary->shard_id) != TOPOLOGY_NO_SHARD)
        return false;
    uint16_t shard = topology_add_shard(topology, &(struct topology_shard){
                                                      .id = primary->shard_id,
                                                      .primary = primary->id,
                                                      .config_epoch = primary->config_epoch,
                                                  });
    if (primary->slots == NULL) return true;
    SLOT_SET_FOR_EACH (slot, primary->slots) {
        if (topology->owners[slot] != TOPOLOGY_NO_SHARD) return false;
        topology->owners[slot] = shard;
    }
    return true;
}

enum status topology_create(const struct topology_founder *nodes, uint32_t node_count,
                            uint64_t epoch, struct topology **out_topology) {
    if (node_count > TOPOLOGY_MEMBERS_MAX || epoch >= CODEC_COUNTER_MAX) return STATUS_OUT_OF_RANGE;
    struct topology *topology = topology_create_empty();
    topology->epoch = epoch;
    for (uint32_t i = 0; i < node_count; i++)
        if (nodes[i].is_primary && !add_first_shard(topology, &nodes[i])) goto fail;
    for (uint32_t i = 0; i < node_count; i++) {
        if (!node_id_is_valid(&nodes[i].id)) goto fail;
        struct topology_member member = {
            .id = nodes[i].id,
            .shard = topology_find_shard(topology, &nodes[i].shard_id),
            .standing = nodes[i].is_primary ? TOPOLOGY_IN_SYNC : TOPOLOGY_OUTSIDE,
        };
        topology_insert_member(topology, &member);
    }
    for (uint32_t slot = 0; slot < TOPOLOGY_SLOT_COUNT; slot++)
        if (topology->owners[slot] == TOPOLOGY_NO_SHARD) goto fail;
    if (!topology_is_consistent(topology)) goto fail;
    *out_topology = topology;
    return STATUS_OK;

fail:
    topology_destroy(topology);
    return STATUS_OUT_OF_RANGE;
}

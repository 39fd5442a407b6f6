/* Shared by the files of this directory. Each file calls only those listed before it. */
#pragma once

#include "clusterbus/topology/topology.h"

/* An entry whose nodes are members. `other` is NULL if the kind names none. */
struct topology_request {
    const struct topology_entry *entry;
    const struct topology_member *node, *other;
};

static inline bool topology_is_primary(const struct topology *topology,
                                       const struct topology_member *member) {
    return node_id_equal(&topology->shards[member->shard].primary, &member->id);
}

/* ---- topology.c ---- */

struct topology *topology_create_empty(void);
void topology_insert_member(struct topology *topology, const struct topology_member *member);
uint16_t topology_add_shard(struct topology *topology, const struct topology_shard *shard);
void topology_add_move(struct topology *topology, const struct topology_move *move);
uint16_t topology_find_shard(const struct topology *topology, const struct node_id *id);
bool topology_is_consistent(const struct topology *topology);

/* ---- slots.c: rule 5, and the slot commands ---- */

enum topology_verdict topology_check_slots(const struct topology *topology,
                                           const struct topology_request *request);
void topology_change_slots(struct topology *topology, uint64_t index,
                           const struct topology_request *request);
/* Ends the shard's atomic migrations. With `is_removed` it also loses its slots and its key-by-key
 * migrations. */
void topology_end_moves(struct topology *topology, uint64_t index, uint16_t shard, bool is_removed);

/* ---- shards.c: rules 2 to 4, and the membership commands ---- */

enum topology_verdict topology_check_admit(const struct topology *topology,
                                           const struct topology_entry *entry);
void topology_admit(struct topology *topology, uint64_t index, const struct topology_entry *entry);
enum topology_verdict topology_check_shard(const struct topology *topology,
                                           const struct topology_request *request);
void topology_change_shard(struct topology *topology, uint64_t index,
                           const struct topology_request *request);

/* A simple model of the server around a simulated bus: which data it has, from which shard, what is
 * on its disk, and how replication copies data.
 *
 * The data is a shard's history up to a moment. Each term of a primary is a branch of that history,
 * with its own replication id. A replica on the same branch continues; any other needs a full
 * synchronisation, which takes time, and for a part of that time the replica has no data.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/bus.h"
#include "server/base/rng.h"

#define NO_SHARD UINT32_MAX

struct data_set {
    uint32_t shard;   /* The shard that these keys belong to; NO_SHARD: there are none. */
    uint64_t branch;  /* 0: none. */
    uint64_t parent;  /* The branch from which this one started, */
    uint64_t left_at; /* and at which offset. */
    uint64_t offset;
    uint64_t as_of_ms; /* It has all data that its primary had at this time of the simulation. */
};

struct server {
    struct data_set memory;
    struct data_set disk;
    struct data_set confirmed; /* What this process has acknowledged to a primary with a lease. */
    bool replicates;
    uint32_t primary;      /* The machine at its primary's address. */
    uint32_t primary_life; /* The process on that machine to which it is connected. */
    uint64_t follow_number;
    uint64_t stream_number;
    bool needs_full_sync;
    bool is_linked;
    bool was_linked; /* Since the start, to any primary. */
    bool has_synced; /* With its current primary. */
    uint64_t heard_mono_ms;
    uint64_t connected_mono_ms; /* 0: no connection. */
    uint64_t sync_ends_ms;      /* 0: no full synchronisation runs. */
    bool is_incomplete;
    bool is_dump_foreign;
    bool awaits_proof;
};

void server_start(struct server *server); /* Loaded from its disk. */
void server_serve_shard(struct server *server, uint32_t shard, uint64_t branch);
void server_follow(struct server *server, const struct bus_effect *effect, uint32_t primary);
void server_lead(struct server *server, uint64_t branch); /* Its term as a primary begins. */
void server_read_facts(const struct server *server, struct bus_facts *out);

/* Advances the time by a tenth of a second. */
struct server_tick {
    uint64_t now_ms;
    uint64_t mono_ms;
    uint64_t proven_mono_ms; /* When the primary last proved its identity to the bus. */
    bool may_write;
    const struct server *primary; /* NULL: it can't be reached. */
    uint32_t primary_life;
    struct rng *rng;
};
/* True if the data was replaced by that of the primary. */
bool server_run(struct server *server, const struct server_tick *tick);

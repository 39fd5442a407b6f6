#include "tests/sim/server.h"

#define SYNC_MIN_MS 200u
#define SYNC_RANDOM_MS 6000u
#define SYNC_EMPTY_MS 400u /* The old data is deleted so long before the new data is complete. */
#define SAVE_EVERY_TICKS 300u

void server_start(struct server *server) {
    struct data_set disk = server->disk;
    if (disk.branch == 0) disk = (struct data_set){.shard = NO_SHARD};
    *server = (struct server){.memory = disk, .disk = disk};
}

void server_serve_shard(struct server *server, uint32_t shard, uint64_t branch) {
    server->memory = (struct data_set){.shard = shard, .branch = branch, .offset = 1};
    server->disk = server->memory;
}

static void lose_link(struct server *server) {
    server->is_linked = server->awaits_proof = false;
    server->connected_mono_ms = server->sync_ends_ms = 0;
}

void server_follow(struct server *server, const struct bus_effect *effect, uint32_t primary) {
    server->follow_number = effect->follow_number;
    if (server->replicates && server->primary == primary && !effect->full_resync) return;
    lose_link(server);
    server->replicates = true;
    server->primary = primary;
    server->has_synced = false;
    server->needs_full_sync |= effect->full_resync;
}

void server_lead(struct server *server, uint64_t branch) {
    struct data_set *memory = &server->memory;
    memory->parent = memory->branch;
    memory->left_at = memory->offset;
    memory->branch = branch;
    server->replicates = server->is_linked = server->has_synced = server->is_incomplete = false;
    server->needs_full_sync = server->awaits_proof = false;
    server->connected_mono_ms = server->sync_ends_ms = 0;
}

void server_read_facts(const struct server *server, struct bus_facts *out) {
    *out = (struct bus_facts){
        .repl_offset = server->memory.offset,
        .replicates = server->replicates,
        .follow_number = server->follow_number,
        .primary_link = server->is_linked    ? BUS_PRIMARY_LINKED
                        : server->has_synced ? BUS_PRIMARY_LOST
                                             : BUS_PRIMARY_NEVER_LINKED,
        .stream_number = server->stream_number,
        .has_heard_primary = server->was_linked,
        .primary_heard_mono_ms = server->heard_mono_ms,
        .data_are_incomplete = server->is_incomplete,
        .is_dump_foreign = server->is_dump_foreign,
        .awaits_proof_mono_ms = server->awaits_proof ? server->connected_mono_ms : 0,
    };
}

static bool can_continue(const struct server *server, const struct data_set *from) {
    const struct data_set *mine = &server->memory;
    if (server->needs_full_sync || mine->branch == 0) return false;
    return (mine->branch == from->branch && mine->offset <= from->offset) ||
           (mine->branch == from->parent && mine->offset <= from->left_at);
}

/* False while it continues. */
static bool sync_fully(struct server *server, const struct server_tick *tick) {
    server->awaits_proof = tick->proven_mono_ms < server->connected_mono_ms;
    if (server->awaits_proof) return false;
    if (server->sync_ends_ms == 0)
        server->sync_ends_ms = tick->now_ms + SYNC_MIN_MS + rng_below(tick->rng, SYNC_RANDOM_MS);
    if (tick->now_ms + SYNC_EMPTY_MS >= server->sync_ends_ms)
        server->is_incomplete = server->needs_full_sync = true;
    return tick->now_ms >= server->sync_ends_ms;
}

static bool replicate(struct server *server, const struct server_tick *tick) {
    bool is_replaced = false;
    if (tick->primary == NULL || tick->primary_life != server->primary_life) {
        lose_link(server);
        server->primary_life = tick->primary_life;
        return false;
    }
    if (server->connected_mono_ms == 0) {
        server->connected_mono_ms = tick->mono_ms;
        return false;
    }
    if (!server->is_linked) {
        is_replaced = !can_continue(server, &tick->primary->memory);
        if (is_replaced && !sync_fully(server, tick)) return false;
        server->is_linked = server->was_linked = server->has_synced = true;
        server->stream_number++;
        server->is_incomplete = server->needs_full_sync = false;
        server->sync_ends_ms = 0;
    }
    server->memory = tick->primary->memory;
    server->heard_mono_ms = tick->mono_ms;
    return is_replaced;
}

bool server_run(struct server *server, const struct server_tick *tick) {
    bool is_replaced = false;
    if (server->replicates) {
        is_replaced = replicate(server, tick);
    } else if (server->memory.branch != 0) {
        if (tick->may_write) server->memory.offset += rng_below(tick->rng, 3);
        server->memory.as_of_ms = tick->now_ms;
    }
    /* A full synchronisation leaves its file on the disk, unless it is loaded from the socket. That
     * is decided without the random source, so that old seeds keep their meaning. */
    bool is_diskless = server->disk.shard == server->memory.shard && tick->now_ms % 4 == 0;
    bool saves = is_replaced ? !is_diskless : rng_below(tick->rng, SAVE_EVERY_TICKS) == 0;
    server->is_dump_foreign |= is_replaced;
    if (saves && !server->is_incomplete) {
        server->disk = server->memory;
        server->is_dump_foreign = false;
    }
    return is_replaced;
}

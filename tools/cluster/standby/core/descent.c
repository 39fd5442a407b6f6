/* Invariant 6: whether the source's data of a slot descends from what the standby has followed. */
#include "server/base/minmax.h"
#include "tools/cluster/standby/core/follower.h"

enum {
    STEPS_MAX = 64, /* Forks or moves in a row. */
    /* The nodes are heard at different moments, and a replica may yet take over. */
    SUSPICION_MS = 5000,
    ELECTION_MS = 60000, /* A restarted primary may serve for so long, and still be deposed. */
};

/* A state of a slot. */
struct point {
    uint64_t history;
    uint64_t offset; /* Of its last write, or later. */
};

/* -- what the source has told -- */

void follower_hear_fork(struct follower *follower, struct fork fork) {
    if (fork.parent == 0) return;
    for (size_t i = 0; i < min_u64(follower->fork_count, FORKS_MAX); i++) {
        struct fork *known = &follower->forks[i];
        if (known->history != fork.history || known->parent != fork.parent) continue;
        // A replica names the offset that it had when it heard of the fork.
        known->offset = max_u64(known->offset, fork.offset);
        if (fork.cause > known->cause) known->cause = fork.cause;
        known->uptime_ms = max_u64(known->uptime_ms, fork.uptime_ms);
        return;
    }
    follower->forks[follower->fork_count++ % FORKS_MAX] = fork;
}

/* A process that has loaded a file has a backlog only from the fork on. A promoted replica has received
 * earlier bytes. If its backlog no longer has them, its counter of received bytes shows them. */
void follower_hear_node_fork(struct follower *follower, const struct heartbeat *beat,
                             struct fork fork) {
    bool was_replica = beat->backlog_begin < fork.offset ||
                       (beat->has_replicated && fork.history == beat->history);
    if (!slot_set_is_empty(&beat->owned)) {
        fork.cause = was_replica ? FORK_ELECTION : FORK_RESTART;
        fork.uptime_ms = beat->uptime_ms;
    }
    follower_hear_fork(follower, fork);
}

void follower_hear_move(struct follower *follower, const struct lineage_entry *move) {
    for (size_t i = 0; i < follower_move_count(follower); i++)
        if (memcmp(&follower->moves[i], move, sizeof(*move)) == 0) return;
    follower->moves[follower->move_count++ % MOVES_MAX] = *move;
}

/* -- one slot -- */

static const struct fork *find_fork(const struct follower *follower, uint64_t history) {
    for (size_t i = 0; i < min_u64(follower->fork_count, FORKS_MAX); i++)
        if (follower->forks[i].history == history) return &follower->forks[i];
    return NULL;
}

/* An elected replica may lack the last writes. A restarted node may not: it has loaded an older file. */
static bool descends(const struct follower *follower, uint64_t history, struct point point) {
    for (unsigned step = 0; step < STEPS_MAX && history != point.history; step++) {
        const struct fork *fork = find_fork(follower, history);
        if (fork == NULL || (fork->offset < point.offset && fork->cause != FORK_ELECTION))
            return false;
        history = fork->parent;
    }
    return history == point.history;
}

/* A primary may restart while its replica is being elected. The point is then in a short history beside
 * the replica's, and both have the same parent. */
static bool has_deposed_restart(const struct follower *follower, uint64_t history,
                                struct point point) {
    const struct fork *election = find_fork(follower, history);
    const struct fork *restart = find_fork(follower, point.history);
    for (unsigned step = 0; step < STEPS_MAX && election != NULL && restart != NULL; step++) {
        if (election->cause != FORK_ELECTION || restart->cause != FORK_RESTART ||
            restart->uptime_ms > ELECTION_MS)
            return false;
        if (restart->parent == election->parent) return true;
        restart = find_fork(follower, restart->parent);
    }
    return false;
}

/* Where the known atomic moves have taken the slot since it was at `point`. */
static struct point trace_moves(const struct follower *follower, unsigned slot,
                                struct point point) {
    for (unsigned step = 0; step < STEPS_MAX; step++) {
        const struct lineage_entry *next = NULL;
        for (size_t i = 0; i < follower_move_count(follower); i++) {
            const struct lineage_entry *move = &follower->moves[i];
            if (slot_set_has(&move->slots, slot) &&
                (move->parent != point.history || move->parent_offset >= point.offset) &&
                (next == NULL || move->parent_offset < next->parent_offset) &&
                descends(follower, move->parent, point))
                next = move;
        }
        if (next == NULL) break;
        point = (struct point){next->history, next->offset};
    }
    return point;
}

/* A move by key leaves no record. Its sign is that the former owner has the point's data, and serves on
 * without the slot. */
static bool was_given_away(const struct follower *follower, unsigned slot, struct point point) {
    for (unsigned i = 0; i < follower->stream_count; i++) {
        const struct stream *stream = follower->streams[i];
        if ((stream->has_retired || stream_serves(follower, stream)) &&
            !slot_set_has(&stream->beat.owned, slot) &&
            descends(follower, stream->beat.history, point))
            return true;
    }
    return false;
}

/* Whether the position's node has its data under a history that names no parent. */
static bool has_kept_data(const struct follower *follower, const struct stream *owner,
                          const struct position *position) {
    const struct heartbeat *beat = &owner->beat;
    if (beat->node != position->node ||
        descends(follower, beat->history, (struct point){.history = position->history}))
        return false;
    // A server renews its history when its backlog expires.
    if (beat->process != 0 && beat->process == position_process(position)) return beat->parent == 0;
    // That keeps the offset, which a restart resets. This must do if the position names no process.
    bool may_be_same_process = position_process(position) == 0 && beat->parent == 0 &&
                               owner->first_offset >= position->offset;
    return (may_be_same_process || beat->has_undated_aof) && owner->first_keys >= position->keys;
}

/* The slot has no write between `last_write` and its position. */
static bool is_lost(struct follower *follower, unsigned slot, uint64_t last_write) {
    const struct followed_slot *followed = &follower->slots[slot];
    const struct position *position = &followed->position;
    if (followed->stream == NO_INDEX || followed->target == NO_INDEX ||
        !position_is_complete(position, follower->link) || position->history == 0 ||
        position->keys == 0 || followed->move != NO_INDEX || follower_continues(follower, slot))
        return false;
    const struct stream *owner = follower->streams[followed->stream];
    struct point point = trace_moves(follower, slot, (struct point){position->history, last_write});
    if (descends(follower, owner->beat.history, point) ||
        has_deposed_restart(follower, owner->beat.history, point))
        return false;
    if (has_kept_data(follower, owner, position)) {
        follower_hear_fork(follower, (struct fork){owner->beat.history, position->history,
                                                   .offset = LINEAGE_WHOLE_PARENT});
        return false;
    }
    return slot_set_has(&owner->beat.assigned, slot) || !was_given_away(follower, slot, point);
}

/* -- all slots -- */

/* While a shard is down, nobody can tell what it has given away. */
static bool is_source_whole(const struct follower *follower) {
    struct slot_set served = {0};
    for (unsigned i = 0; i < follower->stream_count; i++)
        if (stream_serves(follower, follower->streams[i]))
            slot_set_add_all(&served, &follower->streams[i]->beat.owned);
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (!slot_set_has(&served, slot) &&
            position_is_complete(&follower->slots[slot].position, follower->link))
            return false;
    return true;
}

/* The next follower knows only the last write of a slot's shard. It must not halt again for this loss. */
static void add_unproven(struct follower *follower, struct slot_set *lost) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (!slot_set_has(&follower->suspects, slot) &&
            is_lost(follower, slot, position_last_write(&follower->slots[slot].position)))
            slot_set_add(lost, slot);
}

struct slot_set follower_find_losses(struct follower *follower) {
    struct slot_set lost = {0};
    bool is_whole = is_source_whole(follower);
    bool is_due = false;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        struct followed_slot *followed = &follower->slots[slot];
        bool was_suspect = slot_set_has(&follower->suspects, slot);
        slot_set_remove(&follower->suspects, slot);
        if (!is_lost(follower, slot, followed->changed)) continue;
        slot_set_add(&follower->suspects, slot);
        if (!was_suspect || !is_whole) followed->suspected_ms = follower->now_ms;
        uint64_t age_ms = follower->now_ms - followed->suspected_ms;
        // One halt names all slots of a loss, although their owners were heard one after the other.
        if (age_ms >= SUSPICION_MS / 2) slot_set_add(&lost, slot);
        is_due |= age_ms >= SUSPICION_MS;
    }
    if (!is_due) return (struct slot_set){0};
    add_unproven(follower, &lost);
    return lost;
}

/* -- halts -- */

void follower_restate(struct follower *follower, struct slot_set slots,
                      struct position (*change)(struct position position)) {
    struct batch batch;
    while (!slot_set_is_empty(&slots)) {
        follower_take_alike(follower, &slots, &batch);
        batch.next = change(batch.expected);
        if (position_is_complete(&batch.expected, follower->link)) follower_send(follower, &batch);
    }
}

struct position position_halted(struct position position) {
    position.state = POSITION_HALTED;
    return position;
}

struct position position_released(struct position position) {
    position.state = POSITION_WHOLE;
    position.node = position.history = position.keys = 0;
    return position;
}

struct slot_set follower_halted_slots(const struct follower *follower) {
    struct slot_set slots = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        const struct followed_slot *followed = &follower->slots[slot];
        if (followed->target != NO_INDEX && followed->position.state == POSITION_HALTED &&
            followed->position.link == follower->link)
            slot_set_add(&slots, slot);
    }
    return slots;
}

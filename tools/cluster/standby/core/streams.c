/* Which stream a heartbeat belongs to, where its reader begins, and which slots it feeds. */
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/standby/core/follower.h"

enum {
    LIVE_MS = 1500,
    RELEASE_MS =
        10000, /* A failover of the standby may take positions back into a former stream. */
};

void follower_deinit(struct follower *follower) {
    for (unsigned i = 0; i < follower->stream_count; i++)
        mem_free(follower->streams[i]);
    effects_deinit(&follower->effects);
    stale_keys_deinit(&follower->stale_keys);
}

bool stream_is_live(const struct follower *follower, const struct stream *stream) {
    return follower->now_ms < stream->heard_ms + LIVE_MS && !slot_set_is_empty(&stream->beat.owned);
}

bool stream_serves(const struct follower *follower, const struct stream *stream) {
    return stream_is_live(follower, stream) && stream->beat.is_ok;
}

uint64_t stream_find(const struct stream *stream, uint64_t history) {
    for (size_t i = 0; i < BRANCHES_MAX && history != 0; i++)
        if (stream->branches[i].history == history) return stream->branches[i].end;
    return 0;
}

const struct stream *follower_find_history(const struct follower *follower, uint64_t history,
                                           uint64_t offset) {
    for (unsigned i = 0; i < follower->stream_count; i++)
        if (stream_find(follower->streams[i], history) >= max_u64(offset, 1))
            return follower->streams[i];
    return NULL;
}

/* Invariant 4. A position beyond a fork still counts if its slot was not written there. */
uint64_t follower_resume_at(const struct follower *follower, const struct stream *stream,
                            unsigned slot) {
    const struct followed_slot *followed = &follower->slots[slot];
    const struct position *position = &followed->position;
    uint64_t end = stream_find(stream, position->history);
    if (position->state != POSITION_WHOLE || position->link != follower->link || end == 0 ||
        followed->changed > end || slot_set_has(&follower->doubtful, slot))
        return NO_OFFSET;
    return min_u64(position->offset, end);
}

bool follower_continues(const struct follower *follower, unsigned slot) {
    const struct followed_slot *followed = &follower->slots[slot];
    if (followed->target == NO_INDEX || followed->stream >= follower->stream_count) return false;
    const struct stream *stream = follower->streams[followed->stream];
    uint64_t offset = follower_resume_at(follower, stream, slot);
    return offset != NO_OFFSET && offset >= stream->begin;
}

void follower_receive(const struct follower *follower, struct stream *stream, size_t len) {
    stream->end += len;
    stream->begin =
        max_u64(stream->begin, sub_or_zero(stream->end, follower->capacity + stream->spare));
}

static void reconnect(struct stream *stream) {
    stream->generation++;
    stream->is_open = false;
}

/* The heartbeat's history takes the place of whatever followed its fork. */
static void branch(struct stream *stream, const struct heartbeat *beat) {
    struct branch branches[BRANCHES_MAX] = {{beat->history, NO_OFFSET}, {beat->parent, beat->fork}};
    size_t count = 2;
    bool is_ancestor = false;
    for (const struct branch *old = stream->branches;
         count < BRANCHES_MAX && old < stream->branches + BRANCHES_MAX; old++) {
        if (is_ancestor)
            branches[count++] = (struct branch){old->history, min_u64(old->end, beat->fork)};
        is_ancestor |= old->history == beat->parent;
    }
    stream->end = min_u64(stream->end, min_u64(stream_find(stream, beat->parent), beat->fork));
    stream->begin = min_u64(stream->begin, stream->end);
    for (size_t i = 0; i < TIMES_MAX; i++)
        if (stream->times[i].offset >= stream->end) stream->times[i].time_ms = 0;
    memcpy(stream->branches, branches, sizeof(branches));
    stream->copying = (struct slot_set){0};
    stream->first_keys = beat->keys;
    stream->first_offset = beat->offset;
    reconnect(stream);
}

static unsigned find_stream(struct follower *follower, const struct heartbeat *beat) {
    unsigned own = NO_INDEX;
    unsigned inherited = NO_INDEX;
    unsigned unused = NO_INDEX;
    if (slot_set_is_empty(&beat->owned)) return NO_INDEX;
    for (unsigned i = 0; i < follower->stream_count; i++) {
        const struct stream *stream = follower->streams[i];
        bool serves = stream_serves(follower, stream) && stream->beat.node != beat->node;
        uint64_t parent_end = stream_find(stream, beat->parent);
        if (stream->beat.history == beat->history) return i;
        // A deposed primary may go on for a while.
        if (serves && stream_find(stream, beat->history) != 0) return NO_INDEX;
        if (parent_end == NO_OFFSET || (parent_end != 0 && !serves)) inherited = i;
        if (stream->beat.node == beat->node) own = i;
        if (stream->beat_count == 0) unused = i;
    }
    // A node that has restarted claims its slots before it knows whether it still has them.
    if (!beat->is_ok) return NO_INDEX;
    unsigned index = inherited != NO_INDEX ? inherited : own != NO_INDEX ? own : unused;
    if (index == NO_INDEX && follower->stream_count < STREAMS_MAX) {
        index = follower->stream_count++;
        follower->streams[index] = mem_alloc_zero(sizeof(struct stream));
    }
    if (index != NO_INDEX) branch(follower->streams[index], beat);
    return index;
}

static uint64_t first_to_ask_for(const struct follower *follower, const struct heartbeat *beat) {
    return max_u64(beat->backlog_begin, sub_or_zero(beat->offset, follower->capacity / 4 * 3));
}

uint64_t stream_reach(const struct follower *follower, const struct stream *stream) {
    return min_u64(stream->begin, first_to_ask_for(follower, &stream->beat));
}

/* The reader begins at the oldest position that the source's backlog reaches. */
static void place_reader(const struct follower *follower, struct stream *stream) {
    const struct heartbeat *beat = &stream->beat;
    uint64_t first = first_to_ask_for(follower, beat);
    uint64_t wanted = beat->offset;
    SLOT_SET_FOR_EACH (slot, &beat->owned) {
        uint64_t offset = follower_resume_at(follower, stream, slot);
        if (offset >= first) wanted = min_u64(wanted, offset);
    }
    bool can_go_on =
        stream->is_open || (stream->begin < stream->end && stream->end >= beat->backlog_begin);
    if (can_go_on && (wanted >= stream->begin || wanted == beat->offset)) return;
    // A reader that is connecting keeps its offset as long as that will do.
    if (!can_go_on && stream->beat_count > 1 && stream->end <= wanted && stream->end >= first)
        return;
    if (!can_go_on && stream->begin == wanted && stream->end == wanted) return;
    stream->begin = stream->end = wanted;
    reconnect(stream);
}

unsigned follower_hear(struct follower *follower, const struct heartbeat *beat) {
    unsigned index = find_stream(follower, beat);
    bool has_slots = !slot_set_is_empty(&beat->owned);
    follower_hear_node_fork(follower, beat,
                            (struct fork){beat->history, beat->parent, .offset = beat->fork});
    for (unsigned i = 0; i < follower->stream_count; i++) {
        struct stream *former = follower->streams[i];
        if (i == index || former->beat.node != beat->node || (has_slots && !beat->is_ok)) continue;
        former->has_retired |=
            !has_slots && stream_serves(follower, former) && beat->process == former->beat.process;
        former->beat.owned = former->beat.stable = former->copying = (struct slot_set){0};
    }
    if (index == NO_INDEX) return index;
    struct stream *stream = follower->streams[index];
    stream->has_retired = false;
    stream->beat = *beat;
    stream->heard_ms = stream->needed_ms = follower->now_ms;
    // A node that does not serve may have a successor, and a node without a backlog counts no writes.
    bool is_current = beat->is_ok && beat->backlog_begin != NO_OFFSET;
    stream->times[stream->beat_count % TIMES_MAX].offset = beat->offset;
    stream->times[stream->beat_count++ % TIMES_MAX].time_ms = is_current ? beat->time_ms : 0;
    for (size_t i = 0; i < ARRAY_COUNT(beat->stable.words); i++)
        stream->copying.words[i] &= beat->stable.words[i];
    place_reader(follower, stream);
    return index;
}

static bool outranks(const struct follower *follower, const struct stream *a,
                     const struct stream *b) {
    int order = stream_is_live(follower, a) * (1 + a->beat.is_ok) -
                stream_is_live(follower, b) * (1 + b->beat.is_ok);
    return order != 0 ? order > 0 : a->beat.config_epoch > b->beat.config_epoch;
}

/* A slot's next move is the first that its stream has at or after its position. */
static void note_move(struct follower *follower, uint16_t index) {
    const struct lineage_entry *move = &follower->moves[index];
    const struct stream *from = follower_find_history(follower, move->parent, move->parent_offset);
    if (from == NULL || (from->end < move->parent_offset && !stream_is_live(follower, from)) ||
        follower_find_history(follower, move->history, move->offset) == NULL)
        return;
    SLOT_SET_FOR_EACH (slot, &move->slots) {
        uint16_t *next = &follower->slots[slot].move;
        uint64_t offset = follower_resume_at(follower, from, slot);
        if (offset >= from->begin && offset <= move->parent_offset &&
            (*next == NO_INDEX || move->parent_offset < follower->moves[*next].parent_offset))
            *next = index;
    }
}

void follower_find_owners(struct follower *follower) {
    uint16_t owners[CLUSTER_SLOTS];
    memset(owners, 0xff, sizeof(owners));
    for (unsigned i = 0; i < follower->stream_count; i++) {
        const struct stream *stream = follower->streams[i];
        SLOT_SET_FOR_EACH (slot, &stream->beat.owned)
            if (owners[slot] == NO_INDEX ||
                outranks(follower, stream, follower->streams[owners[slot]]))
                owners[slot] = (uint16_t)i;
    }
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        bool is_stable = owners[slot] != NO_INDEX &&
                         slot_set_has(&follower->streams[owners[slot]]->beat.stable, slot);
        follower->slots[slot].stream = is_stable ? owners[slot] : NO_INDEX;
        follower->slots[slot].move = NO_INDEX;
    }
    for (size_t i = 0; i < follower_move_count(follower); i++)
        note_move(follower, (uint16_t)i);
}

/* -- shards that have left -- */

static bool has_position(const struct follower *follower, const struct stream *stream) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (position_is_complete(&follower->slots[slot].position, follower->link) &&
            stream_find(stream, follower->slots[slot].position.history) != 0)
            return true;
    return false;
}

/* Whether each slot's position is in the stream of its live owner. Otherwise the way from a position to
 * the owner may lead through any former shard. */
static bool are_all_slots_with_owners(const struct follower *follower) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        const struct followed_slot *followed = &follower->slots[slot];
        const struct position *position = &followed->position;
        if (!followed->is_known || followed->move != NO_INDEX) return false;
        if (!position_is_complete(position, follower->link) || position->history == 0) continue;
        const struct stream *stream = follower_find_history(follower, position->history, 0);
        if (stream == NULL || !stream_is_live(follower, stream) ||
            !slot_set_has(&stream->beat.owned, slot))
            return false;
    }
    return true;
}

static bool is_owner(const struct follower *follower, unsigned index) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        if (follower->slots[slot].stream == index) return true;
    return false;
}

unsigned follower_release_stream(struct follower *follower) {
    for (unsigned i = 0; i < follower->stream_count; i++) {
        struct stream *stream = follower->streams[i];
        if (stream->beat_count == 0 || stream_is_live(follower, stream)) continue;
        if (is_owner(follower, i) || has_position(follower, stream))
            stream->needed_ms = follower->now_ms;
        if (follower->now_ms < stream->needed_ms + RELEASE_MS ||
            !are_all_slots_with_owners(follower))
            continue;
        *stream = (struct stream){.generation = stream->generation + 1};
        return i;
    }
    return NO_INDEX;
}

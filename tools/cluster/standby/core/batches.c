/* What the standby gets next: the effects that follow a position, or else a copy. */
#include "server/base/minmax.h"
#include "tools/cluster/standby/core/follower.h"

enum {
    /* Of the stream. A node of the standby stands still while it applies a batch, but each
     * batch also costs time for every slot. */
    BATCH_BYTES = 768 << 10,
    BATCHES_AHEAD = 8,
    IDLE_MS = 250, /* Without writes, the time of a position advances in such steps. */
    HOLD_MS = 2000,
};

void follower_see(struct follower *follower, unsigned slot, const struct position *position,
                  unsigned target) {
    struct followed_slot *followed = &follower->slots[slot];
    followed->target = position == NULL ? NO_INDEX : (uint16_t)target;
    if (position == NULL) return;
    if (!position_equal(position, &followed->position)) {
        if (followed->is_known && position->writer != 0 && position->writer != follower->writer)
            followed->held_until_ms = follower->now_ms + HOLD_MS;
        followed->position = *position;
        followed->changed = position->offset;
        slot_set_remove(&follower->doubtful, slot);
    }
    followed->is_known = true;
}

void follower_note_refusal(struct follower *follower, const struct slot_set *slots,
                           bool can_repeat) {
    if (!can_repeat) slot_set_add_all(&follower->doubtful, slots);
    for (unsigned i = 0; i < follower->stream_count && !can_repeat; i++)
        slot_set_remove_all(&follower->streams[i]->copying, slots);
    SLOT_SET_FOR_EACH (slot, slots)
        follower->slots[slot].held_until_ms = follower->now_ms + HOLD_MS;
}

bool follower_may_write(const struct follower *follower, unsigned slot) {
    return follower->slots[slot].target != NO_INDEX &&
           follower->now_ms >= follower->slots[slot].held_until_ms;
}

struct position follower_position(const struct follower *follower, const struct stream *stream) {
    return (struct position){
        .state = POSITION_WHOLE,
        .link = follower->link,
        .writer = follower->writer,
        .node = stream->beat.node,
        .history = stream->beat.history,
        .offset = stream->beat.offset,
        .time_ms = stream->beat.time_ms,
        .keys = stream->beat.keys,
    };
}

void follower_take_alike(const struct follower *follower, struct slot_set *from,
                         struct batch *out) {
    const struct followed_slot *first = &follower->slots[slot_set_first(from)];
    *out = (struct batch){.expected = first->position};
    SLOT_SET_FOR_EACH (slot, from)
        if (follower->slots[slot].target == first->target &&
            position_equal(&follower->slots[slot].position, &first->position))
            slot_set_add(&out->slots, slot);
    slot_set_remove_all(from, &out->slots);
}

void follower_send(struct follower *follower, const struct batch *batch) {
    SLOT_SET_FOR_EACH (slot, &batch->slots) {
        struct followed_slot *followed = &follower->slots[slot];
        followed->position = batch->next;
        if (batch->replaces) followed->changed = batch->next.offset;
    }
    if (batch->replaces) slot_set_remove_all(&follower->doubtful, &batch->slots);
    follower->io.send(follower->io.arg, batch);
}

void follower_halt(struct follower *follower, struct slot_set slots) {
    struct batch batch;
    while (!slot_set_is_empty(&slots)) {
        follower_take_alike(follower, &slots, &batch);
        batch.next = batch.expected;
        batch.next.state = POSITION_HALTED;
        if (position_is_complete(&batch.expected, follower->link)) follower_send(follower, &batch);
    }
}

/* -- the stream -- */

static uint64_t time_at(const struct stream *stream, uint64_t offset) {
    uint64_t time_ms = 0;
    for (size_t i = 0; i < TIMES_MAX; i++)
        if (stream->times[i].offset <= offset) time_ms = max_u64(time_ms, stream->times[i].time_ms);
    return time_ms;
}

/* Reads whole units into the follower's effects, and returns the offset after them. */
static uint64_t read_effects(struct follower *follower, unsigned index, uint64_t from, uint64_t to,
                             uint64_t db) {
    follower->effects.redis_version =
        bytes_of_text(follower->omits_origin ? "" : follower->streams[index]->beat.redis_version);
    for (uint64_t len = BATCH_BYTES;; len *= 2) {
        struct bytes bytes =
            follower->io.read(follower->io.arg, index, from, min_u64(len, to - from));
        size_t used = effects_read(&follower->effects, bytes, (uint32_t)db);
        if (used > 0 || len >= to - from) return from + used;
    }
}

static void send_effects(struct follower *follower, struct slot_set slots, struct position next) {
    const struct effects *effects = &follower->effects;
    const struct effect *list = (const void *)effects->list.data;
    struct buffer text = {0};
    struct batch batch;
    while (!slot_set_is_empty(&slots)) {
        uint64_t db = 0;
        follower_take_alike(follower, &slots, &batch);
        buffer_clear(&text);
        for (size_t i = 0; i < effects->list.len / sizeof(*list); i++) {
            if (!slot_set_has(&batch.slots, list[i].slot)) continue;
            effects_select(&text, &db, list[i].db);
            buffer_append(&text, effects->text.data + list[i].begin, list[i].len);
            follower->slots[list[i].slot].changed = next.offset;
        }
        batch.next = next;
        if (next.time_ms == 0) batch.next.time_ms = batch.expected.time_ms;
        batch.effects = buffer_view(&text);
        if (next.offset != batch.expected.offset || next.history != batch.expected.history ||
            next.time_ms >= batch.expected.time_ms + IDLE_MS)
            follower_send(follower, &batch);
    }
    buffer_deinit(&text);
}

/* Invariant 1: only up to the heartbeat that has shown the slots to be stable. */
static void advance_slots(struct follower *follower, unsigned index, struct slot_set slots,
                          uint64_t offset, uint64_t db) {
    const struct stream *stream = follower->streams[index];
    uint64_t end = min_u64(stream->end, stream->beat.offset);
    for (unsigned i = 0; i < BATCHES_AHEAD && offset <= end && !slot_set_is_empty(&slots); i++) {
        struct position next = follower_position(follower, stream);
        next.offset = read_effects(follower, index, offset, end, db);
        next.db = db = follower->effects.db;
        next.time_ms = time_at(stream, next.offset);
        SLOT_SET_FOR_EACH (slot, &follower->effects.doubtful)
            if (slot_set_has(&slots, slot)) slot_set_add(&follower->doubtful, slot);
        slot_set_remove_all(&slots, &follower->effects.doubtful);
        send_effects(follower, slots, next);
        if (next.offset == offset || next.offset == end) return;
        offset = next.offset;
    }
}

static void advance_stream(struct follower *follower, unsigned index) {
    const struct stream *stream = follower->streams[index];
    uint64_t offsets[CLUSTER_SLOTS];
    struct slot_set left = {0};
    SLOT_SET_FOR_EACH (slot, &stream->beat.stable) {
        offsets[slot] = follower_resume_at(follower, stream, slot);
        if (follower->slots[slot].stream == index && follower_may_write(follower, slot) &&
            offsets[slot] != NO_OFFSET && offsets[slot] >= stream->begin &&
            !slot_set_has(&stream->copying, slot))
            slot_set_add(&left, slot);
    }
    SLOT_SET_FOR_EACH (first, &left) {
        struct slot_set alike = {0};
        uint64_t db = follower->slots[first].position.db;
        SLOT_SET_FOR_EACH (slot, &left)
            if (offsets[slot] == offsets[first] && follower->slots[slot].position.db == db)
                slot_set_add(&alike, slot);
        slot_set_remove_all(&left, &alike);
        advance_slots(follower, index, alike, offsets[first], db);
    }
}

void follower_advance(struct follower *follower) {
    follower_find_owners(follower);
    for (unsigned i = 0; i < follower->stream_count; i++)
        advance_stream(follower, i);
}

/* -- doubts -- */

/* Whether some primary goes on from the position's history, or has given its slots away. */
static bool is_continued(const struct follower *follower, const struct position *position) {
    for (unsigned i = 0; i < follower->stream_count; i++) {
        const struct stream *stream = follower->streams[i];
        uint64_t end = stream_find(stream, position->history);
        bool has_restarted = stream->beat.node == position->node && end < position->offset;
        if (end != 0 && !has_restarted &&
            (stream_is_live(follower, stream) || slot_set_is_empty(&stream->beat.owned)))
            return true;
    }
    return false;
}

/* Invariant 6. `has_all`: no slot of the primary can be continued. */
static bool has_lost_data(const struct follower *follower, const struct heartbeat *beat,
                          const struct position *position, bool has_all) {
    if (position->link != follower->link || position->keys == 0) return false;
    bool is_same_node = position->node == beat->node;
    bool is_emptied = (is_same_node && beat->started_empty_ms > position->time_ms) ||
                      ((is_same_node || has_all) && beat->keys < (position->keys + 1) / 2);
    return position->state == POSITION_HALTED || (is_emptied && !is_continued(follower, position));
}

enum copy_verdict follower_find_doubts(const struct follower *follower, unsigned index,
                                       struct slot_set *out) {
    const struct stream *stream = follower->streams[index];
    bool has_all = true;
    *out = (struct slot_set){0};
    if (!stream->is_open || !stream->beat.is_ok || !stream_is_live(follower, stream))
        return COPY_NOTHING;
    SLOT_SET_FOR_EACH (slot, &stream->beat.stable) {
        uint64_t offset = follower_resume_at(follower, stream, slot);
        has_all &= offset == NO_OFFSET;
        if ((offset == NO_OFFSET || offset < stream->begin) &&
            follower->slots[slot].stream == index && follower_may_write(follower, slot))
            slot_set_add(out, slot);
    }
    SLOT_SET_FOR_EACH (slot, out)
        if (has_lost_data(follower, &stream->beat, &follower->slots[slot].position, has_all))
            return COPY_HALT;
    return slot_set_is_empty(out) ? COPY_NOTHING : COPY_SLOTS;
}

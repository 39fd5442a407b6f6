/* What the standby gets next: the effects that follow a position, or else a copy. */
#include "server/base/minmax.h"
#include "tools/cluster/standby/core/follower.h"

enum {
    /* Of the stream. A node of the standby stands still while it applies a batch, but each
     * batch also costs time for every slot. */
    BATCH_BYTES = 768 << 10,
    /* For slots of one position in a round: their effects, and batches however short. */
    ROUND_BYTES = 8 * BATCH_BYTES,
    BATCHES_MAX = 128,
    FLUSH_KEYS = 32768, /* That a batch may delete, if the keys are spread evenly. */
    IDLE_MS = 250,      /* Without writes, the time of a position advances in such steps. */
    HOLD_MS = 2000,
};

void follower_see(struct follower *follower, unsigned slot, const struct position *position,
                  unsigned target) {
    struct followed_slot *followed = &follower->slots[slot];
    followed->target = position == NULL ? NO_INDEX : (uint16_t)target;
    if (position == NULL) return;
    if (!position_equal(position, &followed->position)) {
        if (followed->is_known && position_follower(position) != 0 &&
            position_follower(position) != follower->writer)
            followed->held_until_ms = follower->now_ms + HOLD_MS;
        followed->position = *position;
        followed->changed = position_last_write(position);
        slot_set_remove(&follower->doubtful, slot);
        slot_set_remove(&follower->refused, slot);
        slot_set_remove(&follower->stale, slot);
    }
    followed->is_known = true;
}

void follower_note_refusal(struct follower *follower, const struct slot_set *slots,
                           bool can_repeat) {
    if (!can_repeat) slot_set_add_all(&follower->doubtful, slots);
    if (!can_repeat) slot_set_add_all(&follower->refused, slots);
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
        .writer = (uint64_t)stream->beat.process << 32 | follower->writer,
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
    STANDBY_INVARIANT(5, batch->next.link == follower->link);
    SLOT_SET_FOR_EACH (slot, &batch->slots) {
        struct followed_slot *followed = &follower->slots[slot];
        bool is_halted = followed->position.state == POSITION_HALTED &&
                         followed->position.link == follower->link;
        STANDBY_INVARIANT(2, position_equal(&followed->position, &batch->expected));
        STANDBY_INVARIANT(6, !batch->replaces ||
                                 (!is_halted && !slot_set_has(&follower->suspects, slot)));
        followed->position = batch->next;
        if (batch->replaces) followed->changed = batch->next.offset;
        if (batch->replaces) followed->patch_tries = 0;
    }
    if (batch->replaces) {
        slot_set_remove_all(&follower->doubtful, &batch->slots);
        slot_set_remove_all(&follower->refused, &batch->slots);
        slot_set_remove_all(&follower->stale, &batch->slots);
    }
    follower->io.send(follower->io.arg, batch);
}

/* -- the stream -- */

/* The time of the last heartbeat that the offset includes, or 0. An earlier heartbeat may have a later
 * time, since the source's clock can be set back. */
static uint64_t time_at(const struct stream *stream, uint64_t offset) {
    for (uint64_t count = stream->beat_count; count-- > sub_or_zero(stream->beat_count, TIMES_MAX);)
        if (stream->times[count % TIMES_MAX].offset <= offset &&
            stream->times[count % TIMES_MAX].time_ms != 0)
            return stream->times[count % TIMES_MAX].time_ms;
    return 0;
}

struct reading {
    const struct stream *stream;
    uint64_t from;
};

/* The time of the first heartbeat that has counted the command. The command is no later than that. */
static uint64_t date_command(void *arg, size_t stream_end) {
    const struct reading *reading = arg;
    const struct stream *stream = reading->stream;
    uint64_t time_ms = stream->beat.time_ms;
    for (uint64_t count = stream->beat_count;
         count > sub_or_zero(stream->beat_count, TIMES_MAX) &&
         stream->times[(count - 1) % TIMES_MAX].offset >= reading->from + stream_end;
         count--)
        if (stream->times[(count - 1) % TIMES_MAX].time_ms != 0)
            time_ms = stream->times[(count - 1) % TIMES_MAX].time_ms;
    return time_ms;
}

uint64_t follower_read_effects(struct follower *follower, unsigned index, uint64_t from,
                               uint64_t to, uint64_t len, uint32_t db) {
    struct effects *effects = &follower->effects;
    struct reading reading = {follower->streams[index], from};
    size_t used = 0;
    effects->redis_version = bytes_of_text(reading.stream->beat.redis_version);
    effects->clock_ms = date_command;
    effects->clock_arg = &reading;
    for (;; len *= 2) {
        struct bytes bytes =
            follower->io.read(follower->io.arg, index, from, min_u64(len, to - from));
        used = effects_read(effects, bytes, db);
        if (used > 0 || len >= to - from) break;
    }
    effects->clock_ms = NULL;
    effects->clock_arg = NULL;
    return from + used;
}

/* A flush deletes keys one by one, and the standby's node stands still meanwhile. */
static void limit_flush(const struct stream *stream, struct batch *batch, struct slot_set *left) {
    uint64_t keys_per_slot = batch->expected.keys / (slot_set_count(&stream->beat.owned) + 1);
    uint64_t keys = 0;
    SLOT_SET_FOR_EACH (slot, &batch->slots) {
        if (keys > FLUSH_KEYS) {
            slot_set_remove(&batch->slots, slot);
            slot_set_add(left, slot);
        }
        keys += keys_per_slot;
    }
}

/* Appends the effects on these slots, which were read from the offset `from`. */
static void select_effects(struct follower *follower, const struct slot_set *slots, uint64_t from,
                           struct buffer *out) {
    const struct effects *effects = &follower->effects;
    const struct effect *list = (const void *)effects->list.data;
    uint64_t db = 0;
    for (size_t i = 0; i < effects->list.len / sizeof(*list); i++) {
        if (list[i].slot == EFFECT_ALL_SLOTS) {
            SLOT_SET_FOR_EACH (slot, slots)
                follower->slots[slot].changed = from + list[i].stream_end;
        } else if (slot_set_has(slots, list[i].slot)) {
            follower->slots[list[i].slot].changed = from + list[i].stream_end;
        } else {
            continue;
        }
        effects_select(out, &db, list[i].db);
        buffer_append(out, effects->text.data + list[i].begin, list[i].len);
    }
}

uint64_t follower_send_effects(struct follower *follower, unsigned index, struct slot_set slots,
                               uint64_t from, uint64_t to) {
    const struct stream *stream = follower->streams[index];
    struct position next = follower_position(follower, stream);
    next.offset = to;
    next.db = follower->effects.db;
    // Later heartbeats say nothing of a slot that has left.
    next.time_ms = slot_set_contains(&stream->beat.stable, &slots) ? time_at(stream, to) : 0;
    size_t written_len = effects_written_len(&follower->effects);
    struct buffer text = {0};
    struct batch batch;
    uint64_t sent = 0;
    while (!slot_set_is_empty(&slots)) {
        follower_take_alike(follower, &slots, &batch);
        if (follower->effects.has_flush) limit_flush(stream, &batch, &slots);
        buffer_clear(&text);
        select_effects(follower, &batch.slots, from, &text);
        uint64_t last_write = written_len > 0 ? from + written_len
                                              : min_u64(position_last_write(&batch.expected), from);
        batch.next = next;
        batch.next.db |= min_u64(next.offset - last_write, UINT32_MAX) << 32;
        if (next.time_ms == 0) batch.next.time_ms = batch.expected.time_ms;
        batch.effects = buffer_view(&text);
        sent += text.len;
        if (next.offset != batch.expected.offset || next.history != batch.expected.history ||
            batch.next.time_ms >= batch.expected.time_ms + IDLE_MS ||
            batch.next.time_ms + IDLE_MS <= batch.expected.time_ms)
            follower_send(follower, &batch);
    }
    buffer_deinit(&text);
    return sent;
}

/* Takes the slots that the effects do not describe out of `slots`. */
static void drop_doubtful(struct follower *follower, struct stream *stream,
                          struct slot_set *slots) {
    const struct effects *effects = &follower->effects;
    struct slot_set dropped = effects->doubtful;
    slot_set_add_all(&dropped, &effects->across);
    if (!slot_set_overlaps(slots, &dropped)) return;
    SLOT_SET_FOR_EACH (slot, &dropped) {
        bool can_patch = effects->is_of_one_server && !slot_set_has(&effects->doubtful, slot);
        if (slot_set_has(slots, slot))
            slot_set_add(can_patch ? &follower->stale : &follower->doubtful, slot);
    }
    slot_set_remove_all(slots, &dropped);
    memcpy(stream->cause, effects->cause, sizeof(stream->cause));
}

/* The slots have reached the move in their old stream, and have the same keys in the new one. */
static void change_streams(struct follower *follower, struct slot_set slots,
                           const struct lineage_entry *move) {
    const struct stream *to = follower_find_history(follower, move->history, move->offset);
    struct batch batch;
    SLOT_SET_FOR_EACH (slot, &slots)
        follower->slots[slot].changed = move->offset;
    while (!slot_set_is_empty(&slots)) {
        follower_take_alike(follower, &slots, &batch);
        STANDBY_INVARIANT(4, batch.expected.offset == move->parent_offset);
        batch.next = follower_position(follower, to);
        batch.next.offset = move->offset;
        batch.next.time_ms = batch.expected.time_ms;
        follower_send(follower, &batch);
    }
}

/* Invariant 1: up to the heartbeat that has shown the slots to be stable, or up to their next move.
 * Returns as follower_advance. */
static bool advance_slots(struct follower *follower, unsigned index, struct slot_set slots,
                          uint64_t offset) {
    struct stream *stream = follower->streams[index];
    const struct followed_slot *first = &follower->slots[slot_set_first(&slots)];
    const struct lineage_entry *move =
        first->move == NO_INDEX ? NULL : &follower->moves[first->move];
    uint64_t end = min_u64(stream->end, move != NULL ? move->parent_offset : stream->beat.offset);
    uint32_t db = position_db(&first->position);
    uint64_t budget = ROUND_BYTES;
    STANDBY_INVARIANT(1, move != NULL || slot_set_contains(&stream->beat.stable, &slots));
    for (unsigned i = 0; i < BATCHES_MAX && budget > 0 && offset <= end; i++) {
        uint64_t from = offset;
        offset = follower_read_effects(follower, index, from, end, BATCH_BYTES, db);
        db = follower->effects.db;
        drop_doubtful(follower, stream, &slots);
        budget = sub_or_zero(budget, follower_send_effects(follower, index, slots, from, offset));
        if (offset == from || offset == end || slot_set_is_empty(&slots)) break;
    }
    if (move != NULL && offset == move->parent_offset) change_streams(follower, slots, move);
    return budget > 0;
}

static bool is_fed_by(const struct follower *follower, unsigned slot, unsigned index) {
    const struct followed_slot *followed = &follower->slots[slot];
    if (followed->move == NO_INDEX) return followed->stream == index;
    const struct lineage_entry *move = &follower->moves[followed->move];
    return follower_find_history(follower, move->parent, move->parent_offset) ==
           follower->streams[index];
}

static bool advance_stream(struct follower *follower, unsigned index) {
    const struct stream *stream = follower->streams[index];
    uint64_t offsets[CLUSTER_SLOTS];
    bool is_current = true;
    struct slot_set left = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!is_fed_by(follower, slot, index) || !follower_may_write(follower, slot) ||
            slot_set_has(&follower->stale, slot))
            continue;
        offsets[slot] = follower_resume_at(follower, stream, slot);
        if (offsets[slot] != NO_OFFSET && offsets[slot] >= stream->begin) slot_set_add(&left, slot);
    }
    SLOT_SET_FOR_EACH (first, &left) {
        const struct followed_slot *model = &follower->slots[first];
        struct slot_set alike = {0};
        SLOT_SET_FOR_EACH (slot, &left)
            if (offsets[slot] == offsets[first] && follower->slots[slot].move == model->move &&
                position_db(&follower->slots[slot].position) == position_db(&model->position))
                slot_set_add(&alike, slot);
        slot_set_remove_all(&left, &alike);
        is_current &= advance_slots(follower, index, alike, offsets[first]);
    }
    return is_current;
}

bool follower_advance(struct follower *follower) {
    bool is_current = true;
    follower_find_owners(follower);
    follower_patch(follower);
    for (unsigned i = 0; i < follower->stream_count; i++)
        is_current &= advance_stream(follower, i);
    return is_current;
}

/* -- doubts -- */

struct slot_set follower_find_doubts(const struct follower *follower, unsigned index) {
    const struct stream *stream = follower->streams[index];
    struct slot_set slots = {0};
    if (!stream->is_open || !stream_serves(follower, stream)) return slots;
    bool has_suspects = slot_set_overlaps(&follower->suspects, &stream->beat.owned);
    uint64_t reach = stream_reach(follower, stream);
    SLOT_SET_FOR_EACH (slot, &stream->beat.stable) {
        const struct followed_slot *followed = &follower->slots[slot];
        uint64_t offset = follower_resume_at(follower, stream, slot);
        bool is_complete = position_is_complete(&followed->position, follower->link);
        // The keys of a slot without a position may be the last copy, too.
        bool is_kept = is_complete ? followed->position.state == POSITION_HALTED ||
                                         slot_set_has(&follower->suspects, slot)
                                   : has_suspects;
        if ((offset == NO_OFFSET || offset < reach) && followed->stream == index &&
            followed->move == NO_INDEX && follower_may_write(follower, slot) && !is_kept)
            slot_set_add(&slots, slot);
    }
    return slots;
}

/* NULL: the stream's `cause` says it. */
static const char *explain(const struct follower *follower, const struct stream *stream,
                           unsigned slot) {
    const struct position *position = &follower->slots[slot].position;
    if (position->link != follower->link || position->state == POSITION_NONE)
        return "first copy, or moved by key at the standby";
    if (position->state == POSITION_PARTIAL) return "incomplete at the standby";
    if (position->history == 0) return "a loss at the source was accepted";
    if (slot_set_has(&follower->refused, slot)) return "the standby has refused their writes";
    if (slot_set_has(&follower->doubtful, slot)) return NULL;
    if (follower_resume_at(follower, stream, slot) != NO_OFFSET)
        return "their next writes are neither in --cluster-buffer nor in the source's backlog";
    if (stream_find(stream, position->history) != 0) return "a failover has taken back writes";
    return position->node == stream->beat.node ? "the source has begun a new history"
                                               : "they have another owner at the source";
}

void follower_explain_doubts(const struct follower *follower, unsigned index,
                             const struct slot_set *slots, struct buffer *out) {
    const struct stream *stream = follower->streams[index];
    struct slot_set left = *slots;
    SLOT_SET_FOR_EACH (first, &left) {
        const char *reason = explain(follower, stream, first);
        SLOT_SET_FOR_EACH (slot, &left)
            if (explain(follower, stream, slot) == reason) slot_set_remove(&left, slot);
        if (out->len > 0) buffer_append_text(out, "; ");
        if (reason != NULL)
            buffer_append_text(out, reason);
        else
            buffer_append_format(out, "the stream has %s", stream->cause);
    }
}

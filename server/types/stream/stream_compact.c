/* Moves the parts of a stream. The pointers to update: the tree points to its nodes; the group and
 * one of its consumers to a pending entry; a pending entry to its consumer. The names of groups and
 * consumers follow them in memory. */
#include "server/structs/pointer_leaf.h"
#include "server/types/stream/stream_internal.h"

/* A consumer with more pending entries does not move: updating them all would take long, and it is
 * small compared with them. */
enum { PENDING_TOLD_MAX = 256 };

/* place[0]: rank of the next entry; 0 again after the last. */
static bool compact_pel(struct stream_pel *pel, struct save_walk *walk, struct mem_mover *mover,
                        const struct leaf_compactor *compactor) {
    if (pel->tree == NULL) return true;
    if (walk->place[0] == 0) pel->tree = leaf_tree_compact(pel->tree, mover);
    if (!leaf_tree_compact_leaves(pel->tree, &walk->place[0], mover, compactor)) return false;
    walk->place[0] = 0;
    return true;
}

struct pending_mover {
    struct mem_mover *mover;
    struct stream_group *group;
};

/* Moves a leaf of the group's pending entries, and the entries that it points to. */
static uint32_t compact_pending(void *arg, struct leaf_place *place, uint32_t first) {
    struct mem_mover *mover = ((struct pending_mover *)arg)->mover;
    struct stream_group *group = ((struct pending_mover *)arg)->group;
    struct packed_pointer *leaf = leaf_place_leaf(place);
    if (first == 0) leaf = mem_mover_compact(mover, leaf);
    leaf_tree_set_leaf(place, leaf);
    uint32_t count = leaf_place_count(place);
    uint32_t index = first;
    do {
        struct stream_pending *pending = pointer_leaf_get(leaf, index);
        if (!mem_mover_wants(mover, pending)) continue;
        struct stream_pel_cursor held = {.has = false};
        if (pending->consumer != NULL) stream_pel_seek(&pending->consumer->pel, pending->id, &held);
        struct stream_pel_cursor queued = {.has = false};
        const struct stream_pel *queue = stream_queue_of(group, pending);
        if (queue != NULL) stream_pel_seek(queue, stream_pel_key(queue, pending), &queued);
        pending = mem_mover_move(mover, pending);
        if (queued.has) stream_pel_moved(&queued, pending);
        pointer_leaf_set(leaf, index, pending);
        if (held.has) stream_pel_moved(&held, pending);
    } while (++index < count && !mem_mover_is_spent(mover));
    return index;
}

static struct stream_consumer *compact_consumer(struct stream_consumer *consumer,
                                                struct mem_mover *mover) {
    if (stream_pel_count(&consumer->pel) > PENDING_TOLD_MAX || !mem_mover_wants(mover, consumer))
        return consumer;
    consumer = mem_mover_move(mover, consumer);
    consumer->name.data = (const uint8_t *)(consumer + 1);
    struct stream_pel_cursor cursor;
    for (stream_pel_seek(&consumer->pel, STREAM_ID_MIN, &cursor); cursor.has;
         stream_pel_next(&cursor))
        stream_pel_at(&cursor)->consumer = consumer;
    return consumer;
}

static struct stream_group *compact_group_head(struct stream_group *group,
                                               struct mem_mover *mover) {
    group = mem_mover_compact(mover, group);
    group->name.data = (const uint8_t *)(group + 1);
    group->consumers = mem_mover_compact(mover, group->consumers);
    return group;
}

/* The items of a group are itself, its pending entries, its two lists by time, and each of its consumers. */
enum { ITEM_HEAD, ITEM_PENDING, ITEM_RELEASED, ITEM_DELIVERED, ITEM_CONSUMERS };

static bool compact_group(struct stream_group **inout_group, struct save_walk *walk,
                          struct mem_mover *mover) {
    if (walk->item == ITEM_HEAD) {
        *inout_group = compact_group_head(*inout_group, mover);
        *walk = (struct save_walk){walk->stage, walk->group, ITEM_PENDING, {0}};
    }
    struct stream_group *group = *inout_group;
    if (walk->item == ITEM_PENDING) {
        struct pending_mover arg = {mover, group};
        const struct leaf_compactor entries = {compact_pending, &arg};
        if (!compact_pel(&group->pel, walk, mover, &entries)) return false;
        walk->item++;
    }
    for (; walk->item < ITEM_CONSUMERS; walk->item++) {
        struct stream_pel *queue =
            walk->item == ITEM_RELEASED ? &group->released : &group->delivered;
        if (!compact_pel(queue, walk, mover, NULL)) return false;
    }
    while (walk->item - ITEM_CONSUMERS < group->consumer_count) {
        struct stream_consumer **consumer = &group->consumers[walk->item - ITEM_CONSUMERS];
        if (walk->place[0] == 0) *consumer = compact_consumer(*consumer, mover);
        if (!compact_pel(&(*consumer)->pel, walk, mover, NULL)) return false;
        walk->item++;
        if (mem_mover_is_spent(mover)) return false;
    }
    return true;
}

static void compact_message(struct stream_producer *producer, uint32_t age,
                            struct mem_mover *mover) {
    struct stream_message *message = producer->by_age[age];
    if (!mem_mover_wants(mover, message)) return;
    bool is_there;
    uint32_t at = stream_names_find(producer->by_name, producer->count, message->name, &is_there);
    producer->by_age[age] = producer->by_name[at] =
        stream_named_move(mover, message, sizeof(*message));
}

/* `group` is the index of a producer, `item` that of its next message. */
static bool compact_producers(struct stream *stream, struct save_walk *walk,
                              struct mem_mover *mover) {
    if (stream->producers == NULL) return true;
    if (walk->group == 0 && walk->item == 0) {
        stream->producers = mem_mover_compact(mover, stream->producers);
        stream->producers->items = mem_mover_compact(mover, stream->producers->items);
    }
    for (; walk->group < stream->producers->count; walk->group++, walk->item = 0) {
        struct stream_producer **producer = &stream->producers->items[walk->group];
        if (walk->item == 0) {
            if (mem_mover_wants(mover, *producer))
                *producer = stream_named_move(mover, *producer, sizeof(**producer));
            (*producer)->by_age = mem_mover_compact(mover, (*producer)->by_age);
            (*producer)->by_name = mem_mover_compact(mover, (*producer)->by_name);
        }
        while (walk->item < (*producer)->count) {
            compact_message(*producer, walk->item++, mover);
            if (mem_mover_is_spent(mover)) return false;
        }
    }
    return true;
}

static uint32_t compact_node(void *mover, struct leaf_place *place, uint32_t first) {
    (void)first;
    void *node = leaf_place_leaf(place);
    size_t tag = compressed_is_block(node) ? COMPRESSED_BLOCK_TAG : 0;
    uint8_t *memory = mem_mover_compact(mover, compressed_block_memory(node));
    leaf_tree_set_leaf(place, memory + tag);
    return leaf_place_count(place);
}

static struct stream *move_head(struct stream *stream, struct mem_mover *mover) {
    stream = mem_mover_move(mover, stream);
    for (uint32_t i = 0; i < stream->group_count; i++)
        stream->groups[i]->stream = stream;
    return stream;
}

enum compact_stage { COMPACT_NODES, COMPACT_PRODUCERS, COMPACT_GROUPS };

/* For nodes, place[0] is the rank of the next entry. */
bool stream_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    struct stream *stream = stream_of(record);
    if (walk->stage == COMPACT_NODES) {
        if (walk->place[0] == 0) {
            if (mem_mover_wants(mover, stream)) stream = move_head(stream, mover);
            record_set_pointer(record, stream);
            stream->nodes = leaf_tree_compact(stream->nodes, mover);
            stream->groups = mem_mover_compact(mover, stream->groups);
        }
        const struct leaf_compactor nodes = {compact_node, mover};
        if (!leaf_tree_compact_leaves(stream->nodes, &walk->place[0], mover, &nodes)) return false;
        *walk = (struct save_walk){.stage = COMPACT_PRODUCERS};
    }
    if (walk->stage == COMPACT_PRODUCERS) {
        if (!compact_producers(stream, walk, mover)) return false;
        *walk = (struct save_walk){.stage = COMPACT_GROUPS};
    }
    while (walk->group < stream->group_count) {
        if (!compact_group(&stream->groups[walk->group], walk, mover)) return false;
        walk->group++;
        walk->item = ITEM_HEAD;
        if (mem_mover_is_spent(mover)) break;
    }
    return walk->group >= stream->group_count;
}

/* -- compression -- */

struct recoding {
    struct recoder *recoder;
    uint64_t len; /* Of the stream. */
};

static uint32_t recode_node(void *arg, struct leaf_place *place, uint32_t first) {
    (void)first;
    const struct recoding *recoding = arg;
    void *node = leaf_place_leaf(place);
    uint32_t count = leaf_place_count(place);
    struct piece_form piece = {.is_compressed = compressed_is_block(node)};
    piece.bytes =
        piece.is_compressed ? compressed_block_stored(node) : bytes_of(node, listpack_bytes(node));
    uint64_t rank = leaf_place_rank(place);
    if (recoder_offer(recoding->recoder, piece, rank == 0 || rank + count == recoding->len,
                      &piece)) {
        leaf_tree_set_leaf(place, piece.is_compressed ? compressed_block_create(piece.bytes)
                                                      : listpack_copy(piece.bytes.data));
        stream_node_free(node);
    }
    return count;
}

/* place[0]: rank of the next entry. */
bool stream_recode(struct record **inout_record, struct save_walk *walk, struct recoder *recoder) {
    struct stream *stream = stream_of(*inout_record);
    struct recoding recoding = {recoder, stream_len(stream)};
    const struct leaf_compactor nodes = {recode_node, &recoding};
    return leaf_tree_compact_leaves(stream->nodes, &walk->place[0], recoder->mover, &nodes);
}

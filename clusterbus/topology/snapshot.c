/* The topology as bytes.
 *
 *   head     version (1), phase (1), epoch (8), index of the last FORGET (8)
 *   shards   count (2); id (40), has a primary (1), [its id (40)], term (8), config epoch (8),
 *            version (8), version of the slots (8), is confirming (1)
 *   members  count (2); id (40), shard (2), standing (1), incarnation (8), [position (16)]
 *   owners   for each run of slots its length (2) and its shard (2)
 *   moves    count (2); id (8), kind (1), source (2), target (2), slots
 *   shared   the shared state (shared_state.h), if there is one
 *
 * The version also stands for the encoding of entries and for the rules: a log has one for life.
 */
#include "clusterbus/topology/shared_state.h"
#include "clusterbus/topology/topology_internal.h"

#define VERSION 1u

static void write_shard(const struct topology_shard *shard, struct buffer *out) {
    codec_write_node(out, &shard->id);
    codec_write(out, 1, !node_id_is_zero(&shard->primary));
    if (!node_id_is_zero(&shard->primary)) codec_write_node(out, &shard->primary);
    codec_write(out, 8, shard->term);
    codec_write(out, 8, shard->config_epoch);
    codec_write(out, 8, shard->version);
    codec_write(out, 8, shard->slots_version);
    codec_write(out, 1, shard->is_confirming);
}

static void read_shard(struct codec_reader *reader, struct topology *topology) {
    struct topology_shard shard = {.id = codec_read_node(reader)};
    if (codec_read_bool(reader)) shard.primary = codec_read_node(reader);
    shard.term = codec_read_counter(reader);
    shard.config_epoch = codec_read_counter(reader);
    shard.version = codec_read_counter(reader);
    shard.slots_version = codec_read_counter(reader);
    shard.is_confirming = codec_read_bool(reader);
    topology_add_shard(topology, &shard);
}

static void write_member(const struct topology_member *member, struct buffer *out) {
    codec_write_node(out, &member->id);
    codec_write(out, 2, member->shard);
    codec_write(out, 1, member->standing);
    codec_write(out, 8, member->incarnation);
    if (member->standing != TOPOLOGY_RESTARTED) return;
    codec_write(out, 8, member->position.term);
    codec_write(out, 8, member->position.offset);
}

static void read_member(struct codec_reader *reader, struct topology *topology) {
    struct topology_member member = {.id = codec_read_node(reader)};
    member.shard = (uint16_t)codec_read(reader, 2, UINT16_MAX);
    member.standing = (enum topology_standing)codec_read(reader, 1, TOPOLOGY_RESTARTED);
    member.incarnation = codec_read_u64(reader);
    if (member.standing == TOPOLOGY_RESTARTED) {
        member.position.term = codec_read_counter(reader);
        member.position.offset = codec_read_u64(reader);
    }
    uint32_t count = topology->member_count;
    codec_require(reader,
                  count == 0 || node_id_compare(&topology->members[count - 1].id, &member.id) < 0);
    topology_insert_member(topology, &member);
}

static void write_owners(const struct topology *topology, struct buffer *out) {
    uint32_t start = 0;
    for (uint32_t end = 1; end <= TOPOLOGY_SLOT_COUNT; end++) {
        if (end < TOPOLOGY_SLOT_COUNT && topology->owners[end] == topology->owners[start]) continue;
        codec_write(out, 2, end - start);
        codec_write(out, 2, topology->owners[start]);
        start = end;
    }
}

static void read_owners(struct codec_reader *reader, struct topology *topology) {
    for (uint32_t slot = 0; slot < TOPOLOGY_SLOT_COUNT && !reader->is_bad;) {
        uint64_t length = codec_read(reader, 2, TOPOLOGY_SLOT_COUNT - slot);
        uint16_t shard = (uint16_t)codec_read(reader, 2, UINT16_MAX);
        codec_require(reader, length > 0 && (slot == 0 || topology->owners[slot - 1] != shard));
        codec_require(reader, shard < topology->shard_count || shard == TOPOLOGY_NO_SHARD);
        for (; length > 0; length--)
            topology->owners[slot++] = shard;
    }
}

static void write_move(const struct topology_move *move, struct buffer *out) {
    codec_write(out, 8, move->id);
    codec_write(out, 1, move->kind);
    codec_write(out, 2, move->source);
    codec_write(out, 2, move->target);
    slot_set_encode(&move->slots, out);
}

static void read_move(struct codec_reader *reader, struct topology *topology) {
    struct topology_move move = {.id = codec_read_counter(reader)};
    move.kind = (enum topology_move_kind)codec_read(reader, 1, TOPOLOGY_WHOLE);
    move.source = (uint16_t)codec_read(reader, 2, UINT16_MAX);
    move.target = (uint16_t)codec_read(reader, 2, UINT16_MAX);
    slot_set_decode(reader, &move.slots);
    topology_add_move(topology, &move);
}

void topology_encode(const struct topology *topology, struct buffer *out) {
    codec_write(out, 1, VERSION);
    codec_write(out, 1, topology->phase);
    codec_write(out, 8, topology->epoch);
    codec_write(out, 8, topology->forgotten_at);
    codec_write(out, 2, topology->shard_count);
    for (uint32_t i = 0; i < topology->shard_count; i++)
        write_shard(&topology->shards[i], out);
    codec_write(out, 2, topology->member_count);
    for (uint32_t i = 0; i < topology->member_count; i++)
        write_member(&topology->members[i], out);
    write_owners(topology, out);
    codec_write(out, 2, topology->move_count);
    for (uint32_t i = 0; i < topology->move_count; i++)
        write_move(&topology->moves[i], out);
    buffer_append_bytes(out, buffer_view(&topology->shared));
}

static void read_list(struct codec_reader *reader, struct topology *topology, uint32_t max_count,
                      void (*read_item)(struct codec_reader *, struct topology *)) {
    for (uint64_t left = codec_read(reader, 2, max_count); left > 0 && !reader->is_bad; left--)
        read_item(reader, topology);
}

static void read_shared(struct codec_reader *reader, struct topology *topology) {
    struct shared_state state;
    struct bytes bytes = codec_read_bytes(reader, reader->rest.len);
    codec_require(reader, shared_state_decode(bytes, &state) == STATUS_OK);
    if (state.version != 0) buffer_append_bytes(&topology->shared, bytes);
    topology->shared_version = state.version;
}

enum status topology_decode(struct bytes bytes, struct topology **out_topology) {
    struct codec_reader reader = {.rest = bytes};
    if (codec_read(&reader, 1, UINT8_MAX) != VERSION)
        return reader.is_bad ? STATUS_BAD_FORMAT : STATUS_UNSUPPORTED;
    struct topology *topology = topology_create_empty();
    topology->phase = (enum topology_phase)codec_read(&reader, 1, TOPOLOGY_ENDED);
    topology->epoch = codec_read_counter(&reader);
    topology->forgotten_at = codec_read_counter(&reader);
    read_list(&reader, topology, TOPOLOGY_MEMBERS_MAX, read_shard);
    read_list(&reader, topology, TOPOLOGY_MEMBERS_MAX, read_member);
    read_owners(&reader, topology);
    read_list(&reader, topology, TOPOLOGY_MOVES_MAX, read_move);
    read_shared(&reader, topology);
    if (!codec_is_done(&reader) || !topology_is_consistent(topology)) {
        topology_destroy(topology);
        return STATUS_BAD_FORMAT;
    }
    *out_topology = topology;
    return STATUS_OK;
}

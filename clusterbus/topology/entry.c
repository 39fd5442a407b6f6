#include "clusterbus/topology/entry.h"

enum field { OTHER = 1, SLOTS = 2, FLAG = 4, MOVE = 8, FILES = 16, CHANGE = 32 };

static const struct {
    const char *name;
    uint8_t fields;
} kinds[TOPOLOGY_ENTRY_KIND_COUNT] = {
    [TOPOLOGY_READY] = {"READY", 0},
    [TOPOLOGY_END] = {"END", 0},
    [TOPOLOGY_ADMIT] = {"ADMIT", OTHER},
    [TOPOLOGY_FORGET] = {"FORGET", 0},
    [TOPOLOGY_REPLICATE] = {"REPLICATE", OTHER},
    [TOPOLOGY_NEW_SHARD] = {"NEW_SHARD", OTHER | FLAG},
    [TOPOLOGY_RESTART] = {"RESTART", FILES},
    [TOPOLOGY_ELECT] = {"ELECT", FLAG | FILES},
    [TOPOLOGY_ADD_IN_SYNC] = {"ADD_IN_SYNC", OTHER},
    [TOPOLOGY_REMOVE_IN_SYNC] = {"REMOVE_IN_SYNC", OTHER},
    [TOPOLOGY_SET_CONFIRMING] = {"SET_CONFIRMING", FLAG},
    [TOPOLOGY_BUMP_EPOCH] = {"BUMP_EPOCH", 0},
    [TOPOLOGY_ADD_SLOTS] = {"ADD_SLOTS", SLOTS},
    [TOPOLOGY_DELETE_SLOTS] = {"DELETE_SLOTS", SLOTS},
    [TOPOLOGY_ASSIGN_SLOTS] = {"ASSIGN_SLOTS", OTHER | SLOTS},
    [TOPOLOGY_SET_MIGRATING] = {"SET_MIGRATING", OTHER | SLOTS},
    [TOPOLOGY_SET_IMPORTING] = {"SET_IMPORTING", OTHER | SLOTS},
    [TOPOLOGY_SET_STABLE] = {"SET_STABLE", SLOTS},
    [TOPOLOGY_BEGIN_MOVE] = {"BEGIN_MOVE", OTHER | SLOTS},
    [TOPOLOGY_COMMIT_MOVE] = {"COMMIT_MOVE", MOVE},
    [TOPOLOGY_ABORT_MOVE] = {"ABORT_MOVE", MOVE},
    [TOPOLOGY_SHARE] = {"SHARE", CHANGE},
};

const char *topology_entry_kind_text(enum topology_entry_kind kind) {
    return kinds[kind].name;
}

bool topology_entry_names_other(enum topology_entry_kind kind) {
    return (kinds[kind].fields & OTHER) != 0 && kind != TOPOLOGY_ADMIT &&
           kind != TOPOLOGY_NEW_SHARD;
}

void topology_entry_encode(const struct topology_entry *entry, struct buffer *out) {
    unsigned fields = kinds[entry->kind].fields;
    codec_write(out, 1, entry->kind);
    codec_write(out, 8, entry->request_id);
    codec_write(out, 8, entry->seen_index);
    codec_write_node(out, &entry->node);
    codec_write(out, 8, entry->incarnation);
    if (fields & OTHER) codec_write_node(out, &entry->other);
    if (fields & SLOTS) slot_set_encode(&entry->slots, out);
    if (fields & FLAG) codec_write(out, 1, entry->flag);
    if (fields & MOVE) codec_write(out, 8, entry->move_id);
    if (fields & FILES) {
        codec_write(out, 8, entry->complete_for);
        codec_write(out, 8, entry->position.term);
        codec_write(out, 8, entry->position.offset);
    }
    if (fields & CHANGE) codec_write_string(out, entry->change);
}

enum status topology_entry_decode(struct bytes bytes, struct topology_entry *out_entry) {
    struct codec_reader reader = {.rest = bytes};
    struct topology_entry entry = {0};
    entry.kind = (enum topology_entry_kind)codec_read(&reader, 1, TOPOLOGY_ENTRY_KIND_COUNT - 1);
    entry.request_id = codec_read_u64(&reader);
    entry.seen_index = codec_read_counter(&reader);
    entry.node = codec_read_node(&reader);
    entry.incarnation = codec_read_u64(&reader);
    unsigned fields = kinds[entry.kind].fields;
    if (fields & OTHER) entry.other = codec_read_node(&reader);
    if (fields & SLOTS) slot_set_decode(&reader, &entry.slots);
    if (fields & FLAG) entry.flag = codec_read_bool(&reader);
    if (fields & MOVE) entry.move_id = codec_read_counter(&reader);
    if (fields & FILES) {
        entry.complete_for = codec_read_u64(&reader);
        entry.position.term = codec_read_counter(&reader);
        entry.position.offset = codec_read_u64(&reader);
    }
    if (fields & CHANGE) entry.change = codec_read_string(&reader, UINT32_MAX);
    if (!codec_is_done(&reader)) return STATUS_BAD_FORMAT;
    *out_entry = entry;
    return STATUS_OK;
}

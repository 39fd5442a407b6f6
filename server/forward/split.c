/* Splits MGET, MSET, DEL and the like. The keys of one node stay together, so that they are read or
 * written at one moment. A part is divided further only when a slot move has parted its keys. */
#include <stdlib.h>

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/forward/pipeline_internal.h"

struct split_key {
    uint32_t group; /* Equal for the keys of one part. */
    uint32_t index;
    uint32_t place; /* In the client's command. */
    uint16_t slot;
};

struct split {
    struct forwarded part; /* What the parts have in common. */
    const struct bytes *argv;
    uint32_t step;          /* Arguments for each key. */
    struct split_key *keys; /* Sorted by part. */
    uint32_t key_count;
};

static int compare_keys(const void *a, const void *b) {
    const struct split_key *left = a;
    const struct split_key *right = b;
    if (left->group != right->group) return left->group < right->group ? -1 : 1;
    return (left->index > right->index) - (left->index < right->index);
}

/* By owner. If a single owner has declined them, the open slot is set apart. Without one, this node's
 * view is outdated, and halving the slots finds those that have left. */
static void group_keys(struct split *split, struct forward_worker *worker, unsigned open_slot) {
    const struct cluster *cluster = worker->forward->modules->cluster;
    const uint16_t *shards;
    uint32_t shard_count = nodes_find_shards(worker, &shards);
    struct split_key *keys = split->keys;
    unsigned lowest = SLOT_COUNT;
    unsigned highest = 0;
    bool has_one_owner = true;
    bool has_open_slot = false;
    for (uint32_t i = 0; i < split->key_count; i++) {
        const struct node_id *owner = cluster_slot_owner(cluster, keys[i].slot);
        while (keys[i].group < shard_count &&
               cluster_slot_owner(cluster, shards[keys[i].group]) != owner)
            keys[i].group++;
        has_one_owner &= keys[i].group == keys[0].group;
        has_open_slot |= keys[i].slot == open_slot;
        if (keys[i].slot < lowest) lowest = keys[i].slot;
        if (keys[i].slot > highest) highest = keys[i].slot;
    }
    bool is_declined = split->part.kept != NULL;
    for (uint32_t i = 0; is_declined && has_one_owner && i < split->key_count; i++)
        keys[i].group =
            has_open_slot ? keys[i].slot != open_slot : keys[i].slot > (lowest + highest) / 2;
    qsort(keys, split->key_count, sizeof(*keys), compare_keys);
}

static bool begins_part(const struct split *split, uint32_t at) {
    return at == 0 || at == split->key_count || split->keys[at].group != split->keys[at - 1].group;
}

/* Parts are numbered in the order of their replies. The new ones replace the next that is due. */
static void renumber(const struct split *split, struct merge *merge) {
    uint32_t added = 0;
    for (uint32_t i = 1; i < split->key_count; i++)
        added += begins_part(split, i);
    for (uint32_t i = 0; i < merge->key_count; i++) {
        if (merge->parts[i] > merge->part_count) merge->parts[i] += added;
    }
    for (uint32_t i = 0, number = merge->part_count; i < split->key_count; i++) {
        number += i > 0 && begins_part(split, i);
        merge->parts[split->keys[i].place] = number;
    }
}

/* The caller frees the keys. */
static struct split plan(struct pipeline *pipeline, const struct forwarded *command,
                         const struct bytes *argv, uint32_t argc, unsigned open_slot) {
    uint32_t count = 1 + command->slot_count;
    struct split split = {*command, argv, (argc - 1 - command->policy->shared_words) / count,
                          ledger_alloc(LEDGER_CLIENTS, count * sizeof(struct split_key)), count};
    struct merge *merge =
        command->merge != NULL ? command->merge : pipeline_merge_create(pipeline, command, count);
    for (uint32_t i = 0, place = 0; i < count; i++, place++) {
        while (merge->parts[place] != merge->part_count)
            place++;
        split.keys[i] = (struct split_key){
            .index = i, .place = place, .slot = i == 0 ? command->slot : command->slots[i - 1]};
    }
    group_keys(&split, pipeline->worker, open_slot);
    renumber(&split, merge);
    split.part.kind = KIND_PART;
    split.part.merge = merge;
    split.part.kept = NULL;
    split.part.slots = NULL;
    split.part.slot_count = 0;
    return split;
}

/* The part with the keys from `first` to before `end`. Its request replaces the contents of `out`. */
static struct forwarded make_part(const struct split *split, uint32_t first, uint32_t end,
                                  struct buffer *out) {
    struct forwarded part = split->part;
    bool has_one_slot = true;
    part.slot = split->keys[first].slot;
    buffer_clear(out);
    bool is_probe = part.round == ROUND_PROBE;
    uint32_t shared = part.policy->shared_words;
    buffer_append_format(out, "*%u\r\n", (is_probe ? 2 : 1) + (end - first) * split->step + shared);
    if (is_probe) request_append_word(out, BYTES_LITERAL(PROBE_WRITE));
    request_append_word(out, split->argv[0]);
    for (uint32_t i = first; i < end; i++) {
        has_one_slot &= split->keys[i].slot == part.slot;
        for (uint32_t word = 0; word < split->step; word++)
            request_append_word(out, split->argv[1 + split->keys[i].index * split->step + word]);
    }
    for (uint32_t word = 0; word < shared; word++)
        request_append_word(out, split->argv[1 + split->key_count * split->step + word]);
    if (has_one_slot) return part;
    part.slots = ledger_alloc(LEDGER_CLIENTS, (end - first) * sizeof(*part.slots));
    for (uint32_t i = first + 1; i < end; i++)
        part.slots[part.slot_count++] = split->keys[i].slot;
    return part;
}

void split_add(struct pipeline *pipeline, const struct forwarded *command, const struct bytes *argv,
               uint32_t argc) {
    const struct split split = plan(pipeline, command, argv, argc, SLOT_COUNT);
    struct forwarded merge = forwarded_merge_of(&split.part);
    merge.slot = command->slot; // For the round after a probe.
    merge.slots = command->slots;
    merge.slot_count = command->slot_count;
    struct buffer request = {.account = LEDGER_CLIENTS};
    for (uint32_t first = 0, end = 1; end <= split.key_count; end++) {
        if (!begins_part(&split, end)) continue;
        const struct forwarded part = make_part(&split, first, end, &request);
        pipeline_add(pipeline, &part, buffer_view(&request));
        first = end;
    }
    pipeline_add(pipeline, &merge, BYTES_LITERAL(""));
    buffer_deinit(&request);
    ledger_free(LEDGER_CLIENTS, split.keys);
}

void split_first(struct pipeline *pipeline, unsigned open_slot) {
    const struct forwarded command = *pipeline_at(pipeline, 0);
    struct request whole = {0};
    bool is_parsed = forward_parse(bytes_of(command.kept, command.len), &whole);
    ASSERT(is_parsed);
    uint32_t skipped = command.round == ROUND_PROBE;
    const struct split split =
        plan(pipeline, &command, whole.argv + skipped, whole.argc - skipped, open_slot);
    const struct forwarded merge = forwarded_merge_of(&split.part);
    pipeline_at(pipeline, 0)->kept = NULL; // The arguments lie in it.
    pipeline->kept_count--;
    pipeline_remove_first(pipeline);
    if (command.merge == NULL) pipeline_add_first(pipeline, &merge, BYTES_LITERAL(""));
    struct buffer request = {.account = LEDGER_CLIENTS};
    for (uint32_t end = split.key_count, first = end; first-- > 0;) {
        if (!begins_part(&split, first)) continue;
        const struct forwarded part = make_part(&split, first, end, &request);
        pipeline_add_first(pipeline, &part, buffer_view(&request));
        end = first;
    }
    buffer_deinit(&request);
    request_deinit(&whole);
    ledger_free(LEDGER_CLIENTS, split.keys);
    ledger_free(LEDGER_CLIENTS, command.kept);
}

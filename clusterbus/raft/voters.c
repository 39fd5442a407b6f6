#include "clusterbus/raft/voters.h"

#define HAS_WEIGHTS 0x80u /* In the count's byte. */

int raft_voters_find(const struct raft_voters *voters, const struct node_id *node) {
    for (uint32_t i = 0; i < voters->count; i++)
        if (node_id_equal(&voters->ids[i].node, node)) return (int)i;
    return -1;
}

bool raft_voters_has(const struct raft_voters *voters, const struct raft_id *id) {
    int at = raft_voters_find(voters, &id->node);
    return at >= 0 && voters->ids[at].file_id == id->file_id;
}

uint8_t raft_voters_weight_of(const struct raft_voters *voters, const struct raft_id *id) {
    return raft_voters_has(voters, id) ? voters->weights[raft_voters_find(voters, &id->node)] : 0;
}

bool raft_voters_is_majority(const struct raft_voters *voters, uint32_t subset) {
    int lead = 0;
    for (uint32_t i = 0; i < voters->count; i++)
        lead += subset >> i & 1 ? voters->weights[i] : -voters->weights[i];
    return lead > 0;
}

/* Whether a majority of `before` can be disjoint from one of `after`. The sets differ in voter
 * `at`. */
static bool can_split(const struct raft_voters *before, const struct raft_voters *after,
                      uint32_t at) {
    /* Subset sums of the other weights. */
    bool is_sum[RAFT_VOTERS_MAX * RAFT_WEIGHT_MAX + 1] = {true};
    int total = 0;
    for (uint32_t i = 0; i < after->count; i++) {
        if (i == at) continue;
        for (int sum = total; sum >= 0; sum--)
            is_sum[sum + after->weights[i]] |= is_sum[sum];
        total += after->weights[i];
    }
    int old_weight = at < before->count ? before->weights[at] : 0;
    int new_weight = after->weights[at];
    /* One side wins with the voter's larger weight, and the other against its smaller one. */
    for (int sum = 0; sum <= total; sum++) {
        int lead = 2 * sum - total;
        if (is_sum[sum] && (lead - old_weight) * (lead - new_weight) < 0) return true;
    }
    return false;
}

bool raft_voters_change(struct raft_voters *voters, const struct raft_id *id, uint8_t weight) {
    struct raft_voters next = *voters;
    int at = raft_voters_find(voters, &id->node);
    if (at < 0) {
        if (next.count == RAFT_VOTERS_MAX) return false;
        at = (int)next.count++;
        next.ids[at] = *id;
    }
    if (next.ids[at].file_id != id->file_id || weight > RAFT_WEIGHT_MAX) return false;
    next.weights[at] = weight;
    if (can_split(voters, &next, (uint32_t)at)) return false;
    if (weight == 0) {
        if (--next.count == 0) return false;
        next.ids[at] = next.ids[next.count];
        next.weights[at] = next.weights[next.count];
    }
    *voters = next;
    return true;
}

void raft_id_encode(const struct raft_id *id, struct buffer *out) {
    codec_write_node(out, &id->node);
    codec_write(out, 8, id->file_id);
}

struct raft_id raft_id_decode(struct codec_reader *reader) {
    struct raft_id id = {.node = codec_read_node(reader)};
    id.file_id = codec_read_u64(reader);
    codec_require(reader, id.file_id != 0);
    return id;
}

void raft_voters_encode(const struct raft_voters *voters, struct buffer *out) {
    bool has_weights = false;
    for (uint32_t i = 0; i < voters->count; i++)
        has_weights |= voters->weights[i] != RAFT_WEIGHT_PLAIN;
    codec_write(out, 1, voters->count | (has_weights ? HAS_WEIGHTS : 0));
    for (uint32_t i = 0; i < voters->count; i++) {
        raft_id_encode(&voters->ids[i], out);
        if (has_weights) codec_write(out, 1, voters->weights[i]);
    }
}

void raft_voters_decode(struct codec_reader *reader, struct raft_voters *out_voters) {
    uint64_t first = codec_read(reader, 1, UINT8_MAX);
    uint64_t count = first & ~HAS_WEIGHTS;
    bool has_weights = first != count;
    bool needs_weights = false;
    codec_require(reader, count > 0 && count <= RAFT_VOTERS_MAX);
    *out_voters = (struct raft_voters){0};
    while (out_voters->count < count && !reader->is_bad) {
        struct raft_id id = raft_id_decode(reader);
        uint64_t weight = has_weights ? codec_read(reader, 1, RAFT_WEIGHT_MAX) : RAFT_WEIGHT_PLAIN;
        codec_require(reader, weight > 0 && raft_voters_find(out_voters, &id.node) < 0);
        needs_weights |= weight != RAFT_WEIGHT_PLAIN;
        out_voters->weights[out_voters->count] = (uint8_t)weight;
        out_voters->ids[out_voters->count++] = id;
    }
    codec_require(reader, has_weights == needs_weights);
}

/* Raft's servers, and sets of voters. A majority has more than half of a set's weight. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/node_id.h"
#include "clusterbus/raft/codec.h"

#define RAFT_VOTERS_SMALL 7u /* In a small cluster. */
#define RAFT_VOTERS_WANTED 29u
#define RAFT_VOTERS_MAX (RAFT_VOTERS_WANTED + 1) /* One more while a voter is exchanged. */
#define RAFT_WEIGHT_PLAIN 2u /* Of every voter in the encoding of release 0.2.0. */
#define RAFT_WEIGHT_MAX 3u

/* A server is a node with one log file. A node that loses the file becomes another server. */
struct raft_id {
    struct node_id node;
    uint64_t file_id; /* Random; never 0. */
};

/* No node occurs twice. */
struct raft_voters {
    uint32_t count;
    struct raft_id ids[RAFT_VOTERS_MAX];
    uint8_t weights[RAFT_VOTERS_MAX]; /* 1 .. RAFT_WEIGHT_MAX */
};

static inline bool raft_id_equal(const struct raft_id *a, const struct raft_id *b) {
    return a->file_id == b->file_id && node_id_equal(&a->node, &b->node);
}

/* The node's index in `ids`, with any file; -1 if it is not a voter. */
int raft_voters_find(const struct raft_voters *voters, const struct node_id *node);
bool raft_voters_has(const struct raft_voters *voters, const struct raft_id *id);

uint8_t raft_voters_weight_of(const struct raft_voters *voters,
                              const struct raft_id *id); /* Or 0. */

/* `subset` has a bit for each index of `ids`. */
bool raft_voters_is_majority(const struct raft_voters *voters, uint32_t subset);

/* Sets the weight of `id`; 0 removes it. Returns false, without a change, if no voter or too many
 * would be left, if the node votes with another file, or if an old and a new majority could be
 * disjoint. They can't be after a change by 1, or between sets whose weights are all plain. */
bool raft_voters_change(struct raft_voters *voters, const struct raft_id *id, uint8_t weight);

void raft_id_encode(const struct raft_id *id, struct buffer *out);
struct raft_id raft_id_decode(struct codec_reader *reader);
void raft_voters_encode(const struct raft_voters *voters, struct buffer *out);
void raft_voters_decode(struct codec_reader *reader, struct raft_voters *out_voters);

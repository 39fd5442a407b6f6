/* The encoding of the users, libraries and options that all nodes share (cluster-shared-state). The
 * log orders the changes. The server interprets the values.
 *
 *   state, change   base (8), version (8), is on (1), count of ids (1), ids (8 each), items
 *   item            kind (1), version (8), length (4), name, length (4), value
 *
 * A *change* is valid only for the state whose version is its base. It has the new header, and the
 * items that differ. A whole state is a change with base 0, so it can begin a new log. An empty
 * string means that there is no state, and has the version 0.
 *
 * Decoded values point into the bytes.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/status.h"

#define SHARED_STATE_MAX_BYTES (2u << 20)
#define SHARED_IDS_MAX 64u

enum shared_kind { SHARED_USER, SHARED_LIBRARY, SHARED_OPTION, SHARED_KIND_COUNT };

struct shared_item {
    enum shared_kind kind;
    uint64_t version; /* Of the change that has set it. 0: this change removes it. */
    struct bytes name, value;
};

/* All zero: no state. */
struct shared_state {
    uint64_t base, version;
    bool is_on;         /* A state that is off has no items. */
    struct bytes ids;   /* The ids of the last changes, by which a proposer recognises its own. */
    struct bytes items; /* Sorted by kind, then name. */
};

void shared_state_encode(const struct shared_state *state, struct buffer *out);
/* Encodes the change that follows `state`, with the next version. */
void shared_state_encode_next(const struct shared_state *state, uint64_t base, uint64_t id,
                              bool is_on, struct bytes items, struct buffer *out);
/* STATUS_TOO_BIG or STATUS_BAD_FORMAT leave `out` all zero. The second refuses a base above 0. */
MUST_USE enum status shared_change_decode(struct bytes bytes, struct shared_state *out);
MUST_USE enum status shared_state_decode(struct bytes bytes, struct shared_state *out);

bool shared_state_has_id(const struct shared_state *state, uint64_t id);

/* Appends the state after the change. STATUS_STALE_EPOCH: the change has another base.
 * STATUS_TOO_BIG, STATUS_BAD_FORMAT. After these `out` is undefined. O(size). */
MUST_USE enum status shared_state_apply(struct bytes state, struct bytes change,
                                        struct buffer *out);

void shared_item_encode(const struct shared_item *item, struct buffer *out);

/* Removes the first of the items, which this module has decoded or encoded. False at the end. */
bool shared_item_next(struct bytes *items, struct shared_item *out);

/* The items of one kind and name in two lists. One that a list lacks has version 0. */
struct shared_pair {
    struct shared_item left, right;
    bool has_right; /* Also if it is a removal. */
};
bool shared_pair_next(struct bytes *left, struct bytes *right, struct shared_pair *out);
bool shared_pair_differs(const struct shared_pair *pair); /* In presence or value. */

/* The part of the items that has this kind. */
struct bytes shared_items_of_kind(struct bytes items, enum shared_kind kind);

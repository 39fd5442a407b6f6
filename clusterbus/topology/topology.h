/* The replicated state machine of the metadata log: members, shards, slot owners and slot moves.
 * Its rules are in docs/internals/spec/cluster-bus.md, section 9. Raft itself stores the voters
 * (raft_stored_view).
 *
 * It uses no IO, clock or randomness, so the same entries give every node the same bytes. An entry
 * that breaks a rule is committed like any other, and changes nothing.
 *
 * Only the functions below change the fields. Pointers and shard numbers are valid until the next
 * entry is applied.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/node_id.h"
#include "clusterbus/topology/entry.h"
#include "clusterbus/topology/slot_set.h"
#include "server/base/status.h"

#define TOPOLOGY_MEMBERS_MAX 16383u
#define TOPOLOGY_MOVES_MAX 1024u
#define TOPOLOGY_NO_SHARD UINT16_MAX

enum topology_phase {
    TOPOLOGY_PREPARING, /* Until every member is ready. */
    TOPOLOGY_IN_FORCE,
    TOPOLOGY_ENDED,
};

enum topology_standing {
    TOPOLOGY_OUTSIDE,   /* Not in its shard's in-sync set. */
    TOPOLOGY_IN_SYNC,   /* In the set. A primary always is. */
    TOPOLOGY_RESTARTED, /* In the set, but it may have lost data. */
};

struct topology_member {
    struct node_id id;
    uint16_t shard;
    enum topology_standing standing;
    uint64_t incarnation;              /* 0 until it is ready. */
    struct topology_position position; /* Reported at its restart; only for TOPOLOGY_RESTARTED. */
};

/* Has at least one member. */
struct topology_shard {
    struct node_id id;
    struct node_id primary; /* All zero: none, until an election. */
    uint64_t term;
    uint64_t config_epoch; /* The config epoch that gossip shows for its slots. */
    uint64_t version; /* The index of the last entry that changed its nodes or `is_confirming`. */
    uint64_t slots_version; /* The same for its slots and moves. */
    bool is_confirming;
};

enum topology_move_kind {
    TOPOLOGY_MIGRATING, /* The source's state in a key-by-key migration. */
    TOPOLOGY_IMPORTING, /* The target's state in a key-by-key migration. */
    TOPOLOGY_WHOLE,     /* An atomic migration. A new term in either shard ends it. */
};

struct topology_move {
    uint64_t id; /* The index of the entry that began it. */
    enum topology_move_kind kind;
    uint16_t source, target;
    struct slot_set slots; /* The source owns them, unless the kind is TOPOLOGY_IMPORTING. */
};

struct topology {
    enum topology_phase phase;
    uint64_t epoch;        /* Gossip's current epoch. New terms and config epochs come from it. */
    uint64_t forgotten_at; /* The index of the last FORGET. */
    struct topology_member *members; /* Sorted by id. */
    struct topology_shard *shards;
    struct topology_move *moves;
    uint32_t member_count, shard_count, move_count;
    uint16_t owners[TOPOLOGY_SLOT_COUNT]; /* The number of a shard, or TOPOLOGY_NO_SHARD. */
    struct buffer shared;                 /* See shared_state.h. Empty in a new log. */
    uint64_t shared_version;
};

/* A node as gossip shows it when a log is bootstrapped. */
struct topology_founder {
    struct node_id id, shard_id;
    bool is_primary;
    uint64_t config_epoch;        /* Of a primary. */
    const struct slot_set *slots; /* Of a primary; NULL: none. */
};

/* Creates the first state of a log. Each in-sync set holds only its primary, and no shard is
 * confirming. Returns STATUS_OUT_OF_RANGE unless the ids are valid and distinct, each shard has one
 * primary, each slot has one owner, and no config epoch is above `epoch`. */
MUST_USE enum status topology_create(const struct topology_founder *nodes, uint32_t node_count,
                                     uint64_t epoch, struct topology **out_topology);
void topology_destroy(struct topology *topology); /* NULL is fine. */

/* NULL if there is none. O(log members) and O(moves). */
const struct topology_member *topology_find_member(const struct topology *topology,
                                                   const struct node_id *id);
const struct topology_move *topology_find_move(const struct topology *topology, uint64_t id);

#define TOPOLOGY_VERDICT_LIST(X)                                                                   \
    X(TOPOLOGY_VALID, "valid")                                                                     \
    X(TOPOLOGY_UNCHANGED, "it is so already")                                                      \
    X(TOPOLOGY_STALE, "the topology has changed since the proposal")                               \
    X(TOPOLOGY_WRONG_PHASE, "the log is not in the phase for this")                                \
    X(TOPOLOGY_UNKNOWN_NODE, "the node is not a member")                                           \
    X(TOPOLOGY_WRONG_INCARNATION, "the node has restarted")                                        \
    X(TOPOLOGY_NOT_PRIMARY, "the node is not a primary")                                           \
    X(TOPOLOGY_WRONG_SHARD, "the node is in the wrong shard for this")                             \
    X(TOPOLOGY_MAY_LACK_WRITES, "the node may lack confirmed writes")                              \
    X(TOPOLOGY_STILL_NEEDED, "the shard's slots depend on this node")                              \
    X(TOPOLOGY_WRONG_OWNER, "a slot has another owner than this needs")                            \
    X(TOPOLOGY_SLOT_MOVING, "a slot is already moving")                                            \
    X(TOPOLOGY_UNKNOWN_MOVE, "the move has ended")                                                 \
    X(TOPOLOGY_FULL, "the limit of members, moves or epochs is reached")

enum topology_verdict {
#define TOPOLOGY_VERDICT_ENUM(name, meaning) name,
    TOPOLOGY_VERDICT_LIST(TOPOLOGY_VERDICT_ENUM)
#undef TOPOLOGY_VERDICT_ENUM
};

const char *topology_verdict_text(enum topology_verdict verdict);

/* The verdict that topology_apply would return. O(members + slots + moves). */
enum topology_verdict topology_check(const struct topology *topology,
                                     const struct topology_entry *entry);

/* Applies the entry that is committed at `index`. Only TOPOLOGY_VALID changes the state. */
enum topology_verdict topology_apply(struct topology *topology, uint64_t index,
                                     const struct topology_entry *entry);

/* The state as a snapshot; snapshot.c has the layout. The decoder returns STATUS_UNSUPPORTED for
 * another version, and STATUS_BAD_FORMAT also for a state that contradicts the comments above. */
void topology_encode(const struct topology *topology, struct buffer *out);
MUST_USE enum status topology_decode(struct bytes bytes, struct topology **out_topology);

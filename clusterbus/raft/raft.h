/* Raft as a pure state machine, for the metadata log (docs/internals/spec/cluster-bus.md, section
 * 9.6).
 *
 * It has no clock, socket, file or global. `raft_step` takes one input with the time and a random
 * source, and appends *effects* that the caller carries out in order. Commands and snapshots are
 * opaque bytes here; clusterbus/topology/ interprets them.
 *
 * The terms are those of the Raft paper, and:
 *   server    a node with one log file (voters.h).
 *   learner   a member that receives the log and does not vote.
 *   found     to bootstrap a log from a first snapshot. A server holds at most one log.
 *
 * Messages may be lost, duplicated and reordered. No effect waits for another: a write completes
 * later, as an input, and Raft itself delays the votes and acknowledgements that depend on it.
 * While writes fail, a server still follows the log and forwards proposals.
 *
 * Pointers in an input need only be valid during the call. The caller serialises all calls.
 * raft_internal.h lists the invariants.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "clusterbus/raft/entries.h"
#include "clusterbus/raft/file.h"
#include "clusterbus/raft/voters.h"
#include "server/base/buffer.h"
#include "server/base/rng.h"
#include "server/base/status.h"

#define RAFT_UNCOMMITTED_MAX 1024u /* A leader refuses proposals beyond this many entries. */

struct raft;

struct raft_config {
    struct node_id node;
    uint32_t heartbeat_ms;         /* To voters. Also the time until a request is retried. */
    uint32_t learner_heartbeat_ms; /* To learners that are up to date. */
    /* The election timeout, which is several heartbeats long. A voter starts an election after one
     * to two of these without a leader. A leader steps down after two without a quorum. */
    uint32_t election_ms;
};

/* Creates a server. `stored` comes from raft_file_decode and belongs to config->node; the server
 * takes its entries. With NULL (the file is missing, damaged or another node's), it is a new server
 * without a log. The first step restores the snapshot and rewrites the file. Never returns NULL. */
struct raft *raft_create(const struct raft_config *config, struct raft_stored *stored,
                         uint64_t now_ms, struct rng *rng);
void raft_destroy(struct raft *raft);                                     /* NULL is fine. */
void raft_configure(struct raft *raft, const struct raft_config *config); /* For the same node. */

enum raft_input_type {
    /* Time has passed. The interval between ticks limits the precision of timers. */
    RAFT_INPUT_TICK,
    /* The message `bytes` from the member `node`. It is dropped with STATUS_BAD_FORMAT,
     * STATUS_UNSUPPORTED, STATUS_STALE_EPOCH (it belongs to another log) or STATUS_NOT_FOUND (it is
     * addressed to a lost file). A server without a log accepts it only from the sender's
     * `known_file_id`, which comes from gossip. */
    RAFT_INPUT_MESSAGE,
    /* The pending write is durable, or has failed. A failed write is retried later. */
    RAFT_INPUT_WRITTEN,
    RAFT_INPUT_WRITE_FAILED,
    /* Proposes the command `bytes`. STATUS_OK does not mean that it will commit: propose it again
     * until it is applied, and expect it to be applied more than once. STATUS_AGAIN: no leader is
     * known. STATUS_BUSY: too many entries are uncommitted. STATUS_TOO_BIG: above
     * RAFT_COMMAND_MAX_BYTES. */
    RAFT_INPUT_PROPOSE,
    /* Sets the voting `weight` of `server`. STATUS_AGAIN: this server is not the leader.
     * STATUS_BUSY: the last change or the leader's first entry is uncommitted, the new voter lags,
     * or too few of the new voters respond. STATUS_OUT_OF_RANGE: see raft_voters_change. */
    RAFT_INPUT_CHANGE_VOTER,
    /* Sets the `members` that receive the log besides the voters. There are none at first. */
    RAFT_INPUT_MEMBERS,
    /* The link to `node` has connected, or has closed. These hints save the wait for a timer. */
    RAFT_INPUT_LINK_UP,
    RAFT_INPUT_LINK_DOWN,
    /* Sends the snapshot to `node`, which can't reach the leader. */
    RAFT_INPUT_SHARE,
    /* Compacts the log: `bytes`, the state after all effects so far, replaces the applied entries.
     * Nothing else frees them, so do this about every thousand entries. STATUS_TOO_BIG: above
     * RAFT_SNAPSHOT_MAX_BYTES. */
    RAFT_INPUT_COMPACT,
    /* Bootstraps the log `generation` with `voters`, which include this server, and the state
     * `bytes` at index 1. STATUS_EXISTS: the server holds a log. STATUS_STALE_EPOCH: that
     * generation has ended. Also STATUS_OUT_OF_RANGE and STATUS_TOO_BIG. */
    RAFT_INPUT_FOUND,
    /* All logs up to `generation` have ended. The server drops such a log, and never accepts one
     * again. */
    RAFT_INPUT_END,
};

struct raft_input {
    enum raft_input_type type;
    uint64_t now_ms; /* Monotonic. */
    struct rng *rng;
    struct node_id node;
    uint64_t known_file_id;
    struct bytes bytes;
    struct raft_id server;
    uint8_t weight;
    const struct node_id *members;
    uint32_t member_count;
    const struct raft_voters *voters;
    uint64_t generation;
};

enum raft_effect_type {
    RAFT_EFFECT_SEND, /* `bytes` to `node`. */
    /* The two kinds of write. At most one is pending, until an input reports its result. */
    RAFT_EFFECT_APPEND_FILE, /* Append `bytes`, and fsync. */
    /* Write `bytes` to a new file; fsync it, rename it, and fsync the directory. */
    RAFT_EFFECT_REPLACE_FILE,
    RAFT_EFFECT_RESTORE, /* The state is now `bytes`, as of `index`. */
    RAFT_EFFECT_APPLY,   /* The command `bytes` is committed at `index`. */
};

struct raft_effect {
    enum raft_effect_type type;
    struct node_id node;
    uint64_t index;
    bool has_payload;    /* SEND: the message has entries, a command or a snapshot. */
    struct buffer bytes; /* The caller may take it, and leave an empty buffer. */
};

/* All zero: empty. */
struct raft_effects {
    struct raft_effect *items;
    size_t count, cap;
};

void raft_effects_deinit(struct raft_effects *effects); /* Leaves the list empty. */

/* Handles one input and all timers that are due. There may be effects whatever the status. */
enum status raft_step(struct raft *raft, const struct raft_input *input, struct raft_effects *out);

enum raft_role {
    RAFT_FOLLOWER, /* Also a learner, or a server without a log. */
    RAFT_PRE_CANDIDATE,
    RAFT_CANDIDATE,
    RAFT_LEADER,
};

struct raft_status {
    enum raft_role role;
    struct node_id leader;   /* All zero: none is known. */
    uint64_t commit_index;   /* Every entry up to here has been applied. */
    uint64_t election_at_ms; /* When the election timeout expires. */
    bool is_write_failing;
    /* Another server holds a different history of this log, as after a restore of old files.
     * Raft can't repair that: end the log. */
    bool has_diverged;
};

struct raft_status raft_status(const struct raft *raft);

/* The server's id, log, term and voters. Valid until the next step. */
const struct raft_stored *raft_stored_view(const struct raft *raft);

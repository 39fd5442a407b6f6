/* Raft as a pure state machine: the replicated log of docs/internals/spec/agreed-topology.md.
 *
 * It has no clock, no socket, no file and no global. `raft_step` takes one input with the time and
 * a random source, and adds *effects* for the caller to carry out in their order. Commands and
 * snapshots are opaque bytes here; clusterbus/topology/ gives them their meaning.
 *
 * The words are those of the Raft paper, and:
 *   server    a node with one log file (voters.h).
 *   learner   a member that gets the log and does not vote.
 *   found     to begin a log, from a first snapshot. A server holds one log or none.
 *
 * Messages may be lost, repeated and reordered. No effect waits for another: a write completes
 * later, as an input, and Raft itself holds back the votes and acknowledgements that depend on it.
 * While writes fail, a server still follows the log and forwards proposals.
 *
 * Pointers in an input need to be valid during the call only. One thread at a time.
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
    uint32_t heartbeat_ms;         /* To voters; also the time until a request is repeated. */
    uint32_t learner_heartbeat_ms; /* To learners that have everything. */
    /* A voter campaigns after one to two of these without a leader, and a leader steps down after
     * two without a quorum. Several heartbeats long. */
    uint32_t election_ms;
};

/* Creates a server. `stored` is from raft_file_decode and names config->node; its entries are
 * taken. With NULL (the file is missing, damaged or another node's) it is a new server without a
 * log. The first step restores the snapshot and writes the file anew. Never NULL. */
struct raft *raft_create(const struct raft_config *config, struct raft_stored *stored,
                         uint64_t now_ms, struct rng *rng);
void raft_destroy(struct raft *raft);                                     /* NULL is fine. */
void raft_configure(struct raft *raft, const struct raft_config *config); /* For the same node. */

enum raft_input_type {
    /* Time has passed. Timers are as exact as these are frequent. */
    RAFT_INPUT_TICK,
    /* `bytes` from the member `node`. It was dropped after STATUS_BAD_FORMAT, STATUS_UNSUPPORTED,
     * STATUS_STALE_EPOCH (it is of another log) or STATUS_NOT_FOUND (it is for a lost file).
     * A server without a log listens only to the sender's `known_file_id`, which gossip tells. */
    RAFT_INPUT_MESSAGE,
    /* The write under way is durable, or has failed. A failed one is repeated later. */
    RAFT_INPUT_WRITTEN,
    RAFT_INPUT_WRITE_FAILED,
    /* The command `bytes`. STATUS_OK promises nothing: propose it again until it is applied, and
     * expect it to be applied more than once. STATUS_AGAIN: no leader is known. STATUS_BUSY: too
     * many entries are uncommitted. STATUS_TOO_BIG: above RAFT_COMMAND_MAX_BYTES. */
    RAFT_INPUT_PROPOSE,
    /* Gives `server` the vote `weight`. STATUS_AGAIN: this server does not lead. STATUS_BUSY: the
     * last change or the leader's first entry is uncommitted, the new voter lags, or too few of
     * the new voters answer. STATUS_OUT_OF_RANGE: see raft_voters_change. */
    RAFT_INPUT_CHANGE_VOTER,
    /* `members` are the nodes that get the log, besides the voters. None at first. */
    RAFT_INPUT_MEMBERS,
    /* The link to `node` is new, or has broken. Hints that save the wait for a timer. */
    RAFT_INPUT_LINK_UP,
    RAFT_INPUT_LINK_DOWN,
    /* Sends the snapshot to `node`, which can't reach the leader. */
    RAFT_INPUT_SHARE,
    /* `bytes` is the state after all effects so far. It replaces the applied entries, which
     * nothing else frees: give it when the log has grown by a thousand entries or so.
     * STATUS_TOO_BIG: above RAFT_SNAPSHOT_MAX_BYTES. */
    RAFT_INPUT_COMPACT,
    /* Founds the log `generation` with `voters`, of which this server is one, and the state
     * `bytes` at index 1. STATUS_EXISTS: it holds a log. STATUS_STALE_EPOCH: that generation has
     * ended. STATUS_OUT_OF_RANGE, STATUS_TOO_BIG. */
    RAFT_INPUT_FOUND,
    /* All logs up to `generation` have ended. The server drops such a log and takes none again. */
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
    /* The two writes. At most one is under way, until an input says how it ended. */
    RAFT_EFFECT_APPEND_FILE,  /* Append `bytes`, and fsync. */
    RAFT_EFFECT_REPLACE_FILE, /* Write `bytes` to a new file, fsync, rename, fsync the folder. */
    RAFT_EFFECT_RESTORE,      /* The state is now `bytes`, as of `index`. */
    RAFT_EFFECT_APPLY,        /* The command `bytes` is committed at `index`. */
};

struct raft_effect {
    enum raft_effect_type type;
    struct node_id node;
    uint64_t index;
    struct buffer bytes; /* The caller may take it, and leave an empty buffer. */
};

/* All zero: empty. */
struct raft_effects {
    struct raft_effect *items;
    size_t count, cap;
};

void raft_effects_deinit(struct raft_effects *effects); /* They are empty again. */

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
    uint64_t commit_index;   /* All up to here has been an effect. */
    uint64_t election_at_ms; /* When it campaigns, if it may and hears no leader until then. */
    bool is_write_failing;
    /* Another server holds a different history of this log, as after a restore of old files.
     * Raft can't repair that: end the log. */
    bool has_diverged;
};

struct raft_status raft_status(const struct raft *raft);

/* The server's id, log, term and voters. Valid until the next step. */
const struct raft_stored *raft_stored_view(const struct raft *raft);

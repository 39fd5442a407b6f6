/* Raft's messages and their bytes. The bus frames them and says which node sent them.
 *
 *   header        version (1), type (1), generation (8), nonce (8), sender's file id (8),
 *                 receiver's file id (8), term (8), serial (8)
 *   VOTE          is a pre-vote (1), last index (8), last term (8)
 *   VOTE_REPLY    is a pre-vote (1), is granted (1)
 *   APPEND        previous index (8), previous term (8), commit index (8), entries
 *   APPEND_REPLY  is accepted (1), index (8), durable index (8)
 *   SNAPSHOT      index (8), term (8), voters, length (4), state
 *   NO_LOG
 *   PROPOSE       length (4), command
 *   entry         term (8), kind (1), length (4), data
 *   voters        count (1), and for each its node id (40) and file id (8); with 128 added to the
 *                 count, also its weight (1)
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/raft/entries.h"
#include "clusterbus/raft/file.h"
#include "server/base/status.h"

enum raft_message_type {
    RAFT_MESSAGE_VOTE,
    RAFT_MESSAGE_VOTE_REPLY,
    RAFT_MESSAGE_APPEND,
    RAFT_MESSAGE_APPEND_REPLY,
    RAFT_MESSAGE_SNAPSHOT, /* Committed state, so any server may send it. It has no reply. */
    RAFT_MESSAGE_NO_LOG,   /* The reply to VOTE or APPEND from a server that needs a snapshot. */
    RAFT_MESSAGE_PROPOSE,  /* A command for the leader. It has no reply. */
};

struct raft_message {
    enum raft_message_type type;
    struct raft_log_id log;
    uint64_t from_file_id;
    uint64_t to_file_id; /* 0: whichever file the node has. Never 0 for a vote. */
    uint64_t term;       /* The sender's own, also in a pre-vote. */
    uint64_t serial;     /* Set in a request, and echoed in its reply. */
    bool is_pre_vote;
    bool is_accepted;
    /* In APPEND_REPLY: the last matching index, or after a rejection the last that may match. */
    uint64_t index;
    uint64_t index_term;
    uint64_t commit_index;
    uint64_t durable_index; /* The last matching index that is durable at the sender. */
    struct bytes data;      /* Encoded entries, or a command. */
    struct raft_snapshot snapshot;
};

void raft_message_encode(const struct raft_message *message, struct buffer *out);

/* The message points into `bytes`. Its entries are well-formed, and their terms do not fall.
 * Returns STATUS_UNSUPPORTED for another version, or STATUS_BAD_FORMAT. */
MUST_USE enum status raft_message_decode(struct bytes bytes, struct raft_message *out_message);

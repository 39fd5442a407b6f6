/* A server's state, shared by the files of this directory. Each file calls only those listed before
 * it.
 *
 * The code asserts these invariants. They hold whatever messages arrive.
 *
 *   R1  The term never decreases within a log, and a server votes at most once in a term.
 *   R2  A vote is requested or granted only when the term and the vote are durable.
 *   R3  A candidate or leader has voted for itself. A leader has won a majority of the votes.
 *   R4  A leader only appends to its log, and its last entry is of its own term.
 *   R5  A leader commits by counting replicas only for an entry of its own term.
 *   R6  A committed entry is never replaced.
 *   R7  After a step: snapshot index <= applied index == commit index <= last index.
 *   R8  The file is never ahead of memory: durable <= written <= current.
 */
#pragma once

#include "clusterbus/raft/message.h"
#include "clusterbus/raft/raft.h"

/* A leader's state for another node. At most one request to that node is in flight. */
struct raft_peer {
    struct raft_id id; /* The file that replied last; file_id 0: unknown. */
    bool is_voter;
    bool is_waiting;
    uint64_t serial; /* Of the request in flight, or of the next one. */
    uint64_t next_index;
    uint64_t durable_index;
    uint64_t sent_commit_index;
    uint64_t sent_at_ms, last_contact_ms;
};

struct raft_leader {
    struct raft_peer *peers; /* Sorted by node. */
    uint32_t peer_count;
    uint64_t first_index; /* The leader's first entry of this term. */
    /* The last index and the commit index when all peers were last checked for due requests. */
    uint64_t offered_index, offered_commit_index;
};

/* A follower's state for the leader of its term. */
struct raft_follower {
    struct raft_id leader; /* file_id 0: none. */
    uint64_t last_contact_ms;
    uint64_t match_index;
    uint64_t serial;            /* Of the leader's last request. */
    bool is_vote_reply_pending; /* The vote is sent once it is durable. */
};

struct raft_election {
    uint64_t starts_at_ms;
    uint64_t serial;           /* Of the pre-vote. */
    uint32_t pre_votes;        /* A bit for each voter, by its index in the set. */
    uint32_t votes;            /* The same. */
    bool has_requested_votes;  /* In this term, and it has not been a follower since. */
    uint64_t announce_at_ms;   /* When a candidate that waits for its disk announces its term. */
    uint32_t leaderless_terms; /* Consecutive terms without a leader. */
};

/* Changes of the term, the vote and the log's id are numbered. A `raft_mark` is the last such
 * change and the last entry that a file contains. */
struct raft_mark {
    uint64_t change, index;
};

struct raft_storage {
    struct raft_file file;
    uint64_t base_bytes;
    uint64_t change;
    struct raft_mark written; /* Includes the pending write. */
    struct raft_mark durable;
    bool is_writing, is_failing, needs_new_file;
    uint64_t started_ms; /* Of the last write. */
    uint64_t retry_at_ms;
};

struct raft {
    struct raft_config config;
    struct raft_stored stored;
    struct raft_storage storage;
    enum raft_role role;
    struct raft_election election;
    struct raft_follower follower;
    struct raft_leader leader;
    uint64_t commit_index, applied_index;
    bool has_diverged;
    struct node_id *members;
    uint32_t member_count;

    /* Valid during a step. */
    uint64_t now_ms;
    struct rng *rng;
    struct raft_effects *out;
};

static inline uint64_t raft_min(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static inline uint64_t raft_max(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static inline bool raft_has_log(const struct raft *raft) {
    return raft->stored.entries.snapshot.index != 0;
}

static inline uint64_t raft_last_index(const struct raft *raft) {
    return raft_entries_last(&raft->stored.entries);
}

static inline bool raft_is_vote_durable(const struct raft *raft) {
    return raft->storage.durable.change == raft->storage.change;
}

/* ---- effects.c ---- */

struct raft_effect *raft_add_effect(struct raft *raft, enum raft_effect_type type);
/* Fills in the header, except for the serial. `to->file_id` may be 0. */
void raft_send(struct raft *raft, const struct raft_id *to, struct raft_message *message);
void raft_send_snapshot(struct raft *raft, const struct raft_id *to);
void raft_apply_committed(struct raft *raft);

/* ---- storage.c: every change of `stored` ---- */

void raft_store_vote(struct raft *raft, uint64_t term, const struct raft_id *vote); /* Or NULL. */
void raft_store_entry(struct raft *raft, uint64_t index, const struct raft_entry *entry);
void raft_store_snapshot(struct raft *raft, const struct raft_snapshot *snapshot);
void raft_store_empty_log(struct raft *raft, struct raft_log_id log);
void raft_storage_start_write(struct raft *raft);
void raft_storage_end_write(struct raft *raft, bool is_durable);

/* ---- follower.c ---- */

void raft_reset_election_timer(struct raft *raft);
/* `term` is at least the current one. */
void raft_become_follower(struct raft *raft, uint64_t term);
enum status raft_follower_on_append(struct raft *raft, const struct raft_id *from,
                                    const struct raft_message *append);
void raft_follower_on_snapshot(struct raft *raft, const struct raft_snapshot *snapshot);
void raft_follower_acknowledge(struct raft *raft);

/* ---- leader.c ---- */

void raft_become_leader(struct raft *raft);
void raft_leader_update_peers(struct raft *raft);
enum status raft_leader_propose(struct raft *raft, struct bytes command);
enum status raft_leader_change_voter(struct raft *raft, const struct raft_id *server,
                                     uint8_t weight);
/* APPEND_REPLY or NO_LOG */
void raft_leader_on_reply(struct raft *raft, const struct raft_id *from,
                          const struct raft_message *reply);
void raft_leader_on_link_up(struct raft *raft, const struct node_id *node);
/* Advances the commit index, sends the due requests, and steps down if it must. `sender` is the
 * sender of the step's message, or NULL. */
void raft_leader_advance(struct raft *raft, const struct node_id *sender);

/* ---- election.c ---- */

void raft_election_on_request(struct raft *raft, const struct raft_id *from,
                              const struct raft_message *request);
void raft_election_on_reply(struct raft *raft, const struct raft_id *from,
                            const struct raft_message *reply);
void raft_election_on_no_log(struct raft *raft, const struct raft_id *from);
void raft_election_on_vote_durable(struct raft *raft);
void raft_election_announce_if_due(struct raft *raft);
void raft_election_start_soon(struct raft *raft);
void raft_election_start_if_due(struct raft *raft);

/* A Raft log in memory: a snapshot, and the entries after it. Indexes begin at 1. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/raft/codec.h"
#include "clusterbus/raft/voters.h"
#include "server/base/buffer.h"

#define RAFT_COMMAND_MAX_BYTES ((2u << 20) + 4096u)
#define RAFT_SNAPSHOT_MAX_BYTES (8u << 20)

enum raft_entry_kind {
    RAFT_ENTRY_EMPTY, /* A leader's first entry. */
    RAFT_ENTRY_COMMAND,
    RAFT_ENTRY_VOTERS, /* `data` is the encoded set. It takes effect when it is appended. */
};

struct raft_entry {
    uint64_t term;
    enum raft_entry_kind kind;
    struct bytes data;
};

/* The state after entry `index`, which is committed. */
struct raft_snapshot {
    uint64_t index, term;
    struct raft_voters voters;
    struct bytes state;
};

/* All zero: no log. It owns copies of all bytes. Only the functions below change the fields. */
struct raft_entries {
    struct raft_snapshot snapshot;
    struct raft_entry *items; /* items[0] has the index snapshot.index + 1. */
    size_t count, cap;
    struct raft_voters voters; /* The latest set, committed or not. */
    uint64_t voters_index;     /* The index of the entry or snapshot that has this set. */
};

void raft_entries_deinit(struct raft_entries *entries); /* Leaves all zero. */

static inline uint64_t raft_entries_last(const struct raft_entries *entries) {
    return entries->snapshot.index + entries->count;
}

/* `index` is after the snapshot and at most the last. The result is valid until the next change. */
const struct raft_entry *raft_entries_at(const struct raft_entries *entries, uint64_t index);

/* These two also accept the snapshot's index. The second returns the index that the set comes from.
 */
uint64_t raft_entries_term(const struct raft_entries *entries, uint64_t index);
uint64_t raft_entries_voters(const struct raft_entries *entries, uint64_t index,
                             struct raft_voters *out_voters);

/* True when the entry at `index` is known to have this term. */
bool raft_entries_match(const struct raft_entries *entries, uint64_t index, uint64_t term);

/* Stores a copy of `entry`, and drops all later entries. `index` is after the snapshot and at most
 * last + 1. */
void raft_entries_put(struct raft_entries *entries, uint64_t index, const struct raft_entry *entry);

/* Installs a later snapshot. The entries after it are kept if the log has its last entry. */
void raft_entries_install(struct raft_entries *entries, const struct raft_snapshot *snapshot);

/* The decoders' results point into the reader's bytes. */
void raft_entry_encode(const struct raft_entry *entry, struct buffer *out);
struct raft_entry raft_entry_decode(struct codec_reader *reader);
void raft_snapshot_encode(const struct raft_snapshot *snapshot, struct buffer *out);
void raft_snapshot_decode(struct codec_reader *reader, struct raft_snapshot *out_snapshot);

/* The bytes of a log's file. No IO.
 *
 *   file         "DUNLRAFT", version (4), base frame, further frames
 *   frame        length of the body (4), checksum of the header (8), body, checksum of the body (8)
 *   base body    server, generation (8), nonce (8), has a snapshot (1), [snapshot], update
 *   other body   update
 *   update       term (8), has voted (1), [server], index of the first entry (8), entries
 *
 * An update's entries replace those from its index on. The base is written as a new file that
 * replaces the old one. Each later write appends one frame, and begins when the one before it is
 * durable. So only the last frame can be torn, and a bad frame before another one is damage.
 *
 * Checksums are CRC64. A header's covers its offset and length, and continues from the base's last
 * checksum. So bytes inside a body, or left over from another file, do not pass for a header.
 */
#pragma once

#include <stdint.h>

#include "clusterbus/raft/entries.h"
#include "server/base/status.h"

/* Each bootstrap creates a log with a higher generation and a random nonce. */
struct raft_log_id {
    uint64_t generation, nonce;
};

/* A server's persistent state. Without entries, the log has ended or never existed. */
struct raft_stored {
    struct raft_id myself;
    struct raft_log_id log;
    uint64_t term;
    struct raft_id vote; /* file_id 0: none in this term. */
    struct raft_entries entries;
};

/* The end of the file, and the seed for the next frame's checksum. */
struct raft_file {
    uint64_t size_bytes;
    uint64_t seed;
};

/* Encodes a whole file. */
void raft_file_encode(struct raft_file *file, const struct raft_stored *stored, struct buffer *out);

/* Encodes the next frame: the term, the vote, and the entries from `first_index` on. */
void raft_file_encode_update(struct raft_file *file, const struct raft_stored *stored,
                             uint64_t first_index, struct buffer *out);

/* Encodes the next frame with any body, after the file's first bytes if `file` is all zero. */
void raft_file_encode_frame(struct raft_file *file, struct bytes body, struct buffer *out);

/* Decodes a file, without its last frame if that is torn. The caller deinits out_stored->entries.
 *
 * Returns  STATUS_UNSUPPORTED for another version;
 *          STATUS_BAD_CHECKSUM or STATUS_BAD_FORMAT for a damaged file. */
MUST_USE enum status raft_file_decode(struct bytes bytes, struct raft_stored *out_stored);

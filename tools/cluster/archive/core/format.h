/* The files of an archive (docs/internals/spec/archive.md). No IO.
 *
 *     FOLDER/20270131T120000Z/                 a generation: a snapshot of each shard, and the log after it
 *         1801396800123-9f3c2a7d11e0b644.rdb   a snapshot
 *         00000001.log                         some seconds of all shards: segments, then an index
 *
 * A history is the digest of a replication id. Times are Unix times by the shard's clock. Names are
 * relative to FOLDER. All `struct bytes` are borrowed.
 */
#pragma once

#include "server/base/buffer.h"
#include "server/base/compiler.h"
#include "server/base/status.h"

#define ARCHIVE_MAGIC "DUNLINAR"
enum { ARCHIVE_VERSION = 1, ARCHIVE_HEAD_BYTES = 8, ARCHIVE_TAIL_BYTES = 24 };
enum { ARCHIVE_NAME_CAP = 64, ARCHIVE_GENERATION_LEN = 16, ARCHIVE_INDEX_MAX = 256 << 20 };

/* A time mark may be a little older than a heartbeat before it. Beyond this, the clock was set back. */
enum { CLOCK_STEP_MS = 1000 };

/* Whole commands and transactions of one primary's stream, during which its slots did not change.
 *
 * It has the moments T with begin_ms < T <= end_ms, which may be none. The shard's data at T is that
 * before the segment's first time mark above T, or else at its end. The next segment begins at `end`. If
 * that one's begin_ms is later than this end_ms, the moments between them are a gap. */
struct segment {
    uint64_t history;
    uint64_t parent; /* The bytes before the offset `fork` are in this history; 0: in none. */
    uint64_t fork; /* It may lie inside a segment of the parent, whose rest a failover has lost. */
    uint64_t begin;
    uint64_t end;
    uint64_t begin_ms;
    uint64_t end_ms;
    uint64_t db;           /* Selected at `begin`. */
    uint64_t mark_ms;      /* The last time mark before `begin`. */
    uint64_t config_epoch; /* Ranks two primaries that claim a slot. It may be some seconds old. */
    uint64_t flush_count;  /* FLUSHALL and FLUSHDB. */
    uint64_t deletion_count; /* Keys of DEL and UNLINK, without expired and evicted ones. */
    uint64_t stored_at;      /* Its Zstandard frame in the file; an empty segment has none. */
    uint64_t stored_len;
    uint64_t checksum; /* Of the frame. */
    /* Texts for slot_set_read. One server owns all slots. */
    struct bytes owned;
    struct bytes open;       /* Moving key by key: away if it is owned, and otherwise here. */
    struct bytes unassigned; /* No node of the cluster owns them. */
    struct bytes address;    /* Of the primary, for messages. */
    struct bytes renames;    /* The primary's, for renames_undo. */
    struct bytes file;       /* The name of its log file. */
};

/* A segment is longer than this only if its clock has jumped ahead, or if the stream had no time mark for
 * so long while the archiver was away. Dunlin 0.6 has also written long ones when it caught up. */
enum { SEGMENT_MAX_MS = 12000 };

static inline bool segment_may_jump(const struct segment *segment) {
    return segment->end_ms - segment->begin_ms > SEGMENT_MAX_MS;
}

/* All keys of a primary, as a replica gets them. A segment of the same history reaches `offset`, and the
 * stream selects a database before its next write. */
struct archived_snapshot {
    uint64_t history;
    uint64_t offset;
    uint64_t time_ms; /* It serves for this moment and later ones. */
    uint64_t bytes;
    struct bytes sha256; /* In hex. */
    struct bytes file;
};

/* How far a history is recorded. Only the archiver reads this, to go on after a restart. */
struct checkpoint {
    struct segment next;      /* Empty: where the next segment begins. */
    uint64_t snapshot_offset; /* Of the last snapshot that leads here, */
    uint64_t snapshot_ms;     /* and its time; 0: there is none. */
    uint64_t has_base;        /* 1: that snapshot is in this generation. */
};

/* What a log file says of the source and of the archive. */
struct archive_summary {
    uint64_t is_cluster;
    uint64_t database_count;
    uint64_t restorable_ms;  /* The last moment that all slots have; 0: none yet. */
    uint64_t base_ms;        /* No later moment needs an older generation; 0: not known yet. */
    uint64_t snapshot_bytes; /* Of the generation so far, */
    uint64_t stream_bytes;   /* and its segments before compression. */
    struct bytes unsharded;  /* For unsharded_add_text. */
    struct bytes members;    /* The ids of the source's nodes, each followed by a blank. */
    struct bytes file;
    struct bytes previous; /* The log file before it; empty: this one began the archive. */
};

/* An all-zero struct is empty. */
struct log_index {
    struct archive_summary summary;
    struct buffer segments;    /* Of struct segment, in each history's order. */
    struct buffer snapshots;   /* Of struct archived_snapshot. */
    struct buffer checkpoints; /* Of struct checkpoint. */
};

/* -- writing: ARCHIVE_MAGIC, the frames, and an index that these functions append to -- */

void index_add_segment(struct buffer *index, const struct segment *segment);
void index_add_snapshot(struct buffer *index, const struct archived_snapshot *snapshot);
void index_add_checkpoint(struct buffer *index, const struct checkpoint *checkpoint);
void index_finish(struct buffer *index, const struct archive_summary *summary);

/* Replaces `frame`, and sets the segment's `stored_len` and `checksum`. */
void segment_pack(struct segment *segment, struct bytes stream, struct buffer *frame);

/* -- reading -- */

/* How many bytes at the end of a file are its index, by the last ARCHIVE_TAIL_BYTES. 0: it has none. */
uint64_t index_length(struct bytes tail, uint64_t file_len);
/* Whether the file has a segment of the history. */
bool index_has_history(const struct log_index *index, uint64_t history);
/* Replaces `out`, which then points into `text`. STATUS_UNSUPPORTED: it has a later version. */
MUST_USE enum status index_read(struct bytes text, uint64_t file_len, struct log_index *out);
void index_deinit(struct log_index *index);

/* Replaces `stream`. False: the frame is damaged. */
MUST_USE bool segment_unpack(const struct segment *segment, struct bytes frame,
                             struct buffer *stream);

/* Whether this is "GENERATION/NAME" with that ending, and so can't lead out of the folder. */
bool archive_is_file_name(struct bytes name, const char *ending);
bool archive_is_generation(struct bytes name);

/* Reads the writes in slices of an archived stream, with what its marks say of them. No IO.
 *
 *     write_reader_begin(&reader, slice, bytes, until_ms);
 *     while (write_reader_next(&reader)) ... reader.kind, reader.argv
 */
#pragma once

#include "server/resp/request.h"
#include "tools/cluster/archive/core/timeline.h"

enum write_kind {
    WRITE_OTHER,
    WRITE_DELETION,   /* DEL or UNLINK by a client, or of the keys of a slot that has left. */
    WRITE_EXPIRY,     /* The same for a key that has expired or was evicted. */
    WRITE_DEPARTURE,  /* The same for keys that MIGRATE has taken. */
    WRITE_ARRIVAL,    /* MIGRATE has brought a key. */
    WRITE_FLUSH,      /* FLUSHALL or FLUSHDB. */
    WRITE_FLUSH_SLOT, /* CLUSTER FLUSHSLOT, of `slot`. */
};

/* An all-zero struct is ready. Texts last until the next write is read. */
struct write_reader {
    /* The present write. */
    enum write_kind kind;
    const struct bytes *argv;
    uint32_t argc;
    struct bytes wire; /* It has the original names of commands, as `argv` does. */
    uint64_t db;
    uint64_t slot;
    uint64_t time_ms;
    uint64_t offset;   /* Where it begins, or its transaction does. */
    struct bytes user; /* Of a flush, as is the address; empty: unknown. */
    struct bytes address;

    bool is_damaged; /* The slice has ended at something that is no command. */
    struct slice slice;
    struct bytes rest;
    uint64_t until_ms;
    bool is_in_transaction;
    struct request request;
    struct buffer rewritten; /* The `wire` of a renamed command. */
    struct buffer departing; /* The digest of each key that a mark MOVED has announced. */
};

/* `bytes` are those of the whole segment. The reader stops at a time mark above `until_ms`. */
void write_reader_begin(struct write_reader *reader, struct slice slice, struct bytes bytes,
                        uint64_t until_ms);
bool write_reader_next(struct write_reader *reader);
void write_reader_deinit(struct write_reader *reader);

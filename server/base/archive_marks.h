/* What a primary adds to its replication stream while it is archived (docs/internals/spec/archive.md).
 * The server writes these marks, and the tools read them. None lies inside a transaction.
 *
 *     ping MS                                          the following writes were made at this Unix time
 *     ping 0                                           there may be writes without a time since the last mark
 *     REPLCONF GETACK * SLOTS owned open unassigned    the node's slots from here on
 *     REPLCONF GETACK * FLUSHER user FROM address      the client of the next flush
 */
#pragma once

#include "server/base/bytes.h"
#include "server/base/number.h"

/* The deletion of an expired or evicted key differs from a client's only in its spelling, which costs
 * no byte and which every reader of the stream accepts. */
#define MARK_EXPIRY_DEL "dEL"
#define MARK_EXPIRY_UNLINK "uNLINK"

#define MARK_SLOTS_NAME "SLOTS"
#define MARK_FLUSHER_NAME "FLUSHER"
enum { MARK_OWNED = 4, MARK_OPEN, MARK_UNASSIGNED, ARCHIVE_MARK_ARGC };
enum { MARK_USER = 4, MARK_ADDRESS = 6 };

static inline bool mark_read_time(const struct bytes *argv, uint32_t argc, uint64_t *out_ms) {
    return argc == 2 && bytes_equal_text(argv[0], "ping") && number_parse_u64(argv[1], out_ms);
}

/* `name` is MARK_SLOTS_NAME or MARK_FLUSHER_NAME. */
static inline bool mark_is(const struct bytes *argv, uint32_t argc, const char *name) {
    return argc == ARCHIVE_MARK_ARGC && bytes_equal_text(argv[0], "REPLCONF") &&
           bytes_equal_text(argv[3], name);
}

static inline bool mark_is_expiry(struct bytes command) {
    return bytes_equal_text(command, MARK_EXPIRY_DEL) ||
           bytes_equal_text(command, MARK_EXPIRY_UNLINK);
}

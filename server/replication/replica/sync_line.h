/* The lines by which a primary starts a full synchronisation (spec/replication.md 3 and 20). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

enum { REPLICATION_ID_LEN = 40 };

struct sync_line {
    char id[REPLICATION_ID_LEN + 1]; /* The history of the snapshot, */
    uint64_t offset;                 /* and its place there. */
    uint64_t client_id;              /* Of a connection, at the primary. */
};

/* Each takes a line without its first byte (+ or $) and without CR LF, and sets the members that
 * the line has. False: it is not such a line. */

/* FULLRESYNC <id> <offset> */
bool sync_line_parse_full(struct bytes line, struct sync_line *out);
/* RDBCHANNELSYNC <client id> */
bool sync_line_parse_rdb_channel(struct bytes line, struct sync_line *out);
/* ENDOFF:<offset> <id> <database> <client id> */
bool sync_line_parse_end_offset(struct bytes line, struct sync_line *out);

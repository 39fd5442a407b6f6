/* What a session has used, on its way to the counters of its user (acl/user_stats.h).
 *
 * The thread that runs a command adds to the session only. The session's worker moves the pending
 * amounts to the user once for each batch of requests, so a command costs two additions.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct user_counters;

/* How a session counts towards user-maxclients (acl/user_connections.h). */
enum connection_standing {
    CONNECTION_EXEMPT,    /* It has no connection on this node. */
    CONNECTION_COUNTED,   /* For its user. */
    CONNECTION_OF_NODE,   /* Another node or a sentinel has opened it. */
    CONNECTION_UNCOUNTED, /* It has yet to log in, or to send a command as `default`. */
    CONNECTION_ANNOUNCED, /* The same, but a node's request follows its next one. */
};

struct session_usage {
    /* Pending amounts. */
    uint64_t requests; /* Handled on this node, refused ones included. */
    uint64_t ticks;
    uint64_t refusals;
    uint64_t bytes_in;
    uint32_t errors; /* Beside those that the session's reply has counted. */

    uint64_t counted_ticks;         /* The sum of the `ticks` that have been moved. */
    uint32_t counted_errors;        /* The reply's error_count at the last move. */
    uint8_t worker;                 /* Selects the user's counters. */
    bool is_connection;             /* False for a forwarded client: its own node counts that. */
    uint8_t standing;               /* enum connection_standing */
    uint16_t share;                 /* Its user's (base/fair_shares.h). */
    struct user_counters *counters; /* NULL: the session counts for no user. */
};

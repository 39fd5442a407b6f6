/* Whether a node takes a large key. It drops the connection at a request above its limits. */
#pragma once

#include "server/base/buffer.h"
#include "tools/client/client.h"

#define SIZE_LIMIT_MIN ((size_t)1024 * 1024 - 256) /* Name and payload that every server takes. */

/* 0: not known. */
struct size_limits {
    uint64_t word_bytes;    /* proto-max-bulk-len */
    uint64_t request_bytes; /* client-query-buffer-limit */
};

/* Asks with CONFIG GET, which the user may lack. */
struct size_limits size_limits_ask(struct client *client);

bool size_limits_allow_restore(struct size_limits limits, struct bytes name, struct bytes payload);

/* True when a transaction of commands can build the key. Otherwise `reason` gets the limit that is
 * in the way, and a NUL. O(n). */
bool size_limits_allow_commands(struct size_limits limits, struct bytes name, struct bytes payload,
                                struct buffer *reason);

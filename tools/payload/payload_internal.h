#pragma once

#include "server/rdb/rdb_commands.h"
#include "tools/payload/payload.h"

/* Gives the sink the commands that build the key. STATUS_UNSUPPORTED for a module's value. */
MUST_USE enum status payload_as_commands(const struct payload_key *key, struct bytes payload,
                                         struct rdb_sink sink);
/* Writes a module's value again, without compression. False: the payload has no such value. */
MUST_USE bool payload_copy_module_value(struct bytes payload, struct rdb_writer *out);

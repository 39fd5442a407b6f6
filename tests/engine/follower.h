/* Applies a stream on an engine's first worker, as a replica or the load of a file does. */
#pragma once

#include "server/dispatch/replay/replay.h"
#include "server/resp/request.h"
#include "tests/engine/engine.h"

struct follower {
    struct engine *engine;
    struct replay *replay; /* NULL: one command after the other. */
    struct session session;
    struct buffer out;
    struct request request;
};

/* `threads` 0: without batches. No command of the stream may fail. */
void follower_init(struct follower *follower, struct engine *engine, enum session_kind kind,
                   uint32_t threads);
void follower_deinit(struct follower *follower);

/* Applies one unit, and then batches from the next `max_bytes`. Returns the rest. The turn is held. */
struct bytes follower_step(struct follower *follower, struct bytes stream, size_t max_bytes);

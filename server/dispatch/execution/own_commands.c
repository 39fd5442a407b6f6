#include "server/dispatch/execution/own_commands.h"

#include "server/dispatch/dispatch.h"

void dispatch_run_own(struct dispatch_worker *worker, const struct bytes *argv, uint32_t argc,
                      struct buffer *reply) {
    struct session session;
    session_init(&session, 0, reply);
    session.kind = SESSION_INTERNAL;
    session_trust(&session);
    dispatch_batch_begin(worker);
    dispatch_run(worker, &session, argv, argc);
    session_deinit(&session);
}

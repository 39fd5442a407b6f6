#include "server/dispatch/execution/foreign_effect.h"

#include "server/dispatch/execution/invoke_internal.h"

void dispatch_run_foreign(const struct command_context *outer, struct session *session,
                          const struct command_request *request) {
    struct command_context inner;
    context_init_inner(&inner, outer, session, request);
    inner.is_from_primary = true;
    invoke_inner(&inner);
}

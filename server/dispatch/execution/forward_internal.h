/* Before the steps: offers a request to the module that may run it on another node. */
#pragma once

#include "server/dispatch/worker_internal.h"

/* For a session that takes part in forwarding. With FORWARD_REFUSED the error has been answered. */
enum forward_verdict forward_offer(struct dispatch_worker *worker, struct session *session,
                                   const struct command_request *request);

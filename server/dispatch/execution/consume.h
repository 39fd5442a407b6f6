/* Lets a long request give its pages back while its arguments become values, so that it is in memory only
 * once. This concerns commands with COMMAND_CONSUMES_VALUES that have no room for a copy.
 *
 * Keys, field names and what the command logs show move to the front of the request, and `argv` follows
 * them. The other bytes of a consumed value are undefined.
 */
#pragma once

#include "server/dispatch/context.h"

void consume_values_slowly(const struct command_context *context, uint32_t end);

/* For a handler: it has stored the values before argument `end`. If it names its own effects, it has done
 * that for these values, too. It must not have replaced `context->argv`. */
static inline void consume_values(const struct command_context *context, uint32_t end) {
    // The command's own effect needs all arguments, so invoke_add_own_effect consumes them.
    if (UNLIKELY(context->session->input != NULL) &&
        (!context->is_journaled || context->has_effects))
        consume_values_slowly(context, end);
}

/* -- for the owner of a session, whose `input` has the request -- */

/* Lets the request's next run consume it. Returns by how much memory grows at most in that run. */
size_t consume_begin(struct dispatch_worker *worker, const struct command_request *request);
void consume_end(struct dispatch_worker *worker);

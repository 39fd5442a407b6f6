/* Lets a long request give its pages back to the kernel as its arguments are stored, so that it is in memory
 * only once. This happens only if a copy does not fit. Consumed bytes are undefined; those that the command
 * logs show are kept.
 *
 * The effect of a journaled write is made from all arguments. Such a request is consumed after its handler,
 * before the journal copies the effect.
 */
#pragma once

#include "server/dispatch/context.h"

void consume_arguments_slowly(const struct command_context *context, const uint8_t *needed,
                              const struct bytes *first, uint32_t count);

/* For a handler with COMMAND_CONSUMES_VALUES, before it stores these adjacent arguments. It reads none of
 * them after mem_copy_last_use has, and nothing between the arguments of its first call and these. */
static inline void consume_arguments(const struct command_context *context,
                                     const struct bytes *first, uint32_t count) {
    if (UNLIKELY(context->session->input != NULL))
        consume_arguments_slowly(context, first->data, first, count);
}

/* consume_arguments for a key and the value behind it. The key can be read until the next call. */
static inline void consume_value_of_key(const struct command_context *context,
                                        const struct bytes *key) {
    if (UNLIKELY(context->session->input != NULL))
        consume_arguments_slowly(context, key->data, key + 1, 1);
}

/* What the request will give back while its handler runs. */
size_t consume_expected_bytes(const struct command_context *context);

/* The command will read no further argument, and will not run again. */
void consume_rest(const struct command_context *context);

/* -- for the owner of a session, whose `input` has the request -- */

/* Whether the command gives an argument back only after it has copied all of it, as Lua does. */
bool consume_copies_each(const struct command *row);

/* Lets the request's next run consume it, if its command allows that. Returns by how much memory grows at
 * most in that run, or else `copied_bytes`. */
size_t consume_begin(struct dispatch_worker *worker, const struct session *session,
                     const struct command_request *request, size_t copied_bytes);
void consume_end(struct dispatch_worker *worker);

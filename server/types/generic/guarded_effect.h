/* Propagates a command that only some servers have, to replicas of any kind.
 *
 * All replicas read the same stream, and Redis does not tell its version. So while a replica of
 * another kind is attached, the command is sent inside an EVAL that tries it, and runs the fallback
 * commands where it fails. Otherwise it is sent as it is.
 *
 *     guarded_effect_begin(&effect, context, key, argv, argc);
 *     guarded_effect_add_fallback(&effect, older_argv, older_argc);   // any number of times
 *     guarded_effect_end(&effect);
 */
#pragma once

#include "server/dispatch/context.h"

struct guarded_effect {
    struct command_context *context;
    struct bytes key;
    enum { GUARD_DONE, GUARD_SCRIPT, GUARD_FALLBACK_ONLY } form;
    struct buffer text;    /* The arguments of the script, */
    struct buffer lengths; /* and a size_t for each. */
};

/* All commands are about this one key. Their arguments are copied. */
void guarded_effect_begin(struct guarded_effect *effect, struct command_context *context,
                          struct bytes key, const struct bytes *argv, uint32_t argc);
void guarded_effect_add_fallback(struct guarded_effect *effect, const struct bytes *argv,
                                 uint32_t argc);
void guarded_effect_end(struct guarded_effect *effect);

/* False when fallbacks would be ignored, so the caller need not make them. */
static inline bool guarded_effect_wants_fallback(const struct guarded_effect *effect) {
    return effect->form != GUARD_DONE;
}

/* An effect without a fallback: servers that lack the command can do without it. */
void guarded_effect_propagate(struct command_context *context, struct bytes key,
                              const struct bytes *argv, uint32_t argc);

/* The same for a command that only Dunlin has. It is guarded in the append-only file, too, which
 * Redis may load. */
void guarded_effect_propagate_own(struct command_context *context, struct bytes key,
                                  const struct bytes *argv, uint32_t argc);

/* Whether effects get a guard and their fallbacks now. */
bool guarded_effect_is_needed(const struct command_context *context);

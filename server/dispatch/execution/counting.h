/* Commands that count keys while other workers go on (keyspace/counts.h). */
#pragma once

#include "server/dispatch/context.h"

/* The `find_slots` of such a command, whose class is EXCLUSIVE. By itself it then locks nothing. In a
 * transaction or script it stops the world, since the count must hold until their end. */
static inline struct slot_span counting_needs_no_slots(struct command_context *context) {
    return (struct slot_span){0, context->in_transaction ? SLOT_COUNT : 0};
}

/* Changes of a value that can't serve a blocked client, such as those of a stream's consumer groups. */
#pragma once

#include "server/dispatch/context.h"

/* As context_changed, but it sends no keyspace event, and wakes no client that waits for the key. */
void context_metadata_changed(struct command_context *context, const struct key *key);

/* Finds the first key of a command by the server's own table of commands (COMMAND), so that a
 * client can send the command to the right node of a cluster.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/resp/reply_reader.h"

struct command_keys;

/* Reads a reply to COMMAND, in RESP2 or RESP3. Skips entries that it does not understand. */
struct command_keys *command_keys_create(const struct reply *reply);
void command_keys_destroy(struct command_keys *keys); /* NULL is fine. */

/* Finds the first key among the words, which begin with the command's name. False when the command
 * has none, or is unknown. */
MUST_USE bool command_keys_find(const struct command_keys *keys, size_t argc,
                                const struct bytes *argv, struct bytes *out_key);

/* Calls `visit` with the index of each key. False: the command has none, or is unknown. */
bool command_keys_visit(const struct command_keys *keys, size_t argc, const struct bytes *argv,
                        void (*visit)(void *arg, size_t index), void *arg);

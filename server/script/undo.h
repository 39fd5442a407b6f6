/* Takes back a forwarded script that meets a key of another node (adr/0152).
 *
 * Each key's old value is kept from its first write on, and messages wait for the script's end. If that
 * needs more memory than there is, the script goes on and can no longer be undone.
 */
#pragma once

#include "server/dispatch/execution/held_messages.h"
#include "server/script/old_value.h"

/* An all-zero struct undoes nothing. */
struct script_undo {
    struct command_context *outer; /* Of EVAL. NULL: not begun, or ended. */
    struct saved_key *keys;
    struct slot_index *index; /* Of `keys`. */
    struct old_values values;
    struct held_messages messages;
    size_t key_bytes;
    size_t checked_bytes; /* The memory used when the headroom was last checked. */
};

void script_undo_begin(struct script_undo *undo, struct command_context *outer);
/* Before each command of the script, with its slots locked. */
void script_undo_prepare(struct script_undo *undo, struct command_context *context);
/* Drops the messages, and puts the keys back by further writes of the script's own command, which still
 * has their slots. O(size of their values). False: it can't, and nothing has changed. */
MUST_USE bool script_undo_apply(struct script_undo *undo);
/* Sends the messages that are left, and frees the old values. May be repeated. */
void script_undo_end(struct script_undo *undo);

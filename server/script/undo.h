/* Takes back the writes of a forwarded script that meets a key of another node (adr/0149).
 *
 * Each key is copied before its first write. Copying is bounded, so that a script does not get slow on
 * large values; beyond the bound nothing can be undone.
 */
#pragma once

#include "server/dispatch/context.h"

/* An all-zero struct is empty. */
struct script_undo {
    struct saved_key *keys;
    size_t bytes;
    bool is_incomplete;
};

/* Before the write of `context` runs. */
void script_undo_save(struct script_undo *undo, struct command_context *context);
/* Puts the keys back by further writes of the script's own command, which still has their slots.
 * False: it can't, and nothing has changed. */
MUST_USE bool script_undo_apply(struct script_undo *undo, struct command_context *outer);
void script_undo_deinit(struct script_undo *undo, struct databases *databases);

/* Takes back a forwarded script that meets a key of another node (adr/0152), or an optimistic one
 * that needs more than its slots (adr/0098). So is a script that a memory budget refuses after a
 * write (adr/0288). Dispatch also takes back a transaction that lacks memory.
 *
 * Each key's old value is kept from its first write on, and messages wait for the script's end. If that
 * needs more memory than there is, the script is stopped and taken back, too.
 */
#pragma once

#include "server/dispatch/execution/held_messages.h"
#include "server/journal/journal.h"
#include "server/script/old_value.h"

struct definitions;
struct dispatcher;

/* An all-zero struct undoes nothing. */
struct script_undo {
    struct command_context *outer; /* Of EVAL. NULL: not begun, or ended. */
    struct saved_key *keys;
    struct slot_index *index; /* Of `keys`. */
    struct old_values values;
    struct definitions *indexes; /* The search indexes before the first flush; NULL: none. */
    struct held_messages messages;
    uint64_t message_bytes_max; /* 0: no limit. */
    size_t key_bytes;
    int64_t checked_bytes; /* The thread's memory when the headroom was last checked. */
    const char *refusal;
    struct journal_unit lasting; /* The script's effects that an undo leaves, such as expiries. */
    uint32_t first_effect;       /* The script's first one in the unit of `outer`. */
    uint32_t next_effect;        /* The first that was not considered for `lasting`. */
    struct saved_key *touched;   /* The keys of the script's latest command. */
    uint64_t touched_at;         /* The count of changes and effects before that command. */
    bool sets_only_deadline;     /* That command is EXPIRE or one like it. */
    bool is_writing;             /* The script's latest command is a write. */
};

void script_undo_begin(struct script_undo *undo, struct command_context *outer,
                       uint64_t message_bytes_max);
/* False for a write that changes more than keys, such as SWAPDB or FT.CREATE. */
bool script_undo_covers(const struct command_context *context);
/* Before each command of the script, with its slots locked. Returns NULL, or an error: the command
 * could not be undone, and must not run. */
MUST_USE const char *script_undo_prepare(struct script_undo *undo, struct command_context *context);
/* Drops the messages and the effects, and puts the keys back. The script still has their slots.
 * O(size of their values), and may wait for the disk. */
void script_undo_apply(struct script_undo *undo);
/* Sends the messages that are left, and frees the old values. May be repeated. */
void script_undo_end(struct script_undo *undo);

/* Lets dispatch undo transactions (dispatch/session/exec_undo.h). */
void script_undo_attach(struct dispatcher *dispatcher);

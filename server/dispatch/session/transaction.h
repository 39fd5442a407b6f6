/* MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * WATCH registers the session's dirty word with the key in its slot (waiting/watches.h); a change
 * of the key sets the word. EXEC checks the word, and whether a watched key has expired since, with
 * the slots of all its commands and of the watched keys locked.
 */
#pragma once

#include "server/dispatch/context.h"

extern const struct command transaction_commands[];

/* As WATCH of one key, whose slot is locked. */
struct dispatcher;
void transaction_watch(struct dispatcher *dispatcher, struct session *session,
                       const struct keyspace *keyspace, const struct key *key, int64_t now_ms);
/* For watches that have begun on another node. */
struct recent_changes *transaction_recent_changes(struct dispatcher *dispatcher);

/* Forgets all watches of a session; locks their slots one at a time unless they are locked. */
void transaction_unwatch(struct databases *databases, struct session *session, bool is_locked);

/* As MULTI, without a reply. The session has no transaction. */
void transaction_begin(struct session *session);

/* Drops queued commands (DISCARD, RESET, end of the connection). */
void transaction_discard(struct session *session);

/* Marks the transaction as failed: EXEC will answer EXECABORT. */
void transaction_fail(struct session *session);

uint32_t transaction_queued(const struct session *session);  /* Commands; 0 outside MULTI. */
uint32_t transaction_watched(const struct session *session); /* Keys; 0 after EXEC. */
/* Bytes that its queue holds. */
size_t transaction_bytes(const struct session *session);
/* The size of the arguments that EXEC may store. Only inside MULTI. */
size_t transaction_write_bytes(const struct session *session);

/* What those arguments add to memory when they become values. Only inside MULTI. */
size_t transaction_value_bytes(const struct session *session);

/* Whether a command with this handler may follow in the running transaction. A script may run any.
 * O(queued commands). */
bool transaction_may_run_later(const struct command_context *context,
                               void (*handler)(struct command_context *context));

/* For a transaction that runs on another node. */
struct transaction_view {
    uint32_t count;
    uint32_t db; /* The one that is selected after its last command. */
    bool is_failed;
};
struct transaction_view transaction_view(const struct session *session);
/* Borrows the index-th queued command. */
struct command_request transaction_command_at(const struct session *session, uint32_t index);

/* Writes the database of each of the first `count` keys of a command that is being admitted. It is
 * not the session's after a queued SELECT; the keys of EXEC are those of its queue. */
void transaction_key_databases(const struct command_context *context, uint32_t *out,
                               uint32_t count);

/* The COMMAND_* flags of all queued commands together. The session has a transaction. */
uint64_t transaction_flags(const struct session *session);

/* The ledger: every allocated byte belongs to one account, by the allocator's real size.
 *
 * Each thread has a current account, at first data, and whatever it allocates or frees goes to that
 * account. Memory that is not data is charged in one of three ways:
 *
 *     a block     ledger_alloc(account, ...) and ledger_free(account, ...)
 *     a buffer    ledger_charge_buffer once; the buffer_* functions do the rest
 *     a section   ledger_enter ... ledger_leave, around code that allocates by itself
 *
 * A block must be freed in the account that it is charged to, on whichever thread. Otherwise both
 * accounts stay wrong for good. When a block changes its owner, ledger_move goes with it.
 *
 * Charging writes only to the calling thread's own memory and takes some nanoseconds. A reader on
 * another thread never sees a charged block as data, not even for a moment.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

enum ledger_account {
    LEDGER_DATA,        /* Keys, values, their tables, and what the process needs to start. */
    LEDGER_CLIENTS,     /* Connections, their buffers, and what is kept on their behalf. */
    LEDGER_REPLICATION, /* The replication stream: the backlog, links and their buffers. */
    LEDGER_SNAPSHOT,    /* Copies that a snapshot keeps, and its buffers. */
    LEDGER_AOF,         /* Writes on their way to the append-only file. */
    LEDGER_SLOT_MOVES,  /* Keys and changes on their way to or from another node. */
    LEDGER_SCRIPTS,     /* Interpreters and cached scripts. */
    LEDGER_FREEING,     /* Deleted, and waiting to be freed in the background. */
    LEDGER_COMPRESSION, /* Buffers and samples for compressing and reading values. */
    LEDGER_ACCOUNT_COUNT,
};

/* -- charging -- */

/* As the mem_* functions of the same names. */
MUST_USE void *ledger_alloc(enum ledger_account account, size_t size);
MUST_USE void *ledger_alloc_zero(enum ledger_account account, size_t size);
MUST_USE void *ledger_realloc(enum ledger_account account, void *block, size_t size);
MUST_USE void *ledger_try_alloc(enum ledger_account account, size_t size);
MUST_USE void *ledger_try_realloc(enum ledger_account account, void *block, size_t size);
void ledger_free(enum ledger_account account, void *block);

/* The buffer's memory, present and future, belongs to `account`, also after buffer_deinit. A copy
 * of the struct takes the account along. A buffer that was never charged, or is charged to data,
 * uses the thread's current account, as mem_alloc does. */
struct buffer;
void ledger_charge_buffer(enum ledger_account account, struct buffer *buffer);

/* Makes `account` the calling thread's current one, and returns the previous one for ledger_leave.
 * Sections nest. A thread that works for one account only enters it and never leaves. */
enum ledger_account ledger_enter(enum ledger_account account);
void ledger_leave(enum ledger_account previous);

/* Moves bytes between accounts; for a block, its mem_usable_size. */
void ledger_move(enum ledger_account from, enum ledger_account to, size_t bytes);

/* Stops counting pages of a block that have gone back to the kernel, and adds them to the thread's
 * reservation. A negative amount ends that, when the block is freed. */
void ledger_discount(enum ledger_account account, int64_t bytes);

/* A copy of the bytes with a NUL behind them, as bytes_copy_text. */
MUST_USE char *ledger_copy_text(enum ledger_account account, struct bytes bytes);

/* A command may allocate much that it frees again before it ends. Between these two calls, other
 * threads therefore see what this thread adds to data as memory of clients. They nest. */
void ledger_begin_command(void);
void ledger_end_command(void);

/* The calling thread has been granted so many bytes. Other threads see them as reserved until it has
 * allocated them, its command ends, or it passes 0. */
void ledger_reserve(size_t bytes);
/* Marks a part of the reservation for the command's commit. The thread's other claims must leave that free. */
void ledger_set_aside(size_t bytes);
/* The part that has not become data yet. Output for other clients must leave it to the command. */
size_t ledger_own_reservation(void);

/* -- reading -- */

struct ledger_totals {
    size_t bytes[LEDGER_ACCOUNT_COUNT];
    size_t used_bytes;     /* Their sum. */
    size_t command_bytes;  /* The part of clients that running commands hold; it may become data. */
    size_t reserved_bytes; /* By other threads; not a part of used_bytes. */
    size_t set_aside_bytes; /* By the calling thread. */
    size_t fresh_bytes; /* Allocated from their last reservations, and perhaps not written yet. */
};

/* Both take a mutex and read a few cache lines of each thread: not for every command. */
void ledger_read(struct ledger_totals *out);
size_t ledger_bytes(enum ledger_account account);

/* What the calling thread has added to the account, less what it has taken out. The difference of
 * two calls is the change in between. Some nanoseconds. */
int64_t ledger_thread_bytes(enum ledger_account account);

const char *ledger_account_name(enum ledger_account account); /* As in INFO: "slot_moves". */

/* -- bounds -- */

/* The bytes that the account may hold; 0: only its own options limit it. For base/pressure alone:
 * the account's owner calls pressure_share. */
size_t ledger_bound(enum ledger_account account);
void ledger_set_bound(enum ledger_account account, size_t bytes);

/* Keeps the process as a whole inside its container's limit, or inside the machine's memory if
 * maxmemory is a percentage (memory_is_confined).
 *
 *     |<------------ maxmemory ------------>|<------ the rest ------>|
 *     | data                                | waste | pool  | margin |
 *
 *     waste    resident memory that is not allocated: fragmentation, free pages that the allocator
 *              keeps, and stacks
 *     pool     shared by the ledger's other accounts and the kernel's memory, such as that of sockets.
 *              An account is slowed at two thirds of what the others leave
 *     margin   for code, file pages on their way to the disk, and growth between two measurements
 *
 * Growing waste meets these remedies, in order: free pages go back to the kernel; values are
 * defragmented in the background; the pool shrinks, down to a quarter of the rest; writers help to
 * defragment; and the limit of data falls below maxmemory.
 *
 * A script, and the reply of a command that has written, may go beyond their accounts' bounds
 * (adr/0124). So may one request at a time (adr/0136). Only such replies and that request lower
 * the limit of data.
 */
#pragma once

#include "server/base/ledger.h"
#include "server/dispatch/dispatch.h"
#include "server/keyspace/memory_options.h"

struct budget;
struct defrag;

/* `defrag` may be NULL. `limits` change while everything is parked. */
struct budget *budget_create(const struct memory_options *limits, struct defrag *defrag);
void budget_destroy(struct budget *budget); /* NULL is fine. */

/* The limits have changed: sets the ledger's bounds. That of data is maxmemory, or less while
 * waste leaves no room for it. Everything parked. */
void budget_apply_limits(struct budget *budget);

/* Before a write. Measures the process if that is due, and defragments for a bounded time if the
 * write would not fit otherwise. The worker's turn is held, no slot is locked. */
void budget_before_write(struct budget *budget, struct dispatch_worker *worker);

/* The same for a timer. Returns after how many milliseconds to call again; 0: with the next tick. */
uint64_t budget_continue(struct budget *budget, struct dispatch_worker *worker);

/* Before data grows by `bytes`. The next writes pause for up to a second (growth_pause.h) if the process is
 * near its limit while a snapshot is above its bound, as when deleted values are replaced before they are saved. */
void budget_pace_growth(struct budget *budget, struct dispatch_worker *worker, uint64_t bytes);

/* Sets the bounds so that they leave room for one request, in place of the last one. False, with no
 * change: it can't fit, with `has_victims` not even after evictions. A claim for no extra bytes says that
 * the held ones are about to become data, so the limit of data rises again. */
bool budget_reserve(struct budget *budget, const struct room_claim *claim, bool has_victims);
void budget_release(struct budget *budget);

/* `is_full` of the last plan. */
bool budget_is_full(const struct budget *budget);

/* One short round. False: there is nothing to gain. The worker is as for budget_before_write. */
bool budget_defragment(struct budget *budget, struct dispatch_worker *worker);

/* -- the arithmetic -- */

struct budget_facts {
    uint64_t whole_bytes;
    uint64_t max_bytes;
    bool is_loading; /* Data is about to grow to maxmemory, and will not wait for room. */
    struct ledger_totals totals;
    uint64_t waste_bytes;
    uint64_t fragmented_bytes; /* The part of the waste that defragmentation can recover. */
    uint64_t kernel_bytes;
    uint64_t socket_bytes;  /* The part of it that is known to be for clients. */
    uint64_t request_bytes; /* Reserved for one request. */
    uint64_t
        claimed_bytes; /* The same with all other pooled memory at that time; 0: it must not evict. */
};

struct budget_plan {
    uint64_t bounds[LEDGER_ACCOUNT_COUNT];
    uint64_t data_beside_request; /* A further limit of data, which applies at once. */
    bool is_wasteful;             /* Waste takes over half of what data leaves. */
    bool is_full;                 /* Data and waste reach into the smallest pool. */
};

struct budget_plan budget_plan(const struct budget_facts *facts);

/* The allocator's reuse limit (base/mem_reuse.h). `max_bytes` 0: there is no maxmemory. */
uint64_t budget_reuse_limit(uint64_t whole_bytes, uint64_t max_bytes);

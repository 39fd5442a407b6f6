/* Decides who gets memory under a memory limit (docs/internals/memory.md). It does no IO and has no
 * state: facts go in, and a plan or a verdict comes out. pressure.h runs it for the process.
 *
 *     |<------------ maxmemory ------------>|<------ the rest ------>|
 *     | data                                | waste | pool  | margin |
 *
 *     waste     resident but not allocated: fragmentation, free pages and stacks
 *     pool      shared by the ledger's other accounts and the kernel's buffers
 *     margin    for code, file pages, and growth between two measurements
 *     headroom  what the process can take before it reaches the margin
 */
#pragma once

#include "server/base/ledger.h"

enum pressure_level {
    PRESSURE_NORMAL,
    PRESSURE_TIGHT,    /* The headroom no longer covers what was promised, or a crowd waits. */
    PRESSURE_CRITICAL, /* The headroom is nearly gone. */
};

/* Parts of the limit, or of an account's bound. rules.c has the fractions. */
enum pressure_share {
    /* An enum ledger_account stands for the account's whole bound. */
    SHARE_MARGIN = LEDGER_ACCOUNT_COUNT,
    SHARE_LAST_MARGIN, /* The part of the margin that nothing may take. */
    SHARE_UNASKED,     /* A command may grow by this much without asking. */
    SHARE_PURGE,       /* Fewer free pages are not worth a purge. */
    SHARE_KEPT,        /* A worker's buffer or garbage that stays for the next command. */
    SHARE_DATA_MIN, /* Evictions leave this much data, counting a request that has arrived whole, */
    SHARE_DATA_LAST,       /* and this much in any case. */
    SHARE_SCRIPT_DATA_MIN, /* A script that may never end evicts no data below this. */
    SHARE_DATA_SLACK,      /* Writes may exceed the bound of data by this much. */
    SHARE_FREEING,
    SHARE_REUSE, /* See base/mem_reuse.h. */
    SHARE_POOL_MIN,
    SHARE_REQUEST,             /* The request size that is promised if keys can be evicted. */
    SHARE_REQUEST_BESIDE_DATA, /* The request size that is promised otherwise. */
    SHARE_SLOW_CLIENTS,        /* What slow clients may hold beyond the bound; see pace.h. */
    SHARE_CROWD,               /* If queued requests hold more, short requests have to ask, too. */
    SHARE_SMALL_BUFFER,        /* Only claims up to this size may fill the bound of clients. */
    SHARE_LARGE_BUFFERS,       /* Larger claims stop here. */
    SHARE_UNREAD_OUTPUT,       /* Clients with unread replies stop here. */
    SHARE_HEAVY_CLIENT,
    SHARE_IDLE_CLIENTS, /* Stalled clients may keep this much. */
    SHARE_PIPELINE,     /* Input that waits behind unread replies. */
    SHARE_BATCH,        /* Keys are evicted for so much of that input. */
    SHARE_TRACKING,
    SHARE_BUS_BUSY,  /* Messages for the cluster bus, before publishers wait. */
    SHARE_BUS_STUCK, /* Messages for a node that does not read. */
    SHARE_BACKLOG,
    SHARE_SYNC_BUFFER,
    SHARE_LARGE_UNIT, /* A replica may lag by one such unit beyond the bound. */
    SHARE_AOF_UNWRITTEN,
    SHARE_AOF_GIVE_UP,
    SHARE_STASH_MIN, /* What a snapshot's stash keeps beside deleted values. */
    SHARE_SCRIPT_HEAPS,
    SHARE_SCRIPT_RUNNING, /* Loaded scripts leave this much to running ones. */
    SHARE_SCRIPT_CACHE,
    SHARE_COUNT,
};

struct pressure_facts {
    uint64_t limit_bytes;
    uint64_t max_bytes;                    /* maxmemory. A container's limit stands in for 0. */
    uint64_t bounds[LEDGER_ACCOUNT_COUNT]; /* Of the last plan; 0: there was none. */
    uint64_t elapsed_us;                   /* Since the last plan. */
    bool is_loading;                       /* Data is about to grow to maxmemory. */
    bool is_cache;                         /* The policy evicts. */
    bool has_unmet_claim;                  /* A request has just lacked memory. */
    struct ledger_totals totals;
    uint64_t resident_bytes;
    uint64_t fragmented_bytes; /* The waste that defragmentation can recover. */
    uint64_t script_bytes; /* Loaded scripts and functions: no bound can take their memory back. */
    uint64_t kernel_bytes;
    uint64_t socket_bytes;     /* The part of kernel_bytes that waits in the sockets of clients. */
    uint64_t queued_bytes;     /* What has arrived of the requests that wait for memory. */
                               /* Parts of the clients' account that are outside its bound: */
    uint64_t connection_bytes; /* what idle connections need, */
    uint64_t result_bytes;     /* unsent replies of writes, */
    uint64_t overdrawn_bytes;  /* the buffers of clients that have given the overdraft up, */
    uint64_t overdraft_bytes;  /* and the buffers of the one client that has the overdraft. */
    uint64_t complete_bytes;   /* That client's request, once it has arrived whole. */
    uint64_t request_bytes;    /* overdraft_bytes with that client's last claim. */
    uint64_t claimed_bytes;    /* The whole pool with that claim; 0: the claim evicts nothing. */
};

struct pressure_plan {
    uint64_t bounds[LEDGER_ACCOUNT_COUNT];
    bool is_wasteful;     /* Waste takes over half of what data leaves. */
    bool is_full;         /* Data and waste reach into the smallest pool. */
    uint32_t memory_rate; /* For the writers' brake (brake.h). */
    uint32_t snapshot_rate;
};

enum pressure_kind {
    PRESSURE_BUFFER,    /* A client's buffer, within the bound of clients. */
    PRESSURE_BURST,     /* A buffer beyond its account's bound, from spare headroom. */
    PRESSURE_OVERDRAFT, /* A client's buffer beyond that bound, for one client at a time. */
    PRESSURE_CONNECTION,
    PRESSURE_WORK,   /* A running command, or work that is optional. */
    PRESSURE_FINISH, /* History, or a command that has written: it may use part of the margin. */
    PRESSURE_STREAM, /* The next bytes of a primary's stream. */
    PRESSURE_RETAIN, /* Old data that a snapshot can't spill: it leaves some headroom. */
};

struct pressure_claim {
    enum pressure_kind kind;
    uint64_t bytes;       /* Needed now. */
    uint64_t later_bytes; /* The rest of a request, as far as it is announced. */
    uint64_t copy_bytes;  /* Needed when that request runs. */
    uint64_t held_bytes;  /* Already taken. */
    uint64_t waited_ms;
    bool may_evict;
    bool is_reply;
    bool is_last;        /* The request can run without a further claim, if it is short. */
    bool may_be_endless; /* A script that has not written. */
};

static inline uint64_t rules_claim_bytes(const struct pressure_claim *claim) {
    return claim->bytes + claim->later_bytes + claim->copy_bytes;
}

enum pressure_verdict {
    PRESSURE_GO,
    PRESSURE_WAIT, /* Ask again after evictions, or after others have freed memory. */
    PRESSURE_REFUSE,
};

struct pressure_plan rules_plan(const struct pressure_facts *facts);
enum pressure_level rules_level(const struct pressure_facts *facts);
enum pressure_verdict rules_judge(const struct pressure_facts *facts,
                                  const struct pressure_claim *claim);
/* Notes a claim for the overdraft that was not refused, so that the next plans free its memory. A claim
 * for no bytes says that the held ones are about to become data. */
void rules_reserve(struct pressure_facts *facts, const struct pressure_claim *claim);

/* `share` is an enum pressure_share or an enum ledger_account. Reads only the two limits, and the
 * bound of the account that rules_share_account names. */
uint64_t rules_share(const struct pressure_facts *facts, unsigned share);
unsigned rules_share_account(unsigned share);
/* What a claim of this kind can get without evictions. */
uint64_t rules_headroom(const struct pressure_facts *facts, enum pressure_kind kind);
/* The part of the clients' account and their sockets to which the bound applies. */
uint64_t rules_client_bytes(const struct pressure_facts *facts);
/* Evictions for this claim leave at least so much data. */
uint64_t rules_data_floor(const struct pressure_facts *facts, const struct pressure_claim *claim);
/* The fragmentation that is not worth a walk over the keys. */
uint64_t rules_tolerated_gaps(uint64_t allocated_bytes, bool is_full);

/* Runs rules.h and brake.h for the process: measures it, and publishes the level and the bounds.
 * Like the ledger, there is one for the process. Any thread may call. */
#pragma once

#include "server/base/pressure/brake.h"
#include "server/base/pressure/rules.h"

/* The level, and a bit for the brake. While it is 0, a small command need not ask. */
extern _Atomic uint32_t pressure_word;

static inline bool pressure_is_on(void) {
    return atomic_load_explicit(&pressure_word, memory_order_relaxed) != 0;
}

enum pressure_level pressure_level(void);
enum pressure_level pressure_measure_level(void); /* Also publishes it. Some microseconds. */
bool pressure_is_limited(void);                   /* Whether there is a memory limit. */
/* Whether the buffers of TCP sockets count for that limit: cgroup v1 leaves them out. */
bool pressure_counts_tcp(void);

/* As rules_share. Without a memory limit only data and "freeing" have bounds, and the others are 0. */
uint64_t pressure_share(unsigned share);
/* The request size that is promised, if a cache has keys to evict. */
uint64_t pressure_request_size(void);
/* `bytes`, or the share if there is one and it is less. */
uint64_t pressure_cap(unsigned share, uint64_t bytes);
/* pressure_cap for a queue whose producer can wait. The queue is very short while the level is critical. */
uint64_t pressure_cap_queue(unsigned share, uint64_t bytes);

/* -- asking: each call takes some microseconds, and may give free pages back to the kernel -- */

/* A claim for the overdraft that is not refused replaces the previous one. An empty claim ends it. */
enum pressure_verdict pressure_ask(struct pressure_claim claim);

static inline bool pressure_fits(enum pressure_kind kind, uint64_t bytes) {
    return pressure_ask((struct pressure_claim){.kind = kind, .bytes = bytes}) == PRESSURE_GO;
}

/* For a caller that takes what it can get, and would like `wanted_bytes`. UINT64_MAX: no limit. */
uint64_t pressure_headroom(enum pressure_kind kind, uint64_t wanted_bytes);
uint64_t pressure_client_bytes(void);
uint64_t pressure_data_floor(const struct pressure_claim *claim);

/* -- what the ledger does not know -- */

enum pressure_gauge {
    GAUGE_SOCKET_BYTES,
    GAUGE_CONNECTIONS,
    GAUGE_CONNECTION_BYTES,
    GAUGE_RESULT_BYTES,
    GAUGE_OVERDRAWN_BYTES,
    GAUGE_OVERDRAFT_BYTES,
    GAUGE_COMPLETE_BYTES,
    GAUGE_UNTOUCHED_BYTES, /* The allocator's rounding of the overdraft's input: never resident. */
    GAUGE_CONSUMED_BYTES,  /* Input that running commands have given back. */
    GAUGE_QUEUED_BYTES,
    GAUGE_SCRIPT_BYTES,
    GAUGE_REFUSALS, /* For metrics: requests and connections. */
    GAUGE_COUNT,
};

void pressure_add(enum pressure_gauge gauge, int64_t change);
void pressure_set(enum pressure_gauge gauge, uint64_t value);
uint64_t pressure_get(enum pressure_gauge gauge);
/* Counts that `what` was refused for lack of memory, and logs it at most every few seconds. */
void pressure_note_refusal(const char *what);

/* -- the brake -- */

void pressure_slow_writers(enum brake_source source, uint32_t rate, uint64_t lasting_ms);
uint32_t pressure_write_rate(bool adds_data);

/* -- for those who apply the remedies -- */

struct pressure_limits {
    uint64_t limit_bytes; /* Of the container, or else of the machine. */
    uint64_t max_bytes;
    bool has_container;
    bool is_limited;
    bool is_cache;
};

void pressure_set_limits(struct pressure_limits limits);
void pressure_set_loading(bool is_loading);
/* Whether a deleted value must bypass the reclaimer, since the next write may need its memory. */
bool pressure_frees_at_once(void);

enum pressure_remedy {
    REMEDY_FLUSH_CACHES = 1 << 0, /* Those of the allocator, in each thread. */
    REMEDY_COMPRESS = 1 << 1,
    REMEDY_DEFRAG = 1 << 2,     /* In the background. */
    REMEDY_DEFRAG_NOW = 1 << 3, /* Writers must help. */
};

/* Makes a new plan if one is due or `is_forced`. Returns the remedies that the process needs. */
unsigned pressure_review(bool is_forced);
/* Makes a new plan if data, which is `data_bytes` now, has taken half of the last one's headroom.
 * Short requests such as SETRANGE can add data faster than the period of reviews allows for. */
void pressure_review_growth(uint64_t data_bytes);
uint64_t pressure_review_period_us(void);
/* All fragmentation, after the calling thread has given its cache back. */
uint64_t pressure_gap_bytes(void);
/* Whether defragmentation could recover so many bytes. */
bool pressure_has_gaps(uint64_t bytes);
/* False after a walk that moved almost nothing, true after many deletions. */
void pressure_expect_gaps(bool has_gaps);

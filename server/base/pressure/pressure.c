#include "server/base/pressure/pressure.h"

#include <pthread.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/mem_reuse.h"
#include "server/base/mem_watch.h"
#include "server/base/memory_limit.h"
#include "server/base/minmax.h"

enum {
    LEVEL_BITS = 3,
    BRAKE_BIT = 4,
    GROWTH_BYTES_PER_US = 4096, /* All but data is assumed to grow no faster. */
    REVIEW_MIN_US = 1000,
    REVIEW_MAX_US = 100 * 1000,
    REPORT_MS = 50,
    UNMET_MS = 1000,
    KERNEL_US = 10 * 1000, /* Between two readings of the kernel's memory. */
    SOCKET_BYTES = 4096,   /* The most that a kernel charges for an idle socket. */
    MEASURED_SOCKETS_MIN = 256,
    VAIN_REST_US = 2 * 1000 * 1000,
    PURGES_MAX = 4,
    PURGE_REST_US = 5000,
    LOG_PERIOD_MS = 10 * 1000,
};

_Atomic uint32_t pressure_word CACHE_ALIGNED;

static struct {
    _Atomic uint64_t limit_bytes, max_bytes;
    _Atomic bool is_limited, is_loading, is_cache, exempts_tcp;
    _Atomic uint64_t gauges[GAUGE_COUNT] CACHE_ALIGNED;
    struct brake brake CACHE_ALIGNED;
    _Atomic uint64_t waste_bytes; /* When no other thread had fresh blocks. */
    _Atomic uint64_t vain_until_us, quiet_until_ms, unmet_until_ms;
    pthread_mutex_t lock; /* For a review, which alone writes the members below. */
    _Atomic uint64_t request_bytes, claimed_bytes, kernel_bytes, reviewed_us, period_us;
    _Atomic uint64_t due_data_bytes; /* With more data the next review is due before its time. */
    _Atomic unsigned remedies;
    _Atomic uint64_t socket_rebate; /* What this kernel charges less than SOCKET_BYTES. */
    uint64_t kernel_at_us;
    uint64_t unpurged_bytes; /* The waste besides gaps that the last purge left. */
    uint64_t vain_gap_bytes; /* The gaps that the last walk left. */
    struct memory_group group;
} process = {.lock = MUTEX_INITIALIZER(LOCK_PRESSURE)};

/* -- facts -- */

/* Leaves out the resident memory, which takes a system call. */
static struct pressure_facts read_facts(void) {
    struct pressure_facts facts = {
        .limit_bytes = process.limit_bytes,
        .max_bytes = process.max_bytes,
        .is_loading = process.is_loading,
        .is_cache = process.is_cache,
        .socket_bytes = pressure_get(GAUGE_SOCKET_BYTES),
        .connection_bytes = pressure_get(GAUGE_CONNECTION_BYTES),
        .result_bytes = pressure_get(GAUGE_RESULT_BYTES),
        .overdrawn_bytes = pressure_get(GAUGE_OVERDRAWN_BYTES),
        .overdraft_bytes =
            sub_or_zero(pressure_get(GAUGE_OVERDRAFT_BYTES), pressure_get(GAUGE_CONSUMED_BYTES)),
        .complete_bytes = pressure_get(GAUGE_COMPLETE_BYTES),
        .queued_bytes = pressure_get(GAUGE_QUEUED_BYTES),
        .request_bytes = process.request_bytes,
        .claimed_bytes = process.claimed_bytes,
    };
    facts.kernel_bytes = max_u64(process.kernel_bytes,
                                 facts.socket_bytes + pressure_get(GAUGE_CONNECTIONS) *
                                                          (SOCKET_BYTES - process.socket_rebate));
    for (int account = 0; account < LEDGER_ACCOUNT_COUNT; account++)
        facts.bounds[account] = ledger_bound((enum ledger_account)account);
    ledger_read(&facts.totals);
    facts.totals.reserved_bytes += facts.totals.set_aside_bytes;
    uint64_t untouched =
        min_u64(pressure_get(GAUGE_UNTOUCHED_BYTES), facts.totals.bytes[LEDGER_CLIENTS]);
    facts.totals.bytes[LEDGER_CLIENTS] -= untouched;
    facts.totals.used_bytes -= untouched;
    facts.script_bytes =
        min_u64(pressure_get(GAUGE_SCRIPT_BYTES), facts.totals.bytes[LEDGER_SCRIPTS]);
    // A reply may refer to a value that is still data, as that of GETEX does.
    facts.result_bytes =
        min_u64(facts.result_bytes, sub_or_zero(facts.totals.bytes[LEDGER_CLIENTS],
                                                facts.connection_bytes + facts.overdraft_bytes));
    return facts;
}

/* A block becomes resident only as it is written, and until then it would hide the waste. */
static uint64_t with_fresh_blocks(const struct ledger_totals *totals, uint64_t resident_bytes) {
    if (totals->fresh_bytes == 0)
        process.waste_bytes = sub_or_zero(resident_bytes, totals->used_bytes);
    uint64_t hidden = sub_or_zero(totals->used_bytes + process.waste_bytes, resident_bytes);
    return resident_bytes + min_u64(hidden, totals->fresh_bytes);
}

static struct pressure_facts measure(enum pressure_kind kind, uint64_t wanted_bytes) {
    // A purge skips an arena that another thread is purging, and a load must not fail for that.
    int purges = kind == PRESSURE_FINISH && process.is_loading ? PURGES_MAX : 1;
    for (int i = 0;; i++) {
        uint64_t resident = memory_limit_usage();
        struct pressure_facts facts = read_facts();
        facts.resident_bytes = with_fresh_blocks(&facts.totals, resident);
        if (i == purges || rules_headroom(&facts, kind) >= wanted_bytes) return facts;
        if (i > 0) usleep(PURGE_REST_US);
        mem_purge();
    }
}

void pressure_add(enum pressure_gauge gauge, int64_t change) {
    if (change != 0) process.gauges[gauge] += (uint64_t)change;
}

void pressure_set(enum pressure_gauge gauge, uint64_t value) {
    process.gauges[gauge] = value;
}

uint64_t pressure_get(enum pressure_gauge gauge) {
    return process.gauges[gauge];
}

void pressure_note_refusal(const char *what) {
    pressure_add(GAUGE_REFUSALS, 1);
    if (clock_monotonic_ms() < process.quiet_until_ms) return;
    process.quiet_until_ms = clock_monotonic_ms() + LOG_PERIOD_MS;
    log_warning(
        "Refused %s: it does not fit into the memory limit. mem_refusals counts all such cases.",
        what);
}

/* -- the published word -- */

static void publish_level(enum pressure_level level) {
    uint32_t word = pressure_word;
    while ((word & LEVEL_BITS) != level &&
           !atomic_compare_exchange_weak(&pressure_word, &word, (word & BRAKE_BIT) | level)) {
    }
}

enum pressure_level pressure_level(void) {
    return (enum pressure_level)(pressure_word & LEVEL_BITS);
}

enum pressure_level pressure_measure_level(void) {
    if (!process.is_limited) return PRESSURE_NORMAL;
    const struct pressure_facts facts = measure(PRESSURE_BURST, 1);
    publish_level(rules_level(&facts));
    return rules_level(&facts);
}

void pressure_slow_writers(enum brake_source source, uint32_t rate, uint64_t lasting_ms) {
    brake_report(&process.brake, source, rate, clock_monotonic_ms(), lasting_ms);
    if (rate < BRAKE_FULL_RATE && (pressure_word & BRAKE_BIT) == 0) pressure_word |= BRAKE_BIT;
}

uint32_t pressure_write_rate(bool adds_data) {
    if ((pressure_word & BRAKE_BIT) == 0) return BRAKE_FULL_RATE;
    uint64_t now_ms = clock_monotonic_ms();
    // This may hide a report that is being made, but a source repeats its report.
    if (brake_rate(&process.brake, true, now_ms) == BRAKE_FULL_RATE) pressure_word &= LEVEL_BITS;
    return brake_rate(&process.brake, adds_data, now_ms);
}

/* -- reviews -- */

/* Purges free pages if enough have gathered, and finds out what defragmentation could recover. */
static void examine_waste(struct pressure_facts *facts, bool is_full, uint64_t now_us) {
    struct mem_stats stats;
    mem_stats_read(&stats);
    uint64_t gaps = sub_or_zero(stats.active_bytes, stats.allocated_bytes);
    uint64_t unpurged = sub_or_zero(facts->resident_bytes, facts->totals.used_bytes + gaps);
    if (is_full || unpurged > process.unpurged_bytes + rules_share(facts, SHARE_PURGE)) {
        mem_purge();
        *facts = measure(PRESSURE_WORK, 0);
        process.unpurged_bytes =
            sub_or_zero(facts->resident_bytes, facts->totals.used_bytes + gaps);
    }
    process.unpurged_bytes = min_u64(process.unpurged_bytes, unpurged);
    if (gaps > process.vain_gap_bytes + rules_share(facts, SHARE_LAST_MARGIN))
        pressure_expect_gaps(true);
    if (now_us < process.vain_until_us) return;
    process.vain_gap_bytes = gaps;
    facts->fragmented_bytes =
        sub_or_zero(gaps, rules_tolerated_gaps(stats.allocated_bytes, is_full));
}

static void review(void) {
    uint64_t now_us = clock_monotonic_us();
    if (!process.is_limited) return;
    if (now_us >= process.kernel_at_us) {
        process.kernel_bytes = memory_limit_kernel_bytes(&process.group);
        uint64_t count = pressure_get(GAUGE_CONNECTIONS);
        uint64_t objects = count < MEASURED_SOCKETS_MIN
                               ? UINT64_MAX
                               : memory_limit_kernel_objects_max(&process.group);
        process.socket_rebate = sub_or_zero(SOCKET_BYTES, objects / max_u64(count, 1));
        process.kernel_at_us = now_us + KERNEL_US;
    }
    struct pressure_facts facts = measure(PRESSURE_WORK, 0);
    struct pressure_plan plan = rules_plan(&facts);
    if (plan.is_wasteful || plan.is_full || rules_level(&facts) == PRESSURE_CRITICAL ||
        rules_headroom(&facts, PRESSURE_WORK) < facts.request_bytes)
        examine_waste(&facts, plan.is_full, now_us);
    facts.elapsed_us = min_u64(now_us - process.reviewed_us, REVIEW_MAX_US);
    plan = rules_plan(&facts);
    for (int account = 0; account < LEDGER_ACCOUNT_COUNT; account++)
        ledger_set_bound((enum ledger_account)account, plan.bounds[account]);
    publish_level(rules_level(&facts));
    pressure_slow_writers(BRAKE_MEMORY, plan.memory_rate, REPORT_MS);
    pressure_slow_writers(BRAKE_SNAPSHOT, plan.snapshot_rate, REPORT_MS);
    bool is_urgent = plan.is_full || rules_level(&facts) == PRESSURE_CRITICAL;
    unsigned defrag = is_urgent ? REMEDY_DEFRAG | REMEDY_DEFRAG_NOW : REMEDY_DEFRAG;
    process.remedies = (plan.is_wasteful ? REMEDY_FLUSH_CACHES : 0u) |
                       (is_urgent ? REMEDY_COMPRESS : 0u) |
                       (facts.fragmented_bytes > 0 ? defrag : 0u);
    uint64_t headroom = rules_headroom(&facts, PRESSURE_FINISH);
    process.due_data_bytes = facts.totals.bytes[LEDGER_DATA] + headroom / 2;
    uint64_t safe_us = headroom / GROWTH_BYTES_PER_US;
    process.period_us = min_u64(max_u64(safe_us, REVIEW_MIN_US), REVIEW_MAX_US);
    process.reviewed_us = now_us;
}

unsigned pressure_review(bool is_forced) {
    if (!process.is_limited) return 0;
    if (!is_forced && clock_monotonic_us() < process.reviewed_us + process.period_us)
        return process.remedies;
    // Writers queue up behind a review, since its thread may have lost the processor.
    pthread_mutex_lock(&process.lock);
    if (is_forced || clock_monotonic_us() >= process.reviewed_us + process.period_us) review();
    pthread_mutex_unlock(&process.lock);
    return process.remedies;
}

void pressure_review_growth(uint64_t data_bytes) {
    if (process.is_limited && data_bytes > process.due_data_bytes) pressure_review(true);
}

uint64_t pressure_review_period_us(void) {
    return process.period_us;
}

uint64_t pressure_gap_bytes(void) {
    struct mem_stats stats;
    mem_give_back_cache();
    mem_stats_read(&stats);
    return sub_or_zero(stats.active_bytes, stats.allocated_bytes);
}

bool pressure_has_gaps(uint64_t bytes) {
    struct mem_stats stats;
    mem_stats_read(&stats);
    return stats.active_bytes >=
           stats.allocated_bytes + rules_tolerated_gaps(stats.allocated_bytes, true) + bytes;
}

void pressure_expect_gaps(bool has_gaps) {
    process.vain_until_us = has_gaps ? 0 : clock_monotonic_us() + VAIN_REST_US;
}

void pressure_set_loading(bool is_loading) {
    if (process.is_loading != is_loading) process.is_loading = is_loading;
}

bool pressure_frees_at_once(void) {
    return pressure_level() == PRESSURE_CRITICAL || (process.is_loading && process.is_limited);
}

void pressure_set_limits(struct pressure_limits limits) {
    pthread_mutex_lock(&process.lock);
    process.limit_bytes = limits.limit_bytes;
    process.max_bytes = limits.max_bytes;
    process.is_limited = limits.is_limited;
    process.is_cache = limits.is_cache;
    process.group = (struct memory_group){0};
    if (limits.has_container) memory_limit_find_group("", &process.group);
    process.exempts_tcp = process.group.folder[0] != '\0' && !process.group.is_unified;
    mem_reuse_set_limit(pressure_cap(SHARE_REUSE, MEM_REUSE_MAX_BYTES));
    ledger_set_bound(LEDGER_DATA, limits.max_bytes);
    if (!limits.is_limited) {
        for (int account = LEDGER_DATA + 1; account < LEDGER_ACCOUNT_COUNT; account++)
            ledger_set_bound((enum ledger_account)account, 0);
        if (limits.max_bytes > 0) ledger_set_bound(LEDGER_FREEING, pressure_share(SHARE_FREEING));
        process.request_bytes = process.claimed_bytes = process.kernel_bytes = 0;
        publish_level(PRESSURE_NORMAL);
    }
    review();
    pthread_mutex_unlock(&process.lock);
}

/* -- asking -- */

bool pressure_is_limited(void) {
    return atomic_load_explicit(&process.is_limited, memory_order_relaxed);
}

bool pressure_counts_tcp(void) {
    return !process.exempts_tcp;
}

uint64_t pressure_share(unsigned share) {
    if (share < LEDGER_ACCOUNT_COUNT) return ledger_bound((enum ledger_account)share);
    unsigned account = rules_share_account(share);
    struct pressure_facts facts; // Writes and scripts come here, so only what is needed is read.
    facts.limit_bytes = process.limit_bytes;
    facts.max_bytes = process.max_bytes;
    facts.bounds[account] = ledger_bound((enum ledger_account)account);
    return rules_share(&facts, share);
}

uint64_t pressure_request_size(void) {
    return pressure_share(process.is_cache ? SHARE_REQUEST : SHARE_REQUEST_BESIDE_DATA);
}

uint64_t pressure_cap(unsigned share, uint64_t bytes) {
    uint64_t most = pressure_share(share);
    return most != 0 && most < bytes ? most : bytes;
}

uint64_t pressure_cap_queue(unsigned share, uint64_t bytes) {
    enum { SHORT_BYTES = 256 << 10 }; // Two pieces of a snapshot: a queue may keep its last one.
    return pressure_cap(share, pressure_level() == PRESSURE_CRITICAL ? min_u64(bytes, SHORT_BYTES)
                                                                     : bytes);
}

uint64_t pressure_client_bytes(void) {
    const struct pressure_facts facts = read_facts();
    return rules_client_bytes(&facts);
}

uint64_t pressure_data_floor(const struct pressure_claim *claim) {
    const struct pressure_facts facts = read_facts();
    return rules_data_floor(&facts, claim);
}

static bool applies_to(enum pressure_kind kind) {
    return kind == PRESSURE_RETAIN ? process.limit_bytes != 0 : process.is_limited;
}

uint64_t pressure_headroom(enum pressure_kind kind, uint64_t wanted_bytes) {
    if (!applies_to(kind)) return UINT64_MAX;
    const struct pressure_facts facts = measure(kind, wanted_bytes);
    if (rules_headroom(&facts, kind) > 0)
        mem_watch_allow(min_u64(wanted_bytes, rules_headroom(&facts, kind)));
    return rules_headroom(&facts, kind);
}

NOINLINE enum pressure_verdict pressure_ask(struct pressure_claim claim) {
    if (!applies_to(claim.kind)) return PRESSURE_GO;
    enum pressure_level level = pressure_level();
    bool is_by_bound =
        claim.kind == PRESSURE_BUFFER &&
        (level == PRESSURE_NORMAL ||
         claim.bytes <= (level == PRESSURE_TIGHT ? pressure_share(SHARE_SMALL_BUFFER) : 0));
    struct pressure_facts facts = is_by_bound ? read_facts() : measure(claim.kind, claim.bytes);
    // A command can use up the headroom before the next review, which others must learn at once.
    if (claim.kind == PRESSURE_WORK && pressure_level() == PRESSURE_NORMAL &&
        rules_level(&facts) != PRESSURE_NORMAL)
        publish_level(PRESSURE_TIGHT);
    facts.has_unmet_claim =
        claim.kind == PRESSURE_RETAIN && clock_monotonic_ms() < process.unmet_until_ms;
    enum pressure_verdict verdict = rules_judge(&facts, &claim);
    if (verdict == PRESSURE_GO && !is_by_bound) mem_watch_allow(claim.bytes);
    if (verdict != PRESSURE_GO &&
        (claim.kind == PRESSURE_OVERDRAFT || claim.kind == PRESSURE_STREAM ||
         (claim.kind == PRESSURE_WORK && claim.may_evict)))
        process.unmet_until_ms = clock_monotonic_ms() + UNMET_MS;
    if (claim.kind != PRESSURE_OVERDRAFT || verdict == PRESSURE_REFUSE) return verdict;
    rules_reserve(&facts, &claim);
    pthread_mutex_lock(&process.lock);
    process.request_bytes = facts.request_bytes;
    process.claimed_bytes = facts.claimed_bytes;
    review();
    pthread_mutex_unlock(&process.lock);
    return verdict;
}

#include "server/upkeep/budget.h"

#include <sched.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/mem_reuse.h"
#include "server/base/memory_limit.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/dispatch/execution/growth_pause.h"
#include "server/upkeep/defrag.h"

enum {
    BOUND_MIN_BYTES = 1 << 20,
    MARGIN_MIN_BYTES = 6 << 20,
    MARGIN_SHARE = 32,     /* Of the whole, as a divisor. */
    DATA_MIN_SHARE = 4,    /* Of the whole. */
    POOL_MIN_SHARE = 4,    /* Of the rest. */
    FREEING_SHARE = 16,    /* Of maxmemory. */
    PURGE_SHARE = 256,     /* Of the whole: fewer free pages are not worth a purge. */
    REUSE_SHARE = 100,     /* Of maxmemory: a few such runs of free pages fit into the margin. */
    DENSE_SHARE = 16,      /* Fragmentation up to this share of the allocated memory stays. */
    FULL_DENSE_SHARE = 32, /* The same when the pool is at its smallest. */
    GROWTH_BYTES_PER_US = 4096, /* The process is assumed to grow no faster. */
    REVIEW_MIN_US = 1000,
    REVIEW_MAX_US = 100 * 1000,
    YIELD_ALL_US =
        20 * 1000 * 1000,       /* The limit of data falls at this pace, from maxmemory to 0. */
    ASSIST_MAX_US = 100 * 1000, /* For one write. */
    KERNEL_US = 10 * 1000,      /* Between two readings of the kernel's memory. */
    CACHES_US = 200 * 1000,
    PACE_BYTES_PER_US = 8,          /* Slower than a snapshot that hurries. */
    PACE_FILL_US = 3 * 1000 * 1000, /* Slower still, if the headroom would not last this long. */
    PACE_MAX_US = 1000 * 1000,
    TIMER_MIN_MS = 10,
    DEFRAG_REST_MS = 3, /* After each round in the background. */
};

struct budget {
    const struct memory_options *limits;
    struct defrag *defrag;
    _Atomic uint64_t review_at_us;
    _Atomic bool is_loading;
    _Atomic bool is_wasteful;
    _Atomic bool is_full;
    _Atomic bool paces_growth;
    _Atomic bool wants_defrag;
    _Atomic bool needs_defrag; /* Writers must help. */
    _Atomic bool is_reviewing;
    struct memory_group group; /* Changed while everything is parked. */
    /* These five are covered by `is_reviewing`. */
    uint64_t request_bytes;
    uint64_t claimed_bytes;
    uint64_t kernel_at_us;
    uint64_t unpurged_bytes; /* The waste besides fragmentation that the last purge left. */
    uint64_t reviewed_us;
    uint64_t caches_at_us; /* When the timer may have caches given back again. */
};

static uint64_t less(uint64_t bytes, uint64_t taken) {
    return bytes > taken ? bytes - taken : 0;
}

static uint64_t lower(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static uint64_t higher(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static uint64_t freeing_bound(uint64_t max_bytes) {
    return max_bytes == 0 ? 0 : higher(max_bytes / FREEING_SHARE, BOUND_MIN_BYTES);
}

static uint64_t margin_of(uint64_t whole_bytes) {
    return higher(whole_bytes / MARGIN_SHARE, MARGIN_MIN_BYTES);
}

struct budget_plan budget_plan(const struct budget_facts *facts) {
    const struct ledger_totals *totals = &facts->totals;
    uint64_t whole = facts->whole_bytes;
    uint64_t margin = margin_of(whole);
    uint64_t pool_min = higher(less(whole, facts->max_bytes) / POOL_MIN_SHARE, margin);
    uint64_t data = higher(totals->bytes[LEDGER_DATA], facts->is_loading ? facts->max_bytes : 0);
    uint64_t request = facts->claimed_bytes > 0 ? facts->request_bytes : 0;
    uint64_t spare = less(whole, margin + data + request);
    // Waste can grow faster than an account gives memory back, so the pool keeps its distance.
    uint64_t pool = higher(less(spare, facts->waste_bytes + margin), pool_min);
    uint64_t lasting_waste = less(facts->waste_bytes, facts->fragmented_bytes);
    struct budget_plan plan = {
        .is_wasteful = facts->waste_bytes > spare / 2,
        .is_full = facts->waste_bytes + pool_min > spare,
    };
    // Clients count the sockets that they know of against their own bound.
    uint64_t of_clients =
        less(totals->bytes[LEDGER_CLIENTS], facts->request_bytes) + facts->socket_bytes;
    uint64_t pooled = totals->used_bytes - totals->bytes[LEDGER_DATA] -
                      totals->bytes[LEDGER_CLIENTS] + of_clients +
                      less(facts->kernel_bytes, facts->socket_bytes);
    for (int account = LEDGER_DATA + 1; account < LEDGER_ACCOUNT_COUNT; account++) {
        uint64_t others =
            pooled - (account == LEDGER_CLIENTS ? of_clients : totals->bytes[account]);
        uint64_t left = less(pool, others);
        // Clients stay connected while another account is over its bound.
        if (account == LEDGER_CLIENTS) left = higher(left, pool_min / 4 * 3);
        plan.bounds[account] = higher(left / 3 * 2, BOUND_MIN_BYTES);
    }
    // Clients stay above their bound only with results of writes, which must not be dropped.
    uint64_t clients = less(totals->bytes[LEDGER_CLIENTS], totals->command_bytes + request);
    uint64_t reserved =
        clients > plan.bounds[LEDGER_CLIENTS] ? higher(clients, pool_min) : pool_min;
    uint64_t data_room =
        higher(less(whole, margin + reserved + lasting_waste), whole / DATA_MIN_SHARE);
    plan.bounds[LEDGER_DATA] = lower(facts->max_bytes, data_room);
    // Whatever else fills the process, a request evicts no more than its own size.
    uint64_t beside = less(whole, margin + facts->claimed_bytes + pool_min / 2 + lasting_waste);
    plan.data_beside_request =
        higher(higher(beside, less(facts->max_bytes, request)), whole / DATA_MIN_SHARE);
    plan.bounds[LEDGER_FREEING] =
        lower(plan.bounds[LEDGER_FREEING], freeing_bound(facts->max_bytes));
    return plan;
}

uint64_t budget_reuse_limit(uint64_t whole_bytes, uint64_t max_bytes) {
    uint64_t bytes = max_bytes == 0 ? whole_bytes : lower(max_bytes, whole_bytes);
    return higher(lower(bytes / REUSE_SHARE, MEM_REUSE_MAX_BYTES), BOUND_MIN_BYTES);
}

/* -- measuring -- */

static uint64_t measure(struct budget_facts *facts) {
    uint64_t resident = memory_limit_usage();
    ledger_read(&facts->totals);
    facts->kernel_bytes = ledger_kernel_bytes();
    facts->socket_bytes = ledger_socket_bytes();
    facts->waste_bytes = less(resident, facts->totals.used_bytes);
    return resident + facts->kernel_bytes;
}

/* Purges free pages if enough have gathered, and finds out what defragmentation could recover. */
static void examine_waste(struct budget *budget, struct budget_facts *facts, bool is_full) {
    struct mem_stats stats;
    mem_stats_read(&stats);
    uint64_t fragmented = less(stats.active_bytes, stats.allocated_bytes);
    uint64_t unpurged = less(facts->waste_bytes, fragmented);
    if (is_full || unpurged > budget->unpurged_bytes + facts->whole_bytes / PURGE_SHARE) {
        mem_purge();
        measure(facts);
        budget->unpurged_bytes = less(facts->waste_bytes, fragmented);
    }
    budget->unpurged_bytes = lower(budget->unpurged_bytes, unpurged);
    if (budget->defrag != NULL && defrag_may_help(budget->defrag))
        facts->fragmented_bytes =
            less(fragmented, stats.allocated_bytes / (is_full ? FULL_DENSE_SHARE : DENSE_SHARE));
}

/* Waste jumps for a moment whenever a large buffer is freed, and evicted keys don't come back. So the
 * limit of data falls slowly, unless the process has reached the margin. */
static uint64_t lowest_data_limit(const struct budget *budget, const struct budget_facts *facts,
                                  uint64_t now_us) {
    uint64_t resident = facts->totals.used_bytes + facts->waste_bytes;
    if (budget->reviewed_us == 0 || resident + margin_of(facts->whole_bytes) > facts->whole_bytes)
        return 0;
    uint64_t elapsed_us = lower(less(now_us, budget->reviewed_us), REVIEW_MAX_US);
    return less(ledger_bound(LEDGER_DATA),
                (uint64_t)((double)facts->max_bytes * (double)elapsed_us / YIELD_ALL_US));
}

/* The nearer the process is to its limit, the sooner the next review. */
static void review(struct budget *budget, uint64_t now_us) {
    struct budget_facts facts = {
        .whole_bytes = budget->limits->max.whole_bytes,
        .max_bytes = budget->limits->max_bytes,
        .is_loading = atomic_load(&budget->is_loading),
        .request_bytes = budget->request_bytes,
        .claimed_bytes = budget->claimed_bytes,
    };
    if (now_us >= budget->kernel_at_us) {
        ledger_set_kernel_bytes(memory_limit_kernel_bytes(&budget->group));
        budget->kernel_at_us = now_us + KERNEL_US;
    }
    uint64_t resident = measure(&facts);
    struct budget_plan plan = budget_plan(&facts);
    uint64_t margin = margin_of(facts.whole_bytes);
    // Other accounts may have the room that the plan leaves to a request.
    bool request_lacks_room =
        facts.claimed_bytes > 0 && resident + facts.request_bytes + margin > facts.whole_bytes;
    if (plan.is_wasteful || plan.is_full || request_lacks_room) {
        examine_waste(budget, &facts, plan.is_full);
        plan = budget_plan(&facts);
    }
    plan.bounds[LEDGER_DATA] =
        higher(plan.bounds[LEDGER_DATA], lowest_data_limit(budget, &facts, now_us));
    plan.bounds[LEDGER_DATA] = lower(plan.bounds[LEDGER_DATA], plan.data_beside_request);
    budget->reviewed_us = now_us;
    for (int account = 0; account < LEDGER_ACCOUNT_COUNT; account++)
        ledger_set_bound((enum ledger_account)account, plan.bounds[account]);
    ledger_set_process_bound(higher(less(facts.whole_bytes, margin), BOUND_MIN_BYTES));
    uint64_t kept = facts.totals.bytes[LEDGER_SNAPSHOT];
    bool is_near_limit = resident + 3 * margin > facts.whole_bytes;
    atomic_store(&budget->paces_growth,
                 is_near_limit && kept > higher(plan.bounds[LEDGER_SNAPSHOT], 2 * margin));
    atomic_store(&budget->is_full, plan.is_full);
    atomic_store(&budget->is_wasteful, plan.is_wasteful);
    atomic_store(&budget->wants_defrag, facts.fragmented_bytes > 0);
    atomic_store(&budget->needs_defrag, facts.fragmented_bytes > 0 && plan.is_full);
    uint64_t rest_us = less(facts.whole_bytes, resident) / GROWTH_BYTES_PER_US;
    atomic_store(&budget->review_at_us,
                 now_us + lower(higher(rest_us, REVIEW_MIN_US), REVIEW_MAX_US));
}

/* Returns the time. */
static uint64_t review_if_due(struct budget *budget) {
    uint64_t now_us = clock_monotonic_us();
    if (now_us >= atomic_load(&budget->review_at_us) &&
        !atomic_exchange(&budget->is_reviewing, true)) {
        review(budget, now_us);
        atomic_store(&budget->is_reviewing, false);
    }
    return now_us;
}

struct budget *budget_create(const struct memory_options *limits, struct defrag *defrag) {
    struct budget *budget = mem_alloc_zero(sizeof(*budget));
    budget->limits = limits;
    budget->defrag = defrag;
    return budget;
}

void budget_destroy(struct budget *budget) {
    mem_free(budget);
}

void budget_apply_limits(struct budget *budget) {
    ASSERT_PARKED();
    budget->reviewed_us = 0;
    budget->group = (struct memory_group){0};
    if (budget->limits->container_bytes > 0) memory_limit_find_group("", &budget->group);
    uint64_t max_bytes = budget->limits->max_bytes;
    mem_reuse_set_limit(budget_reuse_limit(budget->limits->max.whole_bytes, max_bytes));
    if (memory_is_confined(budget->limits)) return review(budget, clock_monotonic_us());
    for (int account = 0; account < LEDGER_ACCOUNT_COUNT; account++)
        ledger_set_bound((enum ledger_account)account, 0);
    ledger_set_process_bound(0);
    ledger_set_bound(LEDGER_DATA, max_bytes);
    ledger_set_bound(LEDGER_FREEING, freeing_bound(max_bytes));
    atomic_store(&budget->needs_defrag, false);
    atomic_store(&budget->paces_growth, false);
}

void budget_before_write(struct budget *budget, struct dispatch_worker *worker) {
    if (!memory_is_confined(budget->limits)) return;
    uint64_t end_us = review_if_due(budget) + ASSIST_MAX_US;
    while (UNLIKELY(atomic_load(&budget->needs_defrag))) {
        if (!defrag_force_round(budget->defrag, worker)) turn_nap(dispatch_worker_turn(worker));
        if (!memory_is_confined(budget->limits) || review_if_due(budget) >= end_us) break;
    }
}

void budget_pace_growth(struct budget *budget, struct dispatch_worker *worker, uint64_t bytes) {
    if (LIKELY(!atomic_load(&budget->paces_growth))) return;
    uint64_t pause_us =
        higher(bytes / PACE_BYTES_PER_US, bytes * PACE_FILL_US / higher(ledger_headroom(0), 1));
    growth_pause_extend(dispatch_worker_dispatcher(worker), pause_us, PACE_MAX_US);
}

static void set_request(struct budget *budget, uint64_t request_bytes, uint64_t claimed_bytes) {
    while (atomic_exchange(&budget->is_reviewing, true))
        sched_yield(); // A review waits for nothing.
    bool has_changed = request_bytes > 0 || budget->request_bytes > 0;
    budget->request_bytes = request_bytes;
    budget->claimed_bytes = claimed_bytes;
    if (has_changed && memory_is_confined(budget->limits)) review(budget, clock_monotonic_us());
    atomic_store(&budget->is_reviewing, false);
}

bool budget_reserve(struct budget *budget, const struct room_claim *claim, bool has_victims) {
    struct budget_facts facts = {0};
    measure(&facts);
    uint64_t whole = budget->limits->max.whole_bytes;
    uint64_t margin = margin_of(whole);
    uint64_t data = facts.totals.bytes[LEDGER_DATA];
    uint64_t claimed = facts.totals.used_bytes - data - facts.totals.bytes[LEDGER_FREEING] +
                       facts.kernel_bytes + claim->extra_bytes;
    // Evictions will leave gaps. Less is set aside for them as a request arrives, so that a small
    // change elsewhere does not refuse it halfway.
    uint64_t gaps = less(margin, claim->held_bytes / MARGIN_SHARE);
    uint64_t staying = data + lower(facts.waste_bytes, margin);
    if (has_victims) staying = lower(staying, whole / DATA_MIN_SHARE + gaps);
    if (claim->extra_bytes == 0) {
        claimed = higher(less(claimed, claim->held_bytes), 1);
    } else if (staying + claimed + claim->later_bytes + margin > whole) {
        return false;
    }
    set_request(budget, claim->held_bytes + claim->extra_bytes, claim->may_evict ? claimed : 0);
    return true;
}

void budget_release(struct budget *budget) {
    set_request(budget, 0, 0);
}

bool budget_is_full(const struct budget *budget) {
    return memory_is_confined(budget->limits) && atomic_load(&budget->is_full);
}

bool budget_defragment(struct budget *budget, struct dispatch_worker *worker) {
    if (!atomic_load(&budget->wants_defrag)) return false;
    if (!defrag_force_round(budget->defrag, worker)) turn_nap(dispatch_worker_turn(worker));
    return true;
}

uint64_t budget_continue(struct budget *budget, struct dispatch_worker *worker) {
    if (!memory_is_confined(budget->limits)) return 0;
    uint32_t admission = dispatcher_admission(dispatch_worker_dispatcher(worker));
    atomic_store(&budget->is_loading,
                 (admission & (ADMISSION_LOADING | ADMISSION_ASYNC_LOADING)) != 0);
    uint64_t now_us = review_if_due(budget);
    if (!atomic_load(&budget->paces_growth)) growth_pause_end(dispatch_worker_dispatcher(worker));
    if (atomic_load(&budget->is_wasteful) && budget->defrag != NULL &&
        now_us >= budget->caches_at_us) {
        defrag_give_back_caches(budget->defrag);
        budget->caches_at_us = now_us + CACHES_US;
    }
    if (atomic_load(&budget->wants_defrag) && defrag_force_round(budget->defrag, worker))
        return DEFRAG_REST_MS;
    return higher(less(atomic_load(&budget->review_at_us), now_us) / 1000, TIMER_MIN_MS);
}

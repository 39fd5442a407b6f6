#include "server/upkeep/eviction.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/dispatch/between_commands.h"
#include "server/keyspace/access.h"
#include "server/keyspace/key.h"
#include "server/waiting/holds.h"

enum {
    ROOM_MAX = 64 * 1024, /* A worker takes no more than this without looking. */
    SAMPLES_MAX = 64,
    TRIES = 64,          /* Slots that are looked into before it is given up. */
    LOOKS_AT_CLOCK = 16, /* Keys evicted between two looks at the clock. */
    TENACITY_DEFAULT_US = 500,
};

struct eviction {
    struct eviction_options options;
    struct databases *databases;
    _Atomic uint64_t evicted_keys;
    _Atomic uint64_t exceeded_us;
    _Atomic uint64_t exceeded_since_us; /* 0: it is not. */
};

struct eviction *eviction_create(const struct eviction_options *options) {
    struct eviction *eviction = mem_alloc_zero(sizeof(*eviction));
    eviction->options = *options;
    eviction->databases = dispatcher_databases(options->dispatcher);
    return eviction;
}

void eviction_destroy(struct eviction *eviction) {
    mem_free(eviction);
}

static const struct memory_options *limits_of(const struct eviction *eviction) {
    return eviction->options.limits;
}

/* -- how much is used -- */

uint64_t eviction_uncounted_bytes(const struct eviction *eviction) {
    (void)eviction;
    struct ledger_totals totals;
    ledger_read(&totals);
    return totals.used_bytes - totals.bytes[LEDGER_DATA];
}

static uint64_t counted_bytes(const struct eviction *eviction) {
    (void)eviction;
    return ledger_bytes(LEDGER_DATA);
}

/* Each worker may use half of what is left, divided by the number of workers, before it checks
 * again: the nearer the limit, the more often it checks. */
static void grant_room(const struct eviction *eviction, struct dispatch_worker *worker,
                       uint64_t left) {
    uint64_t share = left / 2 / dispatcher_worker_count(eviction->options.dispatcher);
    dispatch_grant_room(worker, share > ROOM_MAX ? ROOM_MAX : share);
}

void eviction_apply_limits(struct eviction *eviction) {
    ASSERT_PARKED();
    const struct memory_options *limits = limits_of(eviction);
    struct dispatcher *dispatcher = eviction->options.dispatcher;
    dispatcher_set_admission(dispatcher, ADMISSION_MEMORY, limits->max_bytes > 0);
    dispatcher_set_admission(dispatcher, ADMISSION_IMPORT, limits->is_importing);
    dispatcher_end_rooms(dispatcher);
}

static void note_exceeded(struct eviction *eviction, bool is_exceeded) {
    uint64_t since = atomic_load(&eviction->exceeded_since_us);
    if (is_exceeded == (since != 0)) return;
    uint64_t now = clock_monotonic_us();
    if (!atomic_compare_exchange_strong(&eviction->exceeded_since_us, &since,
                                        is_exceeded ? now : 0))
        return;
    if (!is_exceeded) atomic_fetch_add(&eviction->exceeded_us, now - since);
}

void eviction_stats_read(const struct eviction *eviction, struct eviction_stats *out) {
    uint64_t since = atomic_load(&eviction->exceeded_since_us);
    out->evicted_keys = atomic_load(&eviction->evicted_keys);
    out->current_exceeded_us = since == 0 ? 0 : clock_monotonic_us() - since;
    out->exceeded_us = atomic_load(&eviction->exceeded_us) + out->current_exceeded_us;
}

/* -- one key -- */

static uint64_t score_of(const struct memory_options *options, const struct record *record,
                         int64_t now_ms) {
    if ((options->policy & EVICT_TTL) != 0)
        return record_has_deadline(record) ? UINT64_MAX - (uint64_t)record_deadline_ms(record) : 0;
    if ((options->policy & EVICT_LFU) != 0) return 255 - access_counter(options, record, now_ms);
    return (uint64_t)access_idle_ms(record, now_ms);
}

static uint64_t eligible_count(const struct eviction *eviction, unsigned db) {
    const struct databases *databases = eviction->databases;
    return (limits_of(eviction)->policy & EVICT_ALL_KEYS) != 0
               ? databases_key_count(databases, db)
               : databases_deadline_count(databases, db);
}

static uint64_t eligible_total(const struct eviction *eviction) {
    uint64_t total = 0;
    const struct databases *databases = eviction->databases;
    DATABASES_EACH (databases, db)
        total += eligible_count(eviction, db);
    return total;
}

/* A database, picked by how many keys of it may go. False: none may. */
static bool pick_database(const struct eviction *eviction, struct dispatch_worker *worker,
                          unsigned *out_db) {
    const struct databases *databases = eviction->databases;
    uint64_t total = eligible_total(eviction);
    if (total == 0) return false;
    uint64_t pick = rng_below(dispatch_worker_rng(worker), total);
    DATABASES_EACH (databases, db) {
        uint64_t count = eligible_count(eviction, db);
        *out_db = db;
        if (pick < count) return true;
        pick -= count;
    }
    return false; // Another worker deleted keys meanwhile.
}

/* A slot of a database, by their numbers: nothing is locked. */
struct place {
    unsigned db;
    uint16_t slot;
};

/* The next slot with deadlines at or after `from`; after the last slot comes the first one.
 * SLOT_COUNT when there is none. */
static unsigned next_timed_slot(const struct databases *databases, unsigned db, unsigned from) {
    unsigned slot = databases_next_due(databases, db, from, TABLE_NO_DEADLINE - 1, false);
    if (slot < SLOT_COUNT) return slot;
    return databases_next_due(databases, db, 0, TABLE_NO_DEADLINE - 1, false);
}

/* A slot that has keys that may go. False: there is none. */
static bool pick_slot(const struct eviction *eviction, struct dispatch_worker *worker,
                      struct place *out) {
    const struct databases *databases = eviction->databases;
    if (!pick_database(eviction, worker, &out->db)) return false;
    unsigned slot;
    if ((limits_of(eviction)->policy & EVICT_ALL_KEYS) != 0) {
        slot = databases_random_slot(databases, out->db, dispatch_worker_rng(worker));
    } else {
        unsigned first = (unsigned)rng_below(dispatch_worker_rng(worker), SLOT_COUNT);
        slot = next_timed_slot(databases, out->db, first);
    }
    out->slot = (uint16_t)slot;
    return slot != SLOT_COUNT;
}

/* Returns the next slot after `place` that may have keys with a deadline. A picked slot may turn
 * out to have only hashes whose fields have deadlines; these can't be evicted. */
static bool move_on(const struct eviction *eviction, struct place *place) {
    const struct databases *databases = eviction->databases;
    if ((limits_of(eviction)->policy & EVICT_ALL_KEYS) != 0 ||
        databases_timed_parts_count(databases, place->db) == 0)
        return false;
    unsigned slot = next_timed_slot(databases, place->db, place->slot + 1u);
    place->slot = (uint16_t)slot;
    return slot != SLOT_COUNT;
}

/* Locks a slot; only then its keyspace can be had. */
static struct keyspace *lock_place(const struct eviction *eviction, struct dispatch_worker *worker,
                                   const struct place *place) {
    dispatch_lock_slots(worker, &place->slot, 1);
    return databases_keyspace(eviction->databases, place->db, place->slot);
}

/* Deletes the key with its slot locked. False: it is on its way to another node. */
static bool evict(struct eviction *eviction, struct dispatch_worker *worker,
                  struct keyspace *keyspace, const struct key *key, struct table_entry *entry) {
    unsigned db = keyspace_database(keyspace);
    struct dispatcher *dispatcher = eviction->options.dispatcher;
    if ((dispatcher_admission(dispatcher) & ADMISSION_HOLD) != 0 &&
        holds_block(dispatcher_holds(dispatcher), db, key, 1, NULL))
        return false;
    struct session session = {.kind = SESSION_NORMAL, .db = db};
    dispatch_drop_key(worker, &session, key, entry, limits_of(eviction)->is_lazy, EVENT_EVICTED,
                      "evicted");
    atomic_fetch_add_explicit(&eviction->evicted_keys, 1, memory_order_relaxed);
    return true;
}

static uint32_t sample(const struct eviction *eviction, struct dispatch_worker *worker,
                       struct keyspace *keyspace, uint16_t slot, struct record **out,
                       uint32_t cap) {
    bool has_deadline = (limits_of(eviction)->policy & EVICT_ALL_KEYS) == 0;
    return table_sample(keyspace_table(keyspace, slot), dispatch_worker_rng(worker), has_deadline,
                        out, cap);
}

/* Offers up to `wanted` keys of a slot as candidates; returns how many. */
static uint32_t look_at_slot(const struct eviction *eviction, struct dispatch_worker *worker,
                             const struct place *place, uint32_t wanted) {
    struct record *records[SAMPLES_MAX];
    int64_t now_ms = (int64_t)clock_wall_ms();
    struct keyspace *keyspace = lock_place(eviction, worker, place);
    uint32_t found = sample(eviction, worker, keyspace, place->slot, records, wanted);
    for (uint32_t i = 0; i < found; i++)
        candidates_offer(dispatch_candidates(worker), place->db, record_key(records[i]),
                         score_of(limits_of(eviction), records[i], now_ms));
    dispatch_unlock_slots(worker);
    return found;
}

static bool evict_any_of_slot(struct eviction *eviction, struct dispatch_worker *worker,
                              const struct place *place) {
    struct record *record;
    bool is_evicted = false;
    struct keyspace *keyspace = lock_place(eviction, worker, place);
    if (sample(eviction, worker, keyspace, place->slot, &record, 1) == 1) {
        struct key key;
        key_init(&key, eviction->databases, record_key(record));
        struct table_entry entry = keyspace_find_entry(keyspace, &key);
        is_evicted = evict(eviction, worker, keyspace, &key, &entry);
    }
    dispatch_unlock_and_serve(worker);
    return is_evicted;
}

/* Evicts the best candidate that has not changed since it was sampled. False: there is none
 * left. */
static bool evict_best(struct eviction *eviction, struct dispatch_worker *worker) {
    struct candidates *candidates = dispatch_candidates(worker);
    const struct candidate *best;
    const struct memory_options *options = limits_of(eviction);
    struct databases *databases = eviction->databases;
    bool is_evicted = false;
    while (!is_evicted && (best = candidates_best(candidates)) != NULL) {
        struct key key;
        key_init(&key, databases, buffer_view(&best->name));
        struct keyspace *keyspace =
            lock_place(eviction, worker, &(struct place){.db = best->db, .slot = key.slot});
        struct table_entry entry = keyspace_find_entry(keyspace, &key);
        bool is_eligible = entry.record != NULL && ((options->policy & EVICT_ALL_KEYS) != 0 ||
                                                    record_has_deadline(entry.record));
        // The key was used after it was sampled, so others may be better now.
        bool is_worse =
            is_eligible && score_of(options, entry.record, (int64_t)clock_wall_ms()) < best->score;
        if (is_eligible && !is_worse) is_evicted = evict(eviction, worker, keyspace, &key, &entry);
        dispatch_unlock_and_serve(worker);
        candidates_drop_best(candidates);
    }
    return is_evicted;
}

/* Without a policy that compares: whichever key comes first. */
static bool evict_any(struct eviction *eviction, struct dispatch_worker *worker) {
    struct place place;
    for (int i = 0; i < TRIES; i++) {
        if (!pick_slot(eviction, worker, &place)) return false;
        unsigned slots = 0;
        do {
            if (evict_any_of_slot(eviction, worker, &place)) return true;
        } while (slots++ < SLOT_COUNT && move_on(eviction, &place));
    }
    return false;
}

/* Samples maxmemory-samples keys, and continues in further slots if one has fewer. */
static void look_around(const struct eviction *eviction, struct dispatch_worker *worker) {
    uint64_t samples = limits_of(eviction)->samples;
    uint32_t wanted = samples > SAMPLES_MAX ? SAMPLES_MAX : (uint32_t)samples;
    struct place place;
    for (int i = 0; i < TRIES && wanted > 0; i++) {
        if (!pick_slot(eviction, worker, &place)) return;
        unsigned slots = 0;
        uint32_t found = look_at_slot(eviction, worker, &place, wanted);
        while (found == 0 && slots++ < SLOT_COUNT && move_on(eviction, &place))
            found = look_at_slot(eviction, worker, &place, wanted);
        wanted -= found;
    }
}

/* False: no key may go. */
static bool evict_one(struct eviction *eviction, struct dispatch_worker *worker) {
    int policy = limits_of(eviction)->policy;
    if (policy == EVICT_NOTHING) return false;
    if ((policy & EVICT_RANDOM) != 0) return evict_any(eviction, worker);
    for (int i = 0; i < TRIES; i++) { // All candidates may have been used or deleted meanwhile.
        look_around(eviction, worker);
        if (evict_best(eviction, worker)) return true;
        if (eligible_total(eviction) == 0) return false;
    }
    return false;
}

/* -- until it is enough -- */

/* Microseconds that one command may spend. */
static uint64_t tenacity_us(uint64_t tenacity) {
    if (tenacity >= 100) return UINT64_MAX;
    if (tenacity <= 10) return TENACITY_DEFAULT_US * tenacity / 10;
    double us = TENACITY_DEFAULT_US;
    for (uint64_t i = 10; i < tenacity; i++)
        us *= 1.15;
    return (uint64_t)us;
}

/* States in which this node must not delete keys by itself. */
static bool may_evict(const struct eviction *eviction) {
    uint32_t admission = dispatcher_admission(eviction->options.dispatcher);
    if ((admission & (ADMISSION_LOADING | ADMISSION_PAUSE_WRITES | ADMISSION_PAUSE_ALL)) != 0)
        return false;
    return (admission & ADMISSION_REPLICA) == 0 || !limits_of(eviction)->replica_ignores;
}

/* Values that are being freed in the background: their memory is as good as free. */
static bool is_freeing(const struct eviction *eviction) {
    return eviction->options.pending_frees(eviction->options.state) > 0;
}

static bool has_eligible(const struct eviction *eviction) {
    return limits_of(eviction)->policy != EVICT_NOTHING && eligible_total(eviction) > 0;
}

/* True if the used memory is within the limit, or will be soon. */
static bool evict_until_enough(struct eviction *eviction, struct dispatch_worker *worker,
                               uint64_t used) {
    uint64_t limit = limits_of(eviction)->max_bytes;
    uint64_t budget_us = tenacity_us(limits_of(eviction)->tenacity);
    uint64_t began_us = clock_monotonic_us();
    for (uint32_t evicted = 1; used > limit; evicted++) {
        if (is_freeing(eviction)) return has_eligible(eviction);
        if (!evict_one(eviction, worker)) return false;
        used = counted_bytes(eviction);
        if (used > limit && evicted % LOOKS_AT_CLOCK == 0 &&
            clock_monotonic_us() - began_us >= budget_us)
            return true;
    }
    note_exceeded(eviction, false);
    grant_room(eviction, worker, limit - used);
    return true;
}

bool eviction_make_room(void *state, struct dispatch_worker *worker) {
    struct eviction *eviction = state;
    if (dispatch_has_everything(worker) || !may_evict(eviction)) return true;
    uint64_t used = counted_bytes(eviction);
    uint64_t limit = limits_of(eviction)->max_bytes;
    if (used <= limit) {
        note_exceeded(eviction, false);
        grant_room(eviction, worker, limit - used);
        return true;
    }
    dispatch_end_room(worker);
    note_exceeded(eviction, true);
    bool is_enough = evict_until_enough(eviction, worker, used);
    dispatch_end_changes(worker);
    return is_enough;
}

uint64_t eviction_continue(struct eviction *eviction, struct dispatch_worker *worker) {
    if ((dispatcher_admission(eviction->options.dispatcher) & ADMISSION_MEMORY) == 0) return 0;
    if (counted_bytes(eviction) <= limits_of(eviction)->max_bytes) {
        note_exceeded(eviction, false);
        return 0;
    }
    uint64_t began_us = clock_monotonic_us();
    dispatch_end_room(worker);
    eviction_make_room(eviction, worker);
    return clock_monotonic_us() - began_us;
}

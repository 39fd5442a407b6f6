#include "server/dispatch/stats/key_time.h"

#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/dispatch/execution/plan_internal.h"
#include "server/dispatch/session/transaction.h"
#include "server/keyspace/large_keys.h"

enum {
    BUFFER_BYTES = 32 << 10,
    QUANTUM_MIN_US = 2,
    HALVINGS_MAX = 10, /* Older samples are dropped. */
    KEYS_MAX = 64,     /* Of a command with more keys, one of the first is drawn. */
    HELD_MAX = 8,
};

/* The name follows, padded to the alignment of the header. */
struct header {
    uint64_t ticks;
    uint32_t db;
    uint16_t name_len;
    bool has_key;
};

struct key_time {
    pthread_mutex_t lock; /* A leaf. The worker takes it only when it adds a sample. */
    struct rng rng;
    uint64_t quantum_ticks;
    uint64_t period_began_ms;
    uint32_t held_count;
    struct held_key held[HELD_MAX];
    size_t used_bytes;
    _Alignas(struct header) uint8_t bytes[BUFFER_BYTES];
};

static size_t size_of(const struct header *header) {
    const size_t unit = _Alignof(struct header);
    return sizeof(*header) + (header->name_len + unit - 1) / unit * unit;
}

static struct header *header_at(struct key_time *samples, size_t offset) {
    return (struct header *)(void *)(samples->bytes + offset);
}

static uint64_t shortest_quantum(void) {
    return max_u64(1, (uint64_t)(QUANTUM_MIN_US * clock_ticks_per_us()));
}

static COLD struct key_time *create(struct dispatch_worker *worker) {
    struct key_time *samples = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*samples));
    mutex_init(&samples->lock, LOCK_LEAF);
    rng_seed_from_os(&samples->rng);
    samples->quantum_ticks = shortest_quantum();
    samples->period_began_ms = worker->clock.monotonic_ms;
    __atomic_store_n(&worker->key_time, samples, __ATOMIC_RELEASE);
    return samples;
}

void key_time_end(struct dispatch_worker *worker) {
    if (worker->key_time == NULL) return;
    pthread_mutex_destroy(&worker->key_time->lock);
    ledger_free(LEDGER_CLIENTS, worker->key_time);
    worker->key_time = NULL;
}

void key_time_reset(struct dispatch_worker *worker) {
    struct key_time *samples = worker->key_time;
    if (samples == NULL) return;
    pthread_mutex_lock(&samples->lock);
    samples->used_bytes = 0;
    samples->quantum_ticks = shortest_quantum();
    pthread_mutex_unlock(&samples->lock);
}

/* Ages the samples by the half-lives that have passed. */
static void decay(struct key_time *samples, uint64_t now_ms) {
    uint64_t halvings = sub_or_zero(now_ms, samples->period_began_ms) / KEY_TIME_HALF_LIFE_MS;
    if (LIKELY(halvings == 0)) return;
    samples->period_began_ms += halvings * KEY_TIME_HALF_LIFE_MS;
    if (halvings > HALVINGS_MAX) {
        samples->used_bytes = 0;
        samples->quantum_ticks = shortest_quantum();
        return;
    }
    for (size_t at = 0; at < samples->used_bytes; at += size_of(header_at(samples, at)))
        header_at(samples, at)->ticks >>= halvings;
    samples->quantum_ticks = max_u64(samples->quantum_ticks >> halvings, shortest_quantum());
}

/* Of each pair, one sample survives with the time of both. It is drawn in proportion to its time, so
 * the expected time of each key stays the same. */
static void merge_pairs(struct key_time *samples) {
    size_t kept_bytes = 0;
    uint64_t kept_count = 0;
    uint64_t total_ticks = 0;
    for (size_t at = 0; at < samples->used_bytes; kept_count++) {
        struct header *survivor = header_at(samples, at);
        uint64_t ticks = survivor->ticks;
        at += size_of(survivor);
        if (at < samples->used_bytes) {
            struct header *second = header_at(samples, at);
            at += size_of(second);
            ticks += second->ticks;
            if (ticks > 0 && rng_below(&samples->rng, ticks) < second->ticks) survivor = second;
        }
        survivor->ticks = ticks;
        total_ticks += ticks;
        size_t size = size_of(survivor);
        memmove(samples->bytes + kept_bytes, survivor, size);
        kept_bytes += size;
    }
    samples->used_bytes = kept_bytes;
    samples->quantum_ticks = max_u64(total_ticks / max_u64(kept_count, 1), shortest_quantum());
}

static void append(struct key_time *samples, struct header header, struct bytes name) {
    header.name_len = (uint16_t)min_u64(name.len, KEY_TIME_NAME_MAX);
    while (samples->used_bytes + size_of(&header) > BUFFER_BYTES)
        merge_pairs(samples);
    struct header *stored = header_at(samples, samples->used_bytes);
    *stored = header;
    if (header.name_len > 0) memcpy(stored + 1, name.data, header.name_len);
    samples->used_bytes += size_of(&header);
}

/* False: the command has no keys, or has consumed the request that held their names. */
static bool draw_key(const struct dispatch_worker *worker, const struct command_request *request,
                     struct rng *rng, struct bytes *out_name) {
    const struct command *row = request->entry->row;
    if (!request->entry->has_keys || (row->flags & COMMAND_PUBSUB) != 0) return false;
    if (worker->consumed.from != NULL && !(request->has_key && row->keys[0].index == 1))
        return false;
    if (request->has_key) {
        *out_name = request->key.name;
        return true;
    }
    uint32_t positions[KEYS_MAX];
    uint32_t flags[KEYS_MAX];
    int count = command_keys(row, request->argv, request->argc, positions, flags, KEYS_MAX);
    if (count <= 0) return false;
    *out_name = request->argv[positions[rng_below(rng, min_u64((uint64_t)count, KEYS_MAX))]];
    return true;
}

NOINLINE void key_time_note(struct dispatch_worker *worker, const struct session *session,
                            const struct command_request *request) {
    struct key_time *samples = worker->key_time != NULL ? worker->key_time : create(worker);
    pthread_mutex_lock(&samples->lock);
    decay(samples, worker->clock.monotonic_ms);
    uint64_t quantum = samples->quantum_ticks;
    uint64_t ticks = ((uint64_t)-worker->until_timed_ticks + quantum - 1) / quantum * quantum;
    worker->until_timed_ticks += (int64_t)ticks;
    if (session->kind != SESSION_LOADER && !command_is_exec(request->entry->row)) {
        struct bytes name = {0};
        bool has_key = draw_key(worker, request, &samples->rng, &name);
        append(samples, (struct header){.ticks = ticks, .db = session->db, .has_key = has_key},
               name);
    }
    pthread_mutex_unlock(&samples->lock);
}

void key_time_each(const struct dispatcher *dispatcher,
                   void (*visit)(void *arg, const struct key_time_sample *sample), void *arg) {
    uint64_t now_ms = clock_monotonic_ms();
    struct key_time *copy = mem_alloc(sizeof(*copy)); // A worker must not wait for the visitor.
    for (const struct dispatch_worker *worker = dispatcher->workers; worker != NULL;
         worker = worker->next) {
        struct key_time *samples = __atomic_load_n(&worker->key_time, __ATOMIC_ACQUIRE);
        if (samples == NULL) continue;
        pthread_mutex_lock(&samples->lock);
        decay(samples, now_ms);
        copy->used_bytes = samples->used_bytes;
        memcpy(copy->bytes, samples->bytes, samples->used_bytes);
        pthread_mutex_unlock(&samples->lock);
        for (size_t at = 0; at < copy->used_bytes; at += size_of(header_at(copy, at))) {
            const struct header *header = header_at(copy, at);
            visit(arg, &(struct key_time_sample){.has_key = header->has_key,
                                                 .db = header->db,
                                                 .name = bytes_of(header + 1, header->name_len),
                                                 .ticks = header->ticks});
        }
    }
    mem_free(copy);
}

/* -- the keys of long commands -- */

/* False: there is no such key, or its slot is not locked. */
static bool measure_held(struct databases *databases, uint32_t db, const struct key *key,
                         struct held_key *out) {
    if (!slot_is_ours(databases_slot(databases, key->slot)) ||
        databases_is_hidden(databases, key->slot) ||
        databases_slot_count(databases, db, key->slot) == 0)
        return false;
    const struct record *record = keyspace_find(databases_keyspace(databases, db, key->slot), key);
    if (record == NULL) return false;
    const struct data_type *type = databases_type(databases, record);
    *out = (struct held_key){
        .db = db,
        .slot = key->slot,
        .has_ttl = record_has_deadline(record),
        .type = type->name,
        .locator = large_keys_locator(key->slot, key->order),
        .bytes = key_memory_used(databases, record),
        .elements = type->element_count(record),
        .name_len = key->name.len,
    };
    if (key->name.len > 0)
        memcpy(out->name, key->name.data, min_u64(key->name.len, KEY_TIME_NAME_MAX));
    return true;
}

void key_time_set_held(struct dispatch_worker *worker, uint32_t db, const struct key *keys,
                       uint32_t count) {
    struct key_time *samples = worker->key_time != NULL ? worker->key_time : create(worker);
    struct held_key held[HELD_MAX];
    uint32_t held_count = 0;
    for (uint32_t i = 0; i < min_u64(count, HELD_MAX); i++)
        held_count += measure_held(worker->dispatcher->databases, db, &keys[i], &held[held_count]);
    pthread_mutex_lock(&samples->lock);
    memcpy(samples->held, held, held_count * sizeof(*held));
    samples->held_count = held_count;
    pthread_mutex_unlock(&samples->lock);
}

void key_time_each_held(const struct dispatcher *dispatcher,
                        void (*visit)(void *arg, const struct held_key *key), void *arg) {
    for (const struct dispatch_worker *worker = dispatcher->workers; worker != NULL;
         worker = worker->next) {
        struct key_time *samples = __atomic_load_n(&worker->key_time, __ATOMIC_ACQUIRE);
        if (samples == NULL) continue;
        struct held_key held[HELD_MAX];
        pthread_mutex_lock(&samples->lock);
        uint32_t count = samples->held_count;
        memcpy(held, samples->held, count * sizeof(*held));
        pthread_mutex_unlock(&samples->lock);
        for (uint32_t i = 0; i < count; i++)
            visit(arg, &held[i]);
    }
}

#define XXH_INLINE_ALL
#include <pthread.h>
#include <stdatomic.h>

#include <xxhash.h>

#include "server/base/check.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/types/hash/hash_shape_internal.h"

/* A fingerprint selects a row of WAYS entries, and no search leaves its row. So names that are
 * chosen to collide can only prevent sharing, and the hash function needs no secret. */
enum {
    WAYS = 4,
    ROWS = 512,
    REGISTRIES = 64,         /* More threads than this share registries. */
    SIGHTINGS_TO_EVICT = 64, /* So many hashes pay for each shape that leaves a full row. */
};

struct registry {
    CACHE_ALIGNED pthread_mutex_t lock; /* Other threads take it to remove a shape. */
    struct hash_shape *rows[ROWS][WAYS];
};

struct hash_shape {
    _Atomic uint64_t refs; /* Never rises again from 0. */
    uint64_t fingerprint;
    struct registry *registry;
    CACHE_ALIGNED uint64_t names_len; /* Readers do not touch the cache line of `refs`. */
    uint8_t names[];
};

/* How often a thread has lately seen a fingerprint. */
struct sighting {
    uint16_t tag;
    uint8_t last_key; /* A hash of the key: one key that is written again and again counts once. */
    uint8_t count;
};

static struct {
    pthread_once_t once;
    pthread_mutex_t lock; /* Covers thread_count. */
    uint64_t thread_count;
    struct registry all[REGISTRIES]; /* Untouched until a thread gets one. */
} registries = {.once = PTHREAD_ONCE_INIT, .lock = MUTEX_INITIALIZER(LOCK_HASH_SHAPES)};

static _Thread_local struct {
    struct registry *registry;
    struct sighting sightings[ROWS][WAYS];
} this_thread;

/* -- registries -- */

static void lock_all(void) {
    pthread_mutex_lock(&registries.lock);
    for (uint64_t i = 0; i < registries.thread_count && i < REGISTRIES; i++)
        pthread_mutex_lock(&registries.all[i].lock);
}

static void unlock_all(void) {
    for (uint64_t i = 0; i < registries.thread_count && i < REGISTRIES; i++)
        pthread_mutex_unlock(&registries.all[i].lock);
    pthread_mutex_unlock(&registries.lock);
}

/* The debugger's copy of the process must not find a lock held by a thread that it lacks. */
static void prepare_for_forks(void) {
    int error = pthread_atfork(lock_all, unlock_all, unlock_all);
    ASSERT(error == 0);
}

static struct registry *own_registry(void) {
    if (LIKELY(this_thread.registry != NULL)) return this_thread.registry;
    pthread_once(&registries.once, prepare_for_forks);
    pthread_mutex_lock(&registries.lock);
    this_thread.registry = &registries.all[registries.thread_count % REGISTRIES];
    if (registries.thread_count++ < REGISTRIES)
        mutex_init(&this_thread.registry->lock, LOCK_HASH_SHAPES);
    pthread_mutex_unlock(&registries.lock);
    return this_thread.registry;
}

/* -- sightings -- */

static struct sighting *count_sighting(uint64_t fingerprint, struct bytes key) {
    struct sighting *row = this_thread.sightings[fingerprint % ROWS];
    uint16_t tag = (uint16_t)(fingerprint >> 48);
    uint8_t key_hash = (uint8_t)XXH3_64bits(key.data, key.len);
    for (struct sighting *seen = row; seen < row + WAYS; seen++) {
        if (seen->tag != tag) continue;
        if (seen->last_key != key_hash && seen->count < UINT8_MAX) seen->count++;
        seen->last_key = key_hash;
        return seen;
    }
    memmove(row + 1, row, (WAYS - 1) * sizeof(*row)); // Forgets the oldest.
    row[0] = (struct sighting){tag, key_hash, 1};
    return row;
}

static uint64_t mix_name(const uint8_t *name, uint64_t seed) {
    return XXH3_64bits_withSeed(name, (size_t)(strip_next(name) - name), seed);
}

bool hash_shape_is_likely(struct body pairs, struct bytes key) {
    enum { WALKED_MAX = 16 };
    if (pairs.len < HASH_SHAPE_BYTES_MIN + pairs.count || pairs.count > HASH_SHAPE_BYTES_MAX)
        return false;
    size_t walked = pairs.count < WALKED_MAX ? pairs.count : WALKED_MAX;
    uint64_t outline = mix_name(pairs.data, pairs.count);
    outline = mix_name(strip_skip(pairs.data, 2 * (walked - 1)), outline);
    return count_sighting(outline, key)->count > 1;
}

/* -- shapes -- */

static uint64_t refs_of(const struct hash_shape *shape) {
    return shape == NULL ? 0 : atomic_load_explicit(&shape->refs, memory_order_relaxed);
}

/* False when another thread has dropped the last reference and is about to free the shape. */
static bool try_ref(struct hash_shape *shape) {
    uint64_t refs = refs_of(shape);
    while (refs != 0)
        if (atomic_compare_exchange_weak(&shape->refs, &refs, refs + 1)) return true;
    return false;
}

static struct hash_shape *find_ref(struct registry *registry, uint64_t fingerprint,
                                   struct bytes names) {
    for (unsigned way = 0; way < WAYS; way++) {
        struct hash_shape *shape = registry->rows[fingerprint % ROWS][way];
        if (shape != NULL && shape->fingerprint == fingerprint &&
            bytes_equal(hash_shape_names(shape), names) && try_ref(shape))
            return shape;
    }
    return NULL;
}

/* In a full row the new shape evicts the least used one, which lives on for its hashes. */
static struct hash_shape *add_if_common(struct registry *registry, uint64_t fingerprint,
                                        struct bytes names, struct bytes key) {
    struct sighting *seen = count_sighting(fingerprint, key);
    if (seen->count < HASH_SHAPE_SIGHTINGS) return NULL;
    struct hash_shape **row = registry->rows[fingerprint % ROWS];
    unsigned least = 0;
    for (unsigned way = 1; way < WAYS; way++)
        if (refs_of(row[way]) < refs_of(row[least])) least = way;
    if (refs_of(row[least]) != 0) {
        if (seen->count < SIGHTINGS_TO_EVICT) return NULL;
        seen->count = 0;
    }
    struct hash_shape *shape =
        mem_alloc_aligned(offsetof(struct hash_shape, names) + names.len, CACHE_LINE);
    atomic_init(&shape->refs, 1);
    shape->fingerprint = fingerprint;
    shape->registry = registry;
    shape->names_len = names.len;
    memcpy(shape->names, names.data, names.len);
    row[least] = shape;
    return shape;
}

struct hash_shape *hash_shape_find_ref(struct bytes names, struct bytes key) {
    if (names.len < HASH_SHAPE_BYTES_MIN || names.len > HASH_SHAPE_BYTES_MAX) return NULL;
    uint64_t fingerprint = XXH3_64bits(names.data, names.len);
    struct registry *registry = own_registry();
    pthread_mutex_lock(&registry->lock);
    struct hash_shape *shape = find_ref(registry, fingerprint, names);
    if (shape == NULL) shape = add_if_common(registry, fingerprint, names, key);
    pthread_mutex_unlock(&registry->lock);
    return shape;
}

void hash_shape_ref(struct hash_shape *shape) {
    atomic_fetch_add_explicit(&shape->refs, 1, memory_order_relaxed);
}

void hash_shape_unref(struct hash_shape *shape) {
    if (atomic_fetch_sub_explicit(&shape->refs, 1, memory_order_acq_rel) != 1) return;
    struct registry *registry = shape->registry;
    struct hash_shape **row = registry->rows[shape->fingerprint % ROWS];
    pthread_mutex_lock(&registry->lock);
    for (unsigned way = 0; way < WAYS; way++)
        if (row[way] == shape) row[way] = NULL;
    pthread_mutex_unlock(&registry->lock);
    mem_free(shape);
}

struct bytes hash_shape_names(const struct hash_shape *shape) {
    return bytes_of(shape->names, shape->names_len);
}

#include "server/structs/table.h"

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"
#include "server/base/processor.h"
#include "server/structs/body.h"
#include "server/structs/table_bulk.h"

enum {
    ENTRIES = 9,
    CHAIN_ENTRY = 8,      /* In a bucket with a chain the last pointer leads to the next bucket. */
    RESIZE_AT_ONCE = 64,  /* A table of up to this many buckets is resized at once (some 20 µs). */
    MOVES_PER_CHANGE = 2, /* Buckets moved by each change while a larger resize is under way. */
    STUB_BYTES = 16,
    SHORT_RECORD_BYTES = 32,
    RANDOM_SPREAD = 16, /* Entries of a chain that table_random weighs evenly. */
};

/* Tag 0 marks an empty entry. A bucket and its chain hold the records of one range of orders.
 *
 * A table with one record may have a stub as its only bucket: the first 16 bytes, with the tags and
 * the first entry. Look-ups read no further; adding a record replaces it by a whole bucket. */
struct table_bucket {
    _Alignas(STUB_BYTES) uint8_t tags[ENTRIES];
    uint8_t is_chained;
    uint8_t pointers[ENTRIES][6];
};

_Static_assert(sizeof(struct table_bucket) == CACHE_LINE, "a bucket is a cache line");
_Static_assert(offsetof(struct table_bucket, pointers[1]) == STUB_BYTES, "a stub has one entry");
_Static_assert(sizeof(struct table) == 32, "an empty table takes 32 bytes");

/* A resize under way. Records whose order is below `place` are in the table's buckets, the others
 * still in the old ones. */
struct table_growth {
    struct table_bucket *buckets;
    uint32_t *bounds;
    uint32_t bucket_count;
    uint32_t next; /* The next old bucket to move. */
    uint64_t place;
};

#define DEADLINE_EPOCH_MS 1577836800000 /* 2020-01-01 */

uint32_t table_coarse_deadline(int64_t deadline_ms) {
    if (deadline_ms < DEADLINE_EPOCH_MS)
        // A file may have any deadline, also one long ago.
        return 0;
    int64_t steps = (deadline_ms - DEADLINE_EPOCH_MS) >> 8;
    return steps >= (int64_t)TABLE_NO_DEADLINE ? TABLE_NO_DEADLINE - 1 : (uint32_t)steps;
}

int64_t table_step_ms(uint32_t coarse) {
    return DEADLINE_EPOCH_MS + ((int64_t)coarse << 8);
}

/* -- buckets -- */

static inline uint8_t tag_of(uint64_t order) {
    uint8_t tag = (uint8_t)(order >> 16);
    return tag == 0 ? 1 : tag;
}

static inline uint32_t bucket_index(uint64_t order, uint32_t bucket_count) {
    return (uint32_t)(((__uint128_t)order * bucket_count) >> 64);
}

/* The first place of a bucket; 0 for the one after the last. */
static inline uint64_t bucket_place(uint32_t index, uint32_t bucket_count) {
    if (index >= bucket_count) return 0;
    return (uint64_t)((((__uint128_t)index << 64) + bucket_count - 1) / bucket_count);
}

static inline void *bucket_pointer(const struct table_bucket *bucket, unsigned index) {
    // One load, with the two bytes before the pointer: those after it may be outside the bucket.
    uint64_t word;
    memcpy(&word,
           (const uint8_t *)bucket + offsetof(struct table_bucket, pointers) - 2 +
               (size_t)index * 6,
           8);
    word >>= 16;
    return (void *)(uintptr_t)word; // NOLINT(performance-no-int-to-ptr): 48 bits are all there is.
}

static inline void bucket_set_pointer(struct table_bucket *bucket, unsigned index, void *pointer) {
    uint64_t word = (uint64_t)(uintptr_t)pointer;
    memcpy(bucket->pointers[index], &word, 6);
}

static inline unsigned bucket_limit(const struct table_bucket *bucket) {
    return bucket->is_chained ? 0xffu : 0x1ffu;
}

/* Bit i is set when entry i has this tag. */
static inline unsigned bucket_match(const struct table_bucket *bucket, uint8_t tag) {
    return processor_match_bytes(bucket, tag) & bucket_limit(bucket);
}

static inline struct table_bucket *bucket_next(const struct table_bucket *bucket) {
    return bucket->is_chained ? bucket_pointer(bucket, CHAIN_ENTRY) : NULL;
}

static struct table_bucket *buckets_create(uint32_t count) {
    struct table_bucket *buckets =
        mem_alloc_aligned(count * sizeof(struct table_bucket), CACHE_LINE);
    memset(buckets, 0, count * sizeof(struct table_bucket));
    return buckets;
}

/* A stub: in small databases most tables have one key. */
static struct table_bucket *stub_create(void) {
    struct table_bucket *stub = mem_alloc_aligned(STUB_BYTES, STUB_BYTES);
    memset(stub, 0, STUB_BYTES);
    return stub;
}

static inline bool is_stub(const struct table *table) {
    return table->count == 1 && table->bucket_count == 1 &&
           mem_usable_size(table->buckets) < sizeof(struct table_bucket);
}

static void make_whole(struct table *table) {
    struct table_bucket *bucket = buckets_create(1);
    memcpy(bucket, table->buckets, STUB_BYTES);
    mem_free(table->buckets);
    table->buckets = bucket;
}

static void count_overflow(const struct table_hasher *hasher, ptrdiff_t buckets) {
    if (hasher != NULL && hasher->counted_bytes != NULL)
        *hasher->counted_bytes += (size_t)buckets * sizeof(struct table_bucket);
}

static void free_chain(struct table_bucket *head, const struct table_hasher *hasher) {
    struct table_bucket *next = bucket_next(head);
    while (next != NULL) {
        struct table_bucket *after = bucket_next(next);
        mem_free(next);
        count_overflow(hasher, -1);
        next = after;
    }
}

static void buckets_destroy(struct table_bucket *buckets, uint32_t count) {
    for (uint32_t i = 0; i < count; i++)
        free_chain(&buckets[i], NULL);
    mem_free(buckets);
}

/* Stores a record in the first free entry of the bucket or its chain. */
static void bucket_insert(struct table_bucket *bucket, struct record *record, uint8_t tag,
                          const struct table_hasher *hasher) {
    for (;;) {
        unsigned empty = bucket_match(bucket, 0);
        if (LIKELY(empty != 0)) {
            unsigned index = (unsigned)__builtin_ctz(empty);
            bucket->tags[index] = tag;
            bucket_set_pointer(bucket, index, record);
            return;
        }
        struct table_bucket *next = bucket_next(bucket);
        if (next == NULL) {
            next = buckets_create(1);
            count_overflow(hasher, 1);
            next->tags[0] = bucket->tags[CHAIN_ENTRY];
            bucket_set_pointer(next, 0, bucket_pointer(bucket, CHAIN_ENTRY));
            bucket->tags[CHAIN_ENTRY] = 0;
            bucket->is_chained = 1;
            bucket_set_pointer(bucket, CHAIN_ENTRY, next);
        }
        bucket = next;
    }
}

/* Drops empty buckets from the chain behind `head`. */
static void prune_chain(struct table_bucket *head, const struct table_hasher *hasher) {
    struct table_bucket *bucket = head;
    while (bucket->is_chained) {
        struct table_bucket *next = bucket_next(bucket);
        if (bucket_match(next, 0) != bucket_limit(next)) {
            bucket = next;
            continue;
        }
        struct table_bucket *after = bucket_next(next);
        mem_free(next);
        count_overflow(hasher, -1);
        bucket_set_pointer(bucket, CHAIN_ENTRY, after);
        bucket->tags[CHAIN_ENTRY] = 0;
        bucket->is_chained = after != NULL;
    }
}

/* -- look-up -- */

static inline bool lies_in_old(const struct table *table, uint64_t order) {
    return UNLIKELY(table->growth != NULL) && order >= table->growth->place;
}

static inline struct table_bucket *locate(const struct table *table, uint64_t order,
                                          uint32_t *out_index, bool *out_is_old) {
    bool is_old = lies_in_old(table, order);
    uint32_t count = is_old ? table->growth->bucket_count : table->bucket_count;
    struct table_bucket *buckets = is_old ? table->growth->buckets : table->buckets;
    *out_is_old = is_old;
    *out_index = bucket_index(order, count);
    return &buckets[*out_index];
}

static inline bool are_words_equal(const uint8_t *a, const uint8_t *b, size_t at) {
    return memcmp(a + at, b + at, sizeof(uint64_t)) == 0;
}

/* Calls no function, for which every look-up would have to save its registers. */
static ALWAYS_INLINE bool record_has_key(const struct record *record, struct bytes key) {
    struct bytes own = record_key(record);
    if (UNLIKELY(own.len != key.len)) return false;
    if (LIKELY(key.len <= 32)) return bytes_equal(own, key);
    size_t last = key.len - sizeof(uint64_t);
    for (size_t at = 0; at < last; at += sizeof(uint64_t)) {
        if (!are_words_equal(own.data, key.data, at)) return false;
    }
    return are_words_equal(own.data, key.data, last);
}

static ALWAYS_INLINE struct record *search(const struct table *table, struct bytes key,
                                           uint64_t order, struct table_entry *out) {
    *out = (struct table_entry){0};
    if (UNLIKELY(table->bucket_count == 0)) return NULL;
    struct table_bucket *bucket = locate(table, order, &out->bound_index, &out->is_in_old);
    uint8_t tag = tag_of(order);
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        for (unsigned match = bucket_match(bucket, tag); match != 0; match &= match - 1) {
            unsigned index = (unsigned)__builtin_ctz(match);
            struct record *record = bucket_pointer(bucket, index);
            if (LIKELY(record_has_key(record, key))) {
                out->record = record;
                out->bucket = bucket;
                out->index = (uint8_t)index;
                return record;
            }
        }
    }
    return NULL;
}

struct record *table_look_up(const struct table *table, struct bytes key, uint64_t order,
                             struct table_entry *out) {
    return search(table, key, order, out);
}

struct table_entry table_find_entry(const struct table *table, struct bytes key, uint64_t order) {
    struct table_entry entry;
    (void)search(table, key, order, &entry);
    return entry;
}

struct record *table_find(const struct table *table, struct bytes key, uint64_t order) {
    struct table_entry entry;
    return search(table, key, order, &entry);
}

void table_prefetch(const struct table *table, uint64_t order) {
    // The caller may not hold the table's lock. An outdated address only costs a useless prefetch.
    const struct table_bucket *buckets = __atomic_load_n(&table->buckets, __ATOMIC_RELAXED);
    uint32_t count = __atomic_load_n(&table->bucket_count, __ATOMIC_RELAXED);
    if (buckets != NULL) PREFETCH(buckets + bucket_index(order, count));
}

void table_prefetch_record(const struct table *table, uint64_t order) {
    if (table->bucket_count == 0) return;
    uint32_t index;
    bool is_old;
    const struct table_bucket *bucket = locate(table, order, &index, &is_old);
    unsigned match = bucket_match(bucket, tag_of(order));
    if (LIKELY(match != 0)) {
        // Most sizes of records don't divide a cache line, so a record often reaches into the next one.
        const uint8_t *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(match));
        PREFETCH(record);
        PREFETCH(record + SHORT_RECORD_BYTES - 1);
    } else if (bucket->is_chained) {
        PREFETCH(bucket_next(bucket));
    }
}

void table_prefetch_step(const struct table *table, uint64_t order, unsigned step) {
    if (step == 0) {
        table_prefetch(table, order);
    } else {
        table_prefetch_record(table, order);
    }
}

/* -- deadlines -- */

static uint32_t *bounds_create(uint32_t count) {
    uint32_t *bounds = mem_alloc(count * sizeof(*bounds));
    memset(bounds, 0xff, count * sizeof(*bounds));
    return bounds;
}

static uint32_t least(const uint32_t *bounds, uint32_t count) {
    uint32_t earliest = TABLE_NO_DEADLINE;
    for (uint32_t i = 0; bounds != NULL && i < count; i++)
        earliest = bounds[i] < earliest ? bounds[i] : earliest;
    return earliest;
}

uint32_t table_earliest(const struct table *table) {
    uint32_t earliest = least(table->bounds, table->bucket_count);
    if (LIKELY(table->growth == NULL)) return earliest;
    uint32_t old = least(table->growth->bounds, table->growth->bucket_count);
    return old < earliest ? old : earliest;
}

static bool has_listed_parts(const struct record *record) {
    return (record_encoding(record) & RECORD_LISTED_PARTS) != 0;
}

uint32_t timed_parts_earliest(const struct record *record) {
    if (has_listed_parts(record)) return table_coarse_deadline(body_earliest_ms(record));
    return ((const struct timed_parts *)record_pointer(record))->earliest;
}

/* A lower bound of the deadlines of a record and of the parts of its value. */
static uint32_t record_bound(const struct record *record) {
    uint32_t bound = record_has_deadline(record) ? table_coarse_deadline(record_deadline_ms(record))
                                                 : TABLE_NO_DEADLINE;
    if (LIKELY(!record_has_timed_parts(record))) return bound;
    uint32_t parts = timed_parts_earliest(record);
    return parts < bound ? parts : bound;
}

static void lower_bound_to(uint32_t **bounds, uint32_t count, uint32_t index, uint32_t bound) {
    if (*bounds == NULL) *bounds = bounds_create(count);
    if (bound < (*bounds)[index]) (*bounds)[index] = bound;
}

static void note_bound(struct table *table, const struct table_entry *entry, uint32_t bound) {
    if (entry->is_in_old) {
        struct table_growth *growth = table->growth;
        lower_bound_to(&growth->bounds, growth->bucket_count, entry->bound_index, bound);
    } else {
        lower_bound_to(&table->bounds, table->bucket_count, entry->bound_index, bound);
    }
}

void table_note_deadline(struct table *table, const struct table_entry *entry,
                         int64_t deadline_ms) {
    note_bound(table, entry, table_coarse_deadline(deadline_ms));
}

/* -- resizing -- */

/* Bucket counts follow the allocator's size classes, four steps between powers of two, so that no
 * byte of an allocation is wasted. */
static uint32_t step_up(uint32_t count) {
    if (count < 8) return count + 1;
    uint32_t power = 1u << (31 - __builtin_clz(count));
    return count + power / 4;
}

static uint32_t count_for(uint32_t records) {
    uint32_t count = 1;
    while ((uint64_t)count * 5 < records)
        count = step_up(count);
    return count;
}

/* Stores a record in the new buckets, whatever `place` says. */
static void place_in_new(struct table *table, struct record *record,
                         const struct table_hasher *hasher) {
    uint64_t order = hasher->order(hasher->state, record_key(record));
    uint32_t index = bucket_index(order, table->bucket_count);
    bucket_insert(&table->buckets[index], record, tag_of(order), hasher);
    if (record_is_timed(record)) {
        lower_bound_to(&table->bounds, table->bucket_count, index, record_bound(record));
    }
}

/* Prefetches what hashing the bucket's keys reads, and the buckets that are needed next. */
static void prefetch_keys(const struct table_bucket *bucket) {
    enum { USUAL_KEY_END = 40 };
    PREFETCH(bucket + 2);
    if (bucket_next(bucket) != NULL) PREFETCH(bucket_next(bucket));
    unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
    for (; used != 0; used &= used - 1) {
        const char *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
        PREFETCH(record);
        PREFETCH(record + USUAL_KEY_END);
    }
}

static void prefetch_records(const struct table_bucket *bucket) {
    unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
    for (; used != 0; used &= used - 1) {
        const char *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
        PREFETCH(record);
        PREFETCH(record + CACHE_LINE);
    }
}

static void move_bucket(struct table *table, const struct table_bucket *bucket,
                        const struct table_hasher *hasher) {
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            struct record *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
            place_in_new(table, record, hasher);
        }
    }
}

bool table_grow_step(struct table *table, uint32_t buckets, const struct table_hasher *hasher) {
    struct table_growth *growth = table->growth;
    if (growth == NULL) return false;
    enum { AHEAD = 3 };
    uint32_t left = growth->bucket_count - growth->next;
    uint32_t end = growth->next + (buckets < left ? buckets : left);
    for (uint32_t prefetched = growth->next; growth->next < end;) {
        struct table_bucket *bucket = &growth->buckets[growth->next];
        for (; prefetched < end && prefetched <= growth->next + AHEAD; prefetched++)
            prefetch_keys(&growth->buckets[prefetched]);
        if (growth->next + 1 < end && bucket_next(bucket + 1) != NULL)
            prefetch_keys(bucket_next(bucket + 1));
        move_bucket(table, bucket, hasher);
        free_chain(bucket, hasher);
        memset(bucket, 0, sizeof(*bucket));
        growth->next++;
        growth->place = bucket_place(growth->next, growth->bucket_count);
    }
    if (growth->next < growth->bucket_count) return true;
    mem_free(growth->buckets);
    mem_free(growth->bounds);
    mem_free(growth);
    table->growth = NULL;
    return false;
}

/* A large table keeps its size while a second one would exceed the memory limit. Its chains take the
 * surplus meanwhile. */
static bool may_resize(const struct table *table, uint32_t bucket_count) {
    enum { UNASKED_BYTES = 1 << 20, ASK_EVERY = 256 };
    size_t bytes = bucket_count * (sizeof(struct table_bucket) + sizeof(*table->bounds));
    if (LIKELY(bytes < UNASKED_BYTES) || !pressure_is_limited()) return true;
    return table->count % ASK_EVERY == 0 && pressure_fits(PRESSURE_WORK, bytes);
}

static void resize(struct table *table, uint32_t bucket_count, const struct table_hasher *hasher) {
    while (table_grow_step(table, RESIZE_AT_ONCE, hasher)) {
        // Two resizes must not overlap. This finishes the old one; the moves made by each change
        // keep that rare.
    }
    struct table_growth *growth = mem_alloc(sizeof(*growth));
    *growth = (struct table_growth){table->buckets, table->bounds, table->bucket_count, 0, 0};
    table->growth = growth;
    table->buckets = buckets_create(bucket_count);
    table->bounds = growth->bounds == NULL ? NULL : bounds_create(bucket_count);
    table->bucket_count = bucket_count;
    table_grow_step(table, RESIZE_AT_ONCE, hasher);
}

/* -- changes -- */

void table_deinit(struct table *table) {
    if (table->growth != NULL) {
        buckets_destroy(table->growth->buckets, table->growth->bucket_count);
        mem_free(table->growth->bounds);
        mem_free(table->growth);
    }
    if (table->buckets != NULL) buckets_destroy(table->buckets, table->bucket_count);
    mem_free(table->bounds);
    memset(table, 0, offsetof(struct table, count));
    __atomic_store_n(&table->count, 0, __ATOMIC_RELAXED);
}

/* 6.5 of 9 entries: one bucket in ten has a chain then, and a key costs 10 to 12 bytes of table.
 * Three records more let a single bucket fill up. */
static inline bool is_over_full(uint32_t records, uint32_t bucket_count) {
    return records > (uint64_t)bucket_count * 13 / 2 + 3;
}

/* The tables of all slots grow through the same size classes at about the same time. The last ones
 * in a class would each keep a nearly empty run of pages, so small tables move together now and
 * then while they fill. A table that has grown has over five records a bucket; one with fewer was
 * reserved, and is being filled in one go. */
static void move_together(struct table *table) {
    enum { EVERY = 4, BUCKETS_MIN = 5, BUCKETS_MAX = 32 };
    if (table->bucket_count < BUCKETS_MIN || table->bucket_count > BUCKETS_MAX ||
        table->count % EVERY != 0 || table->count <= table->bucket_count * 5)
        return;
    struct table_bucket *old = table->buckets;
    size_t bytes = table->bucket_count * sizeof(*old);
    table->buckets = memcpy(mem_alloc_dense(bytes, CACHE_LINE), old, bytes);
    mem_free(old);
}

static uint32_t least_count_for(uint32_t records) {
    uint32_t count = 1;
    while (is_over_full(records, count))
        count = step_up(count);
    return count;
}

void table_reserve(struct table *table, uint32_t records) {
    if (table->bucket_count != 0) return;
    uint32_t count = least_count_for(records);
    table->buckets = buckets_create(count);
    table->bucket_count = count;
}

void table_expand(struct table *table, uint32_t records, const struct table_hasher *hasher) {
    if (!is_over_full(records, table->bucket_count)) return;
    if (table->count == 0) {
        table_deinit(table);
        return table_reserve(table, records);
    }
    if (is_stub(table)) make_whole(table);
    resize(table, least_count_for(records), hasher);
    table_grow_step(table, UINT32_MAX, hasher);
}

static void shrink(struct table *table, const struct table_hasher *hasher) {
    uint32_t fitting = count_for(table->count);
    if (fitting < table->bucket_count && may_resize(table, fitting)) resize(table, fitting, hasher);
}

void table_trim(struct table *table, const struct table_hasher *hasher) {
    shrink(table, hasher);
    table_grow_step(table, UINT32_MAX, hasher);
}

NOINLINE void table_insert_take(struct table *table, struct record *record, uint64_t order,
                                const struct table_hasher *hasher) {
    if (UNLIKELY(table->bucket_count == 0)) {
        table->buckets = stub_create();
        table->bucket_count = 1;
    } else if (UNLIKELY(is_stub(table))) {
        make_whole(table);
    } else if (UNLIKELY(table->growth != NULL)) {
        table_grow_step(table, MOVES_PER_CHANGE, hasher);
    }
    __atomic_store_n(&table->count, table->count + 1, __ATOMIC_RELAXED);
    if (UNLIKELY(is_over_full(table->count, table->bucket_count)) && table->growth == NULL &&
        may_resize(table, step_up(table->bucket_count))) {
        resize(table, step_up(table->bucket_count), hasher);
    } else {
        move_together(table);
    }
    struct table_entry entry = {0};
    struct table_bucket *bucket = locate(table, order, &entry.bound_index, &entry.is_in_old);
    bucket_insert(bucket, record, tag_of(order), hasher);
    if (record_is_timed(record)) note_bound(table, &entry, record_bound(record));
}

struct record *table_swap(struct table *table, struct table_entry *entry, struct record *record) {
    struct record *old = entry->record;
    ASSERT(bucket_pointer(entry->bucket, entry->index) == old); // The entry is still valid.
    bucket_set_pointer(entry->bucket, entry->index, record);
    entry->record = record;
    if (record_is_timed(record)) note_bound(table, entry, record_bound(record));
    return old;
}

NOINLINE struct record *table_detach(struct table *table, struct table_entry *entry,
                                     const struct table_hasher *hasher) {
    struct record *record = entry->record;
    entry->bucket->tags[entry->index] = 0;
    bucket_set_pointer(entry->bucket, entry->index, NULL);
    struct table_bucket *head = entry->is_in_old ? &table->growth->buckets[entry->bound_index]
                                                 : &table->buckets[entry->bound_index];
    if (head->is_chained) prune_chain(head, hasher);
    __atomic_store_n(&table->count, table->count - 1, __ATOMIC_RELAXED);
    entry->record = NULL;
    if (UNLIKELY(table->growth != NULL)) {
        table_grow_step(table, MOVES_PER_CHANGE, hasher);
    } else if (table->count == 0) {
        table_deinit(table);
    } else if (table->count < (uint64_t)table->bucket_count * 2) {
        shrink(table, hasher);
    }
    return record;
}

/* -- walking -- */

struct walk {
    uint64_t first; /* Places; both belong to the range. */
    uint64_t last;
    const struct table_hasher *hasher;
    void (*visit)(void *arg, struct record *record);
    void *arg;
};

/* `is_cut`: the range begins or ends inside this bucket. */
static void visit_chain(const struct walk *walk, const struct table_bucket *bucket, bool is_cut) {
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        if (bucket->is_chained) prefetch_records(bucket_next(bucket));
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            struct record *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
            if (is_cut) {
                uint64_t order = walk->hasher->order(walk->hasher->state, record_key(record));
                if (order < walk->first || order > walk->last) continue;
            }
            walk->visit(walk->arg, record);
        }
    }
}

/* One array of buckets, which holds the places from `first` to `last`. */
static NOINLINE void walk_array(const struct walk *walk, const struct table_bucket *buckets,
                                uint32_t count, uint64_t first, uint64_t last) {
    if (first < walk->first) first = walk->first;
    if (last > walk->last) last = walk->last;
    if (first > last) return;
    uint32_t before = walk->first == 0 ? count : bucket_index(walk->first - 1, count);
    uint32_t after = walk->last == UINT64_MAX ? count : bucket_index(walk->last + 1, count);
    uint32_t end = bucket_index(last, count) + 1;
    uint32_t index = bucket_index(first, count);
    prefetch_records(&buckets[index]);
    for (; index < end; index++) {
        // Records are prefetched a bucket ahead, so that they arrive while these are visited.
        if (index + 1 < end) {
            PREFETCH(&buckets[index + 2]);
            prefetch_records(&buckets[index + 1]);
        }
        visit_chain(walk, &buckets[index], index == before || index == after);
    }
}

void table_walk(const struct table *table, uint64_t from, uint64_t to,
                const struct table_hasher *hasher, void (*visit)(void *arg, struct record *record),
                void *arg) {
    if (table->count == 0) return;
    // In a small database most tables have one record, in their first entry.
    if (table->count == 1 && from == 0 && to == 0 && table->buckets->tags[0] != 0)
        return visit(arg, bucket_pointer(table->buckets, 0));
    const struct walk walk = {from, to - 1, hasher, visit, arg};
    const struct table_growth *growth = table->growth;
    if (LIKELY(growth == NULL))
        return walk_array(&walk, table->buckets, table->bucket_count, 0, UINT64_MAX);
    if (growth->place > 0)
        walk_array(&walk, table->buckets, table->bucket_count, 0, growth->place - 1);
    walk_array(&walk, growth->buckets, growth->bucket_count, growth->place, UINT64_MAX);
}

void table_prefetch_start(const struct table *table, unsigned step) {
    enum { BUCKETS = 3 };
    if (table->growth != NULL) return;
    for (uint32_t i = 0; i < table->bucket_count && i < BUCKETS; i++) {
        if (step == 0) {
            PREFETCH(&table->buckets[i]);
        } else {
            prefetch_records(&table->buckets[i]);
        }
    }
}

struct record_list {
    struct record **records;
    uint32_t count;
};

static void list_record(void *arg, struct record *record) {
    struct record_list *list = arg;
    list->records[list->count++] = record;
}

struct record **table_list(const struct table *table, const struct table_hasher *hasher) {
    struct record_list list = {.records = mem_alloc(table->count * sizeof(struct record *))};
    table_walk(table, 0, 0, hasher, list_record, &list);
    return list.records;
}

void table_prefetch_records(const struct table *table, uint64_t place) {
    if (table->count == 0) return;
    uint32_t index;
    bool is_old;
    const struct table_bucket *bucket = locate(table, place, &index, &is_old);
    PREFETCH(bucket + 1); // The next bucket to visit.
    prefetch_records(bucket);
}

uint64_t table_place_after(const struct table *table, uint64_t place, uint32_t buckets) {
    if (table->bucket_count == 0) return 0;
    uint64_t index = (uint64_t)bucket_index(place, table->bucket_count) + buckets;
    return index >= table->bucket_count ? 0 : bucket_place((uint32_t)index, table->bucket_count);
}

/* -- copying -- */

struct copying {
    struct table *copy;
    const struct table_hasher *hasher;
    struct table_copier copier;
};

static void insert_copy(void *arg, struct record *record) {
    const struct copying *state = arg;
    table_insert_take(state->copy, state->copier.copy(state->copier.arg, record),
                      state->hasher->order(state->hasher->state, record_key(record)),
                      state->hasher);
}

static void copy_chain(struct table_bucket *copy, const struct table_bucket *bucket,
                       struct table_copier copier, const struct table_hasher *hasher) {
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            unsigned index = (unsigned)__builtin_ctz(used);
            bucket_insert(copy, copier.copy(copier.arg, bucket_pointer(bucket, index)),
                          bucket->tags[index], hasher);
        }
    }
}

void table_copy(struct table *copy, const struct table *table, const struct table_hasher *hasher,
                struct table_copier copier) {
    if (table->count > 1) table_reserve(copy, table->count);
    if (table->growth != NULL || table->bucket_count != copy->bucket_count)
        return table_walk(table, 0, 0, hasher, insert_copy,
                          &(struct copying){copy, hasher, copier});
    // Every record keeps its bucket and its tag, so no key is hashed.
    for (uint32_t i = 0; i < table->bucket_count; i++) {
        if (i + 1 < table->bucket_count) prefetch_keys(&table->buckets[i + 1]);
        copy_chain(&copy->buckets[i], &table->buckets[i], copier, hasher);
    }
    size_t bytes = table->bucket_count * sizeof(*table->bounds);
    if (table->bounds != NULL) copy->bounds = memcpy(mem_alloc(bytes), table->bounds, bytes);
    copy->count = table->count;
}

/* -- moving -- */

static void compact_records(struct table_bucket *bucket,
                            struct record *(*compact)(void *arg, struct record *record),
                            void *arg) {
    prefetch_records(bucket);
    unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
    for (; used != 0; used &= used - 1) {
        unsigned index = (unsigned)__builtin_ctz(used);
        struct record *record = bucket_pointer(bucket, index);
        struct record *moved = compact(arg, record);
        if (moved != record) bucket_set_pointer(bucket, index, moved);
    }
}

/* Moves a bucket's records, then its chain with the records there. */
static void compact_chain(struct table_bucket *bucket, struct mem_mover *mover,
                          struct record *(*compact)(void *arg, struct record *record), void *arg) {
    while (bucket != NULL) {
        if (compact != NULL) compact_records(bucket, compact, arg);
        struct table_bucket *next = bucket_next(bucket);
        if (next != NULL) {
            next = mem_mover_compact(mover, next);
            bucket_set_pointer(bucket, CHAIN_ENTRY, next);
        }
        bucket = next;
    }
}

uint64_t table_compact(struct table *table, uint64_t place, struct mem_mover *mover,
                       struct record *(*compact)(void *arg, struct record *record), void *arg) {
    if (table->bucket_count == 0) return 0;
    if (place == 0 && table->growth == NULL) { // Growth replaces the buckets anyway.
        table->buckets = mem_mover_compact(mover, table->buckets);
        table->bounds = mem_mover_compact(mover, table->bounds);
    }
    do {
        uint32_t index;
        bool is_old;
        compact_chain(locate(table, place, &index, &is_old), mover, compact, arg);
        place = bucket_place(index + 1, is_old ? table->growth->bucket_count : table->bucket_count);
        // What follows the growth's place is still in the old buckets.
        if (!is_old && lies_in_old(table, place - 1)) place = table->growth->place;
    } while (place != 0 && !mem_mover_is_spent(mover));
    return place;
}

static unsigned chain_count(const struct table_bucket *bucket) {
    unsigned count = 0;
    for (; bucket != NULL; bucket = bucket_next(bucket))
        count += (unsigned)__builtin_popcount(~bucket_match(bucket, 0) & bucket_limit(bucket));
    return count;
}

static struct record *chain_nth(const struct table_bucket *bucket, unsigned nth) {
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            if (nth-- == 0) return bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
        }
    }
    UNREACHABLE();
}

struct record *table_random(const struct table *table, struct rng *rng) {
    if (table->count == 0) return NULL;
    const struct table_growth *growth = table->growth;
    uint64_t total = table->bucket_count + (growth == NULL ? 0 : growth->bucket_count);
    // Picks a bucket evenly and accepts it with a chance in proportion to its records.
    for (;;) {
        uint64_t pick = rng_below(rng, total);
        const struct table_bucket *bucket = pick < table->bucket_count
                                                ? &table->buckets[pick]
                                                : &growth->buckets[pick - table->bucket_count];
        unsigned count = chain_count(bucket);
        if (count < table->count && rng_below(rng, RANDOM_SPREAD) >= count) continue;
        return chain_nth(bucket, (unsigned)rng_below(rng, count));
    }
}

void table_prefetch_random(const struct table *table, struct rng rng) {
    enum { TRIES = 3 };
    if (table->count == 0 || table->growth != NULL) return;
    for (uint32_t i = 0; i < TRIES && i < table->bucket_count; i++) {
        PREFETCH(&table->buckets[rng_below(&rng, table->bucket_count)]);
        (void)rng_next(&rng); // It decides whether the bucket is accepted.
    }
}

/* Adds the records of a bucket and its chain. */
static uint32_t sample_bucket(const struct table_bucket *bucket, bool has_deadline,
                              struct record **out, uint32_t found, uint32_t cap) {
    for (; bucket != NULL && found < cap; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0 && found < cap; used &= used - 1) {
            struct record *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
            if (!has_deadline || record_has_deadline(record)) out[found++] = record;
        }
    }
    return found;
}

static bool has_timed(const struct table_bucket *bucket) {
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            if (record_is_timed(bucket_pointer(bucket, (unsigned)__builtin_ctz(used)))) return true;
        }
    }
    return false;
}

/* Collects from the buckets around `first`, in the table or in the old half of one that grows. */
static uint32_t sample_buckets(const struct table_bucket *buckets, uint32_t *bounds, uint32_t count,
                               uint32_t first, bool has_deadline, struct record **out,
                               uint32_t found, uint32_t cap) {
    if (has_deadline && bounds == NULL) return found;
    for (uint32_t i = 0; i < count && found < cap; i++) {
        uint32_t at = first + i < count ? first + i : first + i - count;
        if (has_deadline && bounds[at] == TABLE_NO_DEADLINE) continue;
        uint32_t before = found;
        found = sample_bucket(&buckets[at], has_deadline, out, found, cap);
        // The bound is left from deleted keys. Without it the next sample skips this bucket.
        if (has_deadline && found == before && !has_timed(&buckets[at]))
            bounds[at] = TABLE_NO_DEADLINE;
    }
    return found;
}

uint32_t table_sample(const struct table *table, struct rng *rng, bool has_deadline,
                      struct record **out, uint32_t cap) {
    if (table->count == 0) return 0;
    const struct table_growth *growth = table->growth;
    uint64_t total = table->bucket_count + (growth == NULL ? 0 : growth->bucket_count);
    uint64_t pick = rng_below(rng, total);
    bool is_in_old = pick >= table->bucket_count;
    uint32_t first = is_in_old ? 0 : (uint32_t)pick;
    uint32_t found = 0;
    if (is_in_old)
        found = sample_buckets(growth->buckets, growth->bounds, growth->bucket_count,
                               (uint32_t)(pick - table->bucket_count), has_deadline, out, 0, cap);
    found = sample_buckets(table->buckets, table->bounds, table->bucket_count, first, has_deadline,
                           out, found, cap);
    if (!is_in_old && growth != NULL)
        found = sample_buckets(growth->buckets, growth->bounds, growth->bucket_count, 0,
                               has_deadline, out, found, cap);
    return found;
}

/* -- expiry -- */

static bool collect_bucket(const struct table_bucket *bucket, int64_t now_ms, uint32_t *bound,
                           struct record **out, uint32_t cap, uint32_t *inout_found);

/* True when one of these buckets has a record that is due. Corrects their bounds first. */
static bool has_due(const struct table_bucket *buckets, uint32_t *bounds, uint32_t count,
                    int64_t now_ms) {
    uint32_t now = table_coarse_deadline(now_ms);
    for (uint32_t i = 0; bounds != NULL && i < count; i++) {
        uint32_t found = 0;
        if (bounds[i] <= now && !collect_bucket(&buckets[i], now_ms, &bounds[i], NULL, 0, &found))
            return true;
    }
    return false;
}

/* True when the record or a part of it is due. *out_bound is the next time when it may be due if it
 * stays. That does not include parts when some of them are due now: the caller that deletes these
 * records their next deadline. The bounds of the parts are corrected on the way, so each deadline
 * that has moved causes one search only. */
static bool is_due(struct record *record, int64_t now_ms, uint32_t *out_bound) {
    *out_bound = TABLE_NO_DEADLINE;
    if (record_has_deadline(record)) {
        if (record_deadline_ms(record) <= now_ms) return true;
        *out_bound = table_coarse_deadline(record_deadline_ms(record));
    }
    if (LIKELY(!record_has_timed_parts(record))) return false;
    if (has_listed_parts(record)) {
        int64_t earliest_ms = body_earliest_ms(record);
        if (earliest_ms <= now_ms) return true;
        uint32_t bound = table_coarse_deadline(earliest_ms);
        if (bound < *out_bound) *out_bound = bound;
        return false;
    }
    struct table *parts = record_pointer(record);
    const struct table_growth *growth = parts->growth;
    if (has_due(parts->buckets, parts->bounds, parts->bucket_count, now_ms) ||
        (growth != NULL && has_due(growth->buckets, growth->bounds, growth->bucket_count, now_ms)))
        return true;
    uint32_t earliest = table_earliest(parts);
    if (earliest < *out_bound) *out_bound = earliest;
    return false;
}

/* Checks a bucket whose bound is due. Returns false when `out` is full before the end. */
static bool collect_bucket(const struct table_bucket *bucket, int64_t now_ms, uint32_t *bound,
                           struct record **out, uint32_t cap, uint32_t *inout_found) {
    uint32_t earliest = TABLE_NO_DEADLINE;
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        prefetch_records(bucket);
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            struct record *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
            if (!record_is_timed(record)) continue;
            uint32_t next;
            bool is_now = is_due(record, now_ms, &next);
            if (next < earliest) earliest = next;
            if (!is_now) continue;
            if (*inout_found == cap) return false;
            out[(*inout_found)++] = record;
        }
    }
    *bound = earliest;
    return true;
}

uint32_t table_collect_due(struct table *table, int64_t now_ms, uint32_t max_buckets,
                           uint32_t *inout_cursor, struct record **out, uint32_t cap,
                           uint32_t *out_earliest) {
    uint32_t found = 0;
    uint32_t now = table_coarse_deadline(now_ms);
    uint32_t old_count = table->growth == NULL ? 0 : table->growth->bucket_count;
    uint64_t total = (uint64_t)table->bucket_count + old_count;
    uint32_t cursor = *inout_cursor;
    for (; cursor < total && max_buckets > 0; cursor++) {
        bool is_old = cursor >= table->bucket_count;
        uint32_t index = is_old ? cursor - table->bucket_count : cursor;
        uint32_t *bounds = is_old ? table->growth->bounds : table->bounds;
        if (bounds == NULL || bounds[index] > now) continue;
        const struct table_bucket *bucket =
            is_old ? &table->growth->buckets[index] : &table->buckets[index];
        max_buckets--;
        if (!collect_bucket(bucket, now_ms, &bounds[index], out, cap, &found)) break;
    }
    *inout_cursor = cursor < total ? cursor : 0;
    if (cursor >= total) *out_earliest = table_earliest(table);
    return found;
}

/* The earliest deadline in a bucket and its chain. */
static int64_t bucket_earliest_ms(const struct table_bucket *bucket) {
    int64_t earliest_ms = INT64_MAX;
    for (; bucket != NULL; bucket = bucket_next(bucket)) {
        unsigned used = ~bucket_match(bucket, 0) & bucket_limit(bucket);
        for (; used != 0; used &= used - 1) {
            const struct record *record = bucket_pointer(bucket, (unsigned)__builtin_ctz(used));
            if (record_has_deadline(record) && record_deadline_ms(record) < earliest_ms)
                earliest_ms = record_deadline_ms(record);
        }
    }
    return earliest_ms;
}

static int64_t buckets_earliest_ms(const struct table_bucket *buckets, const uint32_t *bounds,
                                   uint32_t count, int64_t earliest_ms) {
    uint32_t limit = table_coarse_deadline(earliest_ms);
    for (uint32_t i = 0; bounds != NULL && i < count; i++) {
        if (LIKELY(bounds[i] > limit)) continue;
        int64_t found_ms = bucket_earliest_ms(&buckets[i]);
        if (found_ms >= earliest_ms) continue;
        earliest_ms = found_ms;
        limit = table_coarse_deadline(earliest_ms);
    }
    return earliest_ms;
}

int64_t table_earliest_ms(const struct table *table) {
    int64_t earliest_ms =
        buckets_earliest_ms(table->buckets, table->bounds, table->bucket_count, INT64_MAX);
    const struct table_growth *growth = table->growth;
    if (growth == NULL) return earliest_ms;
    return buckets_earliest_ms(growth->buckets, growth->bounds, growth->bucket_count, earliest_ms);
}

static uint32_t count_due(const struct table_bucket *buckets, const uint32_t *bounds,
                          uint32_t count, int64_t now_ms) {
    uint32_t due = 0;
    uint32_t now = table_coarse_deadline(now_ms);
    for (uint32_t i = 0; bounds != NULL && i < count; i++) {
        if (LIKELY(bounds[i] > now)) continue;
        for (const struct table_bucket *b = &buckets[i]; b != NULL; b = bucket_next(b)) {
            unsigned used = ~bucket_match(b, 0) & bucket_limit(b);
            for (; used != 0; used &= used - 1) {
                const struct record *record = bucket_pointer(b, (unsigned)__builtin_ctz(used));
                due += record_has_deadline(record) && record_deadline_ms(record) <= now_ms;
            }
        }
    }
    return due;
}

uint32_t table_count_due(const struct table *table, int64_t now_ms) {
    uint32_t due = count_due(table->buckets, table->bounds, table->bucket_count, now_ms);
    const struct table_growth *growth = table->growth;
    if (growth == NULL) return due;
    return due + count_due(growth->buckets, growth->bounds, growth->bucket_count, now_ms);
}

void table_forget_deadlines(struct table *table) {
    mem_free(table->bounds);
    table->bounds = NULL;
    if (table->growth == NULL) return;
    mem_free(table->growth->bounds);
    table->growth->bounds = NULL;
}

size_t table_memory_used(const struct table *table) {
    // Only the allocator knows whether a single bucket is a stub.
    size_t bytes =
        table->bucket_count <= 1
            ? mem_usable_size(table->buckets)
            : record_block_size(table->buckets, table->bucket_count * sizeof(struct table_bucket));
    if (table->bounds != NULL) bytes += mem_usable_size(table->bounds);
    if (LIKELY(table->growth == NULL)) return bytes;
    return bytes + mem_usable_size(table->growth) + table_growth_memory(table);
}

size_t table_estimate_memory(const struct table *table) {
    enum { SAMPLED_MAX = 1024 };
    size_t sampled = SAMPLED_MAX;
    size_t bytes = table_memory_used(table);
    // Buckets are in the order of the hash, so the first ones have as many chains as any.
    if (sampled > table->bucket_count) sampled = table->bucket_count;
    size_t chained = 0;
    for (uint32_t i = 0; i < sampled; i++) {
        for (const struct table_bucket *b = bucket_next(&table->buckets[i]); b != NULL;
             b = bucket_next(b))
            chained += sizeof(*b);
    }
    if (sampled > 0) bytes += chained * table->bucket_count / sampled;
    return bytes;
}

size_t table_growth_memory(const struct table *table) {
    const struct table_growth *growth = table->growth;
    if (growth == NULL) return 0;
    return mem_usable_size(growth->buckets) + mem_usable_size(growth->bounds);
}

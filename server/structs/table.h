/* The hash table of records: buckets of one cache line, in the order of the hash.
 *
 * A bucket has nine 48-bit pointers, a tag byte for each, and a flag byte. A record is in bucket
 * (order * bucket_count) >> 64, where `order` is its 64-bit hash as the owner computed it. So
 * records are sorted by order, whatever the number of buckets. A *place* is a position in that
 * order: a walk has visited everything before it and nothing from it on. A place stays valid when
 * the table grows or shrinks. It is the cursor of SCAN, of snapshots and of the growth itself.
 *
 * A hit reads the bucket's cache line and the record's, a miss usually one line. If any record has
 * a deadline, each bucket also has a 4-byte lower bound of its earliest one. That includes
 * deadlines inside the value (RECORD_TIMED_PARTS).
 *
 * An all-zero struct is an empty table and takes 32 bytes. Not thread safe: the lock of the slot,
 * or of the table's owner, covers it.
 */
#pragma once

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/mem_mover.h"
#include "server/base/rng.h"
#include "server/structs/record.h"

struct table_bucket;
struct table_growth;

struct table {
    struct table_bucket *buckets;
    uint32_t *bounds;            /* Coarse deadlines by bucket; NULL while no record has one. */
    struct table_growth *growth; /* A resize under way, or NULL. */
    uint32_t bucket_count;
    uint32_t count; /* How many records there are. Any thread may read it. Must be last. */
};

/* The beginning of what a record with RECORD_TIMED_PARTS, but not RECORD_LISTED_PARTS, points to. */
struct timed_parts {
    struct table table;
    uint32_t earliest; /* A lower bound of their deadlines, as table_coarse_deadline. */
};

/* That bound, for any record with RECORD_TIMED_PARTS. */
uint32_t timed_parts_earliest(const struct record *record);

/* How the owner hashes a key. Needed when the table grows. */
struct table_hasher {
    uint64_t (*order)(const void *state, struct bytes key);
    const void *state;
    /* A sum of the owner's, in which the table counts the memory of its overflow buckets. May be NULL.
     * table_deinit does not update it. */
    size_t *counted_bytes;
};

/* The position of a record, valid until the next call that changes the table. */
struct table_entry {
    struct record *record; /* NULL: not found. */
    struct table_bucket *bucket;
    uint32_t bound_index; /* Index of the bucket's bound. */
    uint8_t index;
    bool is_in_old;
};

/* Deadlines in steps of 256 ms, counted from a fixed day; the range is 34 years. */
#define TABLE_NO_DEADLINE UINT32_MAX
uint32_t table_coarse_deadline(int64_t deadline_ms);
/* The start of such a step, in Unix time. */
int64_t table_step_ms(uint32_t coarse);

/* Frees the buckets. The caller frees the records before (table_walk). */
void table_deinit(struct table *table);

/* The record with this key, or NULL. `order` is the key's hash. */
struct record *table_find(const struct table *table, struct bytes key, uint64_t order);
struct table_entry table_find_entry(const struct table *table, struct bytes key, uint64_t order);
/* Both at once, without a copy of the entry. */
struct record *table_look_up(const struct table *table, struct bytes key, uint64_t order,
                             struct table_entry *out);

/* Prefetches the bucket of `order`. Reads only the struct itself, so the caller needs no lock. */
void table_prefetch(const struct table *table, uint64_t order);

/* Prefetches the record that a look-up of `order` would compare first. The caller holds the table's
 * lock. */
void table_prefetch_record(const struct table *table, uint64_t order);
/* Step 0: the bucket. Step 1: the record. */
void table_prefetch_step(const struct table *table, uint64_t order, unsigned step);
/* The same steps for the beginning of a walk. */
void table_prefetch_start(const struct table *table, unsigned step);

/* Prefetches all records of the bucket where a walk from `place` begins. The caller holds the
 * table's lock.
 */
void table_prefetch_records(const struct table *table, uint64_t place);

/* Adds a record whose key is not in the table, which then owns the record. May grow the table;
 * large ones grow a few buckets with each call. */
void table_insert_take(struct table *table, struct record *record, uint64_t order,
                       const struct table_hasher *hasher);

/* Gives an empty table as many buckets as it would have with that many records. Does nothing when
 * it has buckets already. */
void table_reserve(struct table *table, uint32_t records);
/* Gives back at once what a table that is not empty has reserved in vain. O(buckets) */
void table_trim(struct table *table, const struct table_hasher *hasher);

/* Replaces a record by another one with the same key. The caller owns the old one. */
struct record *table_swap(struct table *table, struct table_entry *entry, struct record *record);

/* Removes the record; the caller owns it. May shrink the table. */
struct record *table_detach(struct table *table, struct table_entry *entry,
                            const struct table_hasher *hasher);

/* Records that the record at `entry` has a new deadline. */
void table_note_deadline(struct table *table, const struct table_entry *entry, int64_t deadline_ms);

/* A lower bound of the earliest deadline of all records and their parts, as table_coarse_deadline.
 * Cost: reads all bounds. */
uint32_t table_earliest(const struct table *table);

/* The earliest deadline of all records, INT64_MAX when none has one. Cost: reads all bounds, and
 * the buckets with the lowest one. */
int64_t table_earliest_ms(const struct table *table);

/* How many records are due at `now_ms`. Cost: reads all bounds, and the buckets that are due. */
uint32_t table_count_due(const struct table *table, int64_t now_ms);

/* Frees the bounds, when no record has a deadline any more. */
void table_forget_deadlines(struct table *table);

/* Calls `visit` for each record with from <= order < to (`to` 0: to the end), bucket by bucket. The
 * table must not change meanwhile. */
void table_walk(const struct table *table, uint64_t from, uint64_t to,
                const struct table_hasher *hasher, void (*visit)(void *arg, struct record *record),
                void *arg);

/* All records, bucket by bucket: an array of `table->count`, to be freed with mem_free. The caller
 * may change the table while it uses the array, but not use records that it deleted or replaced. */
struct record **table_list(const struct table *table, const struct table_hasher *hasher);

/* The place about `buckets` buckets after `place`; 0 when that is the end. */
uint64_t table_place_after(const struct table *table, uint64_t place, uint32_t buckets);

/* A random record, each with the same chance. NULL when there is none. */
struct record *table_random(const struct table *table, struct rng *rng);
/* Prefetches the first buckets that table_random will try with a generator in this state. */
void table_prefetch_random(const struct table *table, struct rng rng);

/* Up to `cap` different records from neighbouring buckets, starting at a random bucket. With
 * `has_deadline` only records that have one. Returns how many; fewer than `cap` only when the table
 * has no more. Cost: about cap / 7 buckets, or, with `has_deadline`, the bounds up to enough
 * records; it corrects those of buckets without deadlines. */
uint32_t table_sample(const struct table *table, struct rng *rng, bool has_deadline,
                      struct record **out, uint32_t cap);

/* Collects up to `cap` records that are due at `now_ms`, or have parts that are. Visits at most
 * `max_buckets` buckets whose bound is due, and corrects their bounds. *inout_cursor is where to
 * continue; 0 to begin. Returns how many were found. When the walk has reached the end
 * (*inout_cursor is 0 again), *out_earliest is the lower bound of the whole table. */
uint32_t table_collect_due(struct table *table, int64_t now_ms, uint32_t max_buckets,
                           uint32_t *inout_cursor, struct record **out, uint32_t cap,
                           uint32_t *out_earliest);

/* Moves buckets to fuller runs of pages (base/mem_mover.h), from `place` on until the mover is
 * spent. `compact` moves a record and returns its new address; NULL: records stay. The table may
 * change between steps. Returns where to continue; 0 at the end. */
uint64_t table_compact(struct table *table, uint64_t place, struct mem_mover *mover,
                       struct record *(*compact)(void *arg, struct record *record), void *arg);

/* Moves `buckets` buckets of a growth under way. True while there are more. */
bool table_grow_step(struct table *table, uint32_t buckets, const struct table_hasher *hasher);

/* Bytes that the allocator holds for the table, without its overflow buckets (struct table_hasher). O(1) */
size_t table_memory_used(const struct table *table);
/* Including the overflow buckets, which are estimated if the table is large. O(1) */
size_t table_estimate_memory(const struct table *table);
/* The part that a resize under way will free. */
size_t table_growth_memory(const struct table *table);

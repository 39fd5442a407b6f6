/* The structure of a hash: a body or a table. */
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "server/base/mem.h"
#include "server/structs/cow.h"
#include "server/structs/table_bulk.h"
#include "server/types/hash/hash_field_internal.h"
#include "server/types/hash/hash_flat_internal.h"
#include "server/types/hash/hash_small_internal.h"

static uint64_t field_order(const void *state, struct bytes field) {
    const uint64_t *seed = state;
    return XXH3_64bits_withSeed(field.data, field.len, *seed);
}

/* Every change of a field begins here, since a snapshot may need the old one. */
static ALWAYS_INLINE uint64_t order_for_change(const struct hash_table *hash, struct bytes field) {
    uint64_t order = field_order(&hash->seed, field);
    cow_before_table_change(hash->readers, order);
    return order;
}

struct table_hasher hash_hasher(const struct hash_table *hash) {
    return (struct table_hasher){
        .order = field_order, .state = &hash->seed, .counted_bytes = (size_t *)&hash->pool.bytes};
}

static bool is_table(const struct record *record) {
    return hash_encoding_of(record) == HASH_TABLE;
}

static bool is_flat(const struct record *record) {
    return hash_encoding_of(record) == HASH_FLAT;
}

struct hash_table *hash_table_of(const struct record *record) {
    return is_table(record) ? record_pointer(record) : NULL;
}

/* -- pairs -- */

struct hash_pair hash_pair_of(const struct record *field) {
    return (struct hash_pair){
        .field = {.text = record_key(field)},
        .value = hash_field_value(field),
        .deadline_ms = record_deadline_ms(field),
    };
}

/* -- life -- */

struct record *hash_record_create(struct bytes key) {
    return body_record_create(RECORD_HASH, HASH_PAIRS, key);
}

struct record *hash_fit(struct record *record) {
    return is_table(record) ? body_fit_pointer(record) : body_fit(record);
}

void hash_destroy(struct record *record) {
    struct hash_table *hash = hash_table_of(record);
    if (hash == NULL) {
        hash_small_destroy(record);
        return;
    }
    struct table_hasher hasher = hash_hasher(hash);
    cow_before_end(&hash->readers);
    table_walk(&hash->table, 0, 0, &hasher, hash_field_destroy, NULL);
    table_deinit(&hash->table);
    mem_free(hash);
}

static struct hash_table *create_table(uint64_t seed) {
    struct hash_table *hash = mem_alloc_zero(sizeof(*hash));
    hash->seed = seed;
    hash->earliest = TABLE_NO_DEADLINE;
    return hash;
}

struct record *hash_copy(const struct record *record, struct bytes key) {
    const struct hash_table *hash = hash_table_of(record);
    if (hash == NULL) {
        struct record *small = hash_small_copy(record, key);
        if (is_flat(small)) hash_flat_close_holes(small);
        return small;
    }
    struct hash_table *copy = create_table(hash->seed);
    struct table_hasher hasher = hash_hasher(copy);
    table_copy(&copy->table, &hash->table, &hasher,
               (struct table_copier){hash_field_copy, &copy->pool});
    copy->timed_count = hash->timed_count;
    copy->earliest = hash->earliest;
    return record_create_pointer(
        &(struct record_spec){.type = RECORD_HASH, .encoding = record_encoding(record), .key = key},
        copy);
}

static void note_deadline(struct hash_table *hash, int64_t deadline_ms) {
    if (deadline_ms != 0 && table_coarse_deadline(deadline_ms) < hash->earliest)
        hash->earliest = table_coarse_deadline(deadline_ms);
}

static void insert_pair(struct hash_table *hash, const struct hash_pair *pair) {
    const struct table_hasher hasher = hash_hasher(hash);
    char field_scratch[NUMBER_TEXT_MAX];
    char value_scratch[NUMBER_TEXT_MAX];
    struct bytes field = element_text(&pair->field, field_scratch);
    struct bytes value = element_text(&pair->value, value_scratch);
    note_deadline(hash, pair->deadline_ms);
    hash->timed_count += pair->deadline_ms != 0;
    table_insert_take(&hash->table, hash_field_create(hash, field, value, pair->deadline_ms),
                      field_order(&hash->seed, field), &hasher);
}

/* Fills a table of one bucket, and leaves the entries free that have a bit in `holes`. A placeholder
 * occupies them meanwhile. Its name is longer than that of any field of a flat hash. */
static COLD void insert_around_holes(struct hash_table *hash, struct hash_cursor cursor,
                                     unsigned holes) {
    static const uint8_t text[HASH_FLAT_TEXT_MAX + 2 * STRIP_FRAME_MAX];
    const struct bytes name = bytes_of(text, sizeof(text));
    const struct table_hasher hasher = hash_hasher(hash);
    _Alignas(struct record) uint8_t memory[RECORD_BARE_HEADER_BYTES + sizeof(text)];
    struct record *placeholder = record_init_bare(memory, name);
    table_reserve(&hash->table, 2);
    for (; cursor.left > 0; holes >>= 1) {
        if ((holes & 1) != 0) {
            table_insert_take(&hash->table, placeholder, 0, &hasher);
        } else {
            const struct hash_pair pair = hash_cursor_next(&cursor);
            insert_pair(hash, &pair);
        }
    }
    ASSERT(hash->table.bucket_count == 1);
    for (struct table_entry entry; table_look_up(&hash->table, name, 0, &entry) != NULL;)
        (void)table_detach(&hash->table, &entry, &hasher);
}

NOINLINE FLATTEN void hash_convert(struct record *record, const struct hash_policy *policy) {
    if (is_table(record)) return;
    const bool was_flat = is_flat(record);
    struct hash_table *hash =
        create_table(was_flat ? hash_flat_seed(record, policy) : policy->seed);
    struct hash_cursor cursor = hash_cursor_at(record, 0);
    if (was_flat && hash_flat_holes(record) != 0) {
        insert_around_holes(hash, cursor, hash_flat_holes(record));
    } else {
        uint32_t count = (uint32_t)cursor.left;
        if (count < policy->expected_count && !was_flat) count = policy->expected_count;
        if (count > 1) table_reserve(&hash->table, count);
        while (cursor.left > 0) {
            const struct hash_pair pair = hash_cursor_next(&cursor);
            insert_pair(hash, &pair);
        }
    }
    hash_small_replace(record, HASH_TABLE | (hash->timed_count > 0 ? RECORD_TIMED_PARTS : 0), hash);
}

NOINLINE void hash_trim(struct record *record) {
    struct hash_table *hash = hash_table_of(record);
    const struct table_hasher hasher = hash_hasher(hash);
    table_trim(&hash->table, &hasher);
}

struct compacting {
    struct hash_table *hash;
    struct mem_mover *mover;
};

static struct record *compact_field(void *arg, struct record *field) {
    const struct compacting *state = arg;
    return hash_field_compact(state->hash, field, state->mover);
}

/* place[0]: place in the table's order. */
bool hash_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    if (walk->place[0] == 0) body_compact(record, mover);
    struct hash_table *hash = hash_table_of(record);
    if (hash == NULL) return true;
    struct compacting state = {hash, mover};
    walk->place[0] = table_compact(&hash->table, walk->place[0], mover, compact_field, &state);
    return walk->place[0] == 0;
}

struct recoding {
    struct hash_table *hash;
    struct recoder *recoder;
};

static struct record *recode_field(void *arg, struct record *field) {
    const struct recoding *state = arg;
    return hash_field_recode(state->hash, field, state->recoder);
}

/* place[0]: place in the table's order. A small hash has no long values. */
bool hash_recode(struct record **inout_record, struct save_walk *walk, struct recoder *recoder) {
    struct hash_table *hash = hash_table_of(*inout_record);
    if (hash == NULL) return true;
    struct recoding state = {hash, recoder};
    walk->place[0] =
        table_compact(&hash->table, walk->place[0], recoder->mover, recode_field, &state);
    return walk->place[0] == 0;
}

/* -- access -- */

void hash_prefetch(const struct record *record, struct bytes field, unsigned step) {
    const struct hash_table *hash = hash_table_of(record);
    if (step == 0) {
        body_prefetch(record);
    } else if (hash != NULL && field.data == NULL) {
        table_prefetch_start(&hash->table, step - 1);
    } else if (hash != NULL) {
        table_prefetch_step(&hash->table, field_order(&hash->seed, field), step - 1);
    }
}

size_t hash_count(const struct record *record) {
    const struct hash_table *hash = hash_table_of(record);
    return hash == NULL ? body_of(record).count : hash->table.count;
}

static inline bool is_over(const struct record *field, int64_t now_ms) {
    return UNLIKELY(record_has_deadline(field)) && record_deadline_ms(field) <= now_ms;
}

/* The deadline of the small hash's field at `index`; 0: none. */
static inline int64_t small_deadline_ms(const struct record *record, size_t index) {
    return UNLIKELY(record_has_timed_parts(record)) ? hash_flat_deadline_ms(record, index) : 0;
}

bool hash_get(const struct record *record, struct bytes field, int64_t now_ms,
              struct listpack_value *out) {
    const struct hash_table *hash = hash_table_of(record);
    if (hash != NULL) {
        const struct record *found =
            table_find(&hash->table, field, field_order(&hash->seed, field));
        if (found == NULL || is_over(found, now_ms)) return false;
        *out = hash_field_value(found);
        return true;
    }
    const struct strip_match value = hash_small_find(record, field);
    if (value.entry == NULL) return false;
    int64_t deadline_ms = small_deadline_ms(record, value.index);
    if (deadline_ms != 0 && deadline_ms <= now_ms) return false;
    (void)strip_read(value.entry, out);
    return true;
}

static NOINLINE bool set_in_table(struct hash_table *hash, struct bytes field, struct bytes value) {
    uint64_t order = order_for_change(hash, field);
    struct table_entry entry = table_find_entry(&hash->table, field, order);
    if (entry.record == NULL) {
        struct table_hasher hasher = hash_hasher(hash);
        table_insert_take(&hash->table, hash_field_create(hash, field, value, 0), order, &hasher);
        return true;
    }
    struct record *changed = hash_field_set(hash, entry.record, value, 0);
    if (changed != entry.record) (void)table_swap(&hash->table, &entry, changed);
    return false;
}

static bool suits_listpack(const struct record *record, struct bytes field, struct bytes value,
                           const struct data_type_options *options) {
    return field.len <= options->hash_max_listpack_value &&
           value.len <= options->hash_max_listpack_value && hash_small_fits(record, field, value);
}

static bool set_in_listpack(struct record *record, struct bytes field, struct bytes value,
                            const struct hash_policy *policy) {
    if (!hash_small_set(record, field, value, policy->is_field_new)) return false;
    if (hash_count(record) > policy->options->hash_max_listpack_entries)
        hash_convert(record, policy);
    return true;
}

bool hash_set(struct record *record, struct bytes field, struct bytes value,
              const struct hash_policy *policy) {
    if (hash_is_listpack(record)) {
        if (suits_listpack(record, field, value, policy->options))
            return set_in_listpack(record, field, value, policy);
        hash_convert(record, policy);
    } else if (UNLIKELY(record_encoding(record) != HASH_TABLE)) {
        return hash_set_timed(record, field, value, 0, policy);
    }
    return set_in_table(hash_table_of(record), field, value);
}

/* -- deadlines of fields -- */

uint32_t hash_timed_count(const struct record *record) {
    if (!record_has_timed_parts(record)) return 0;
    return is_flat(record) ? hash_flat_count_due(record, INT64_MAX)
                           : hash_table_of(record)->timed_count;
}

int64_t hash_earliest_ms(const struct record *record) {
    if (!record_has_timed_parts(record)) return INT64_MAX;
    return is_flat(record) ? body_earliest_ms(record)
                           : table_earliest_ms(&hash_table_of(record)->table);
}

bool hash_get_deadline(const struct record *record, struct bytes field, int64_t now_ms,
                       int64_t *out_deadline_ms) {
    const struct hash_table *hash = hash_table_of(record);
    *out_deadline_ms = 0;
    if (hash == NULL) {
        const struct strip_match value = hash_small_find(record, field);
        if (value.entry == NULL) return false;
        int64_t deadline_ms = small_deadline_ms(record, value.index);
        if (deadline_ms != 0 && deadline_ms <= now_ms) return false;
        *out_deadline_ms = deadline_ms;
        return true;
    }
    const struct record *found = table_find(&hash->table, field, field_order(&hash->seed, field));
    if (found == NULL || is_over(found, now_ms)) return false;
    *out_deadline_ms = record_deadline_ms(found);
    return true;
}

size_t hash_living_count(const struct record *record, int64_t now_ms) {
    size_t count = hash_count(record);
    if (LIKELY(!record_has_timed_parts(record))) return count;
    if (is_flat(record)) return count - hash_flat_count_due(record, now_ms);
    const struct hash_table *hash = hash_table_of(record);
    if (table_coarse_deadline(now_ms) < hash->earliest) return count;
    return count - table_count_due(&hash->table, now_ms);
}

void hash_visit_living(void *arg, struct record *field) {
    const struct hash_filter *filter = arg;
    if (!is_over(field, filter->now_ms)) filter->visit(filter->arg, field);
}

/* A bit of the record says whether there are deadlines, so a hash without them costs only this
 * test. */
static void count_timed(struct record *record, int change) {
    struct hash_table *hash = hash_table_of(record);
    hash->timed_count += (uint32_t)change;
    if (hash->timed_count == 0) table_forget_deadlines(&hash->table);
    record_set_encoding(record, HASH_TABLE | (hash->timed_count > 0 ? RECORD_TIMED_PARTS : 0));
}

/* Stores `changed`, which was made from the record at `entry`, in its place. */
static void put_changed(struct record *record, struct table_entry *entry, bool had_deadline,
                        struct record *changed) {
    struct hash_table *hash = hash_table_of(record);
    (void)table_swap(&hash->table, entry, changed);
    int change = (int)record_has_deadline(changed) - (int)had_deadline;
    if (change != 0) count_timed(record, change);
}

NOINLINE bool hash_set_timed(struct record *record, struct bytes field, struct bytes value,
                             int64_t deadline_ms, const struct hash_policy *policy) {
    if (deadline_ms == 0 && !record_has_timed_parts(record) && !is_flat(record))
        return hash_set(record, field, value, policy);
    if (hash_is_listpack(record)) hash_flatten_small(record, policy);
    bool is_new;
    if (is_flat(record) &&
        hash_flat_set(record, field, value, deadline_ms, policy->options, &is_new))
        return is_new;
    hash_convert(record, policy);
    struct hash_table *hash = hash_table_of(record);
    note_deadline(hash, deadline_ms);
    uint64_t order = order_for_change(hash, field);
    struct table_entry entry = table_find_entry(&hash->table, field, order);
    if (entry.record == NULL) {
        struct table_hasher hasher = hash_hasher(hash);
        table_insert_take(&hash->table, hash_field_create(hash, field, value, deadline_ms), order,
                          &hasher);
        if (deadline_ms != 0) count_timed(record, 1);
        return true;
    }
    bool had_deadline = record_has_deadline(entry.record);
    put_changed(record, &entry, had_deadline,
                hash_field_set(hash, entry.record, value, deadline_ms));
    return false;
}

bool hash_set_deadline(struct record *record, struct bytes field, int64_t deadline_ms,
                       const struct hash_policy *policy) {
    struct hash_table *hash = hash_table_of(record);
    if (hash == NULL) {
        const struct strip_match value = hash_small_find(record, field);
        if (value.entry == NULL) return false;
        if (hash_is_listpack(record)) {
            if (deadline_ms == 0) return true;
            hash_flatten_small(record, policy);
        }
        if (is_flat(record) && body_deadline_fits(deadline_ms)) {
            hash_flat_set_deadline(record, value.index, deadline_ms);
            return true;
        }
        hash_convert(record, policy);
        hash = hash_table_of(record);
    }
    struct table_entry entry = table_find_entry(&hash->table, field, order_for_change(hash, field));
    if (entry.record == NULL) return false;
    note_deadline(hash, deadline_ms);
    bool had_deadline = record_has_deadline(entry.record);
    put_changed(record, &entry, had_deadline,
                hash_field_set_deadline(hash, entry.record, deadline_ms));
    return true;
}

bool hash_delete(struct record *record, struct bytes field) {
    struct hash_table *hash = hash_table_of(record);
    if (hash != NULL) {
        struct table_hasher hasher = hash_hasher(hash);
        struct table_entry entry =
            table_find_entry(&hash->table, field, order_for_change(hash, field));
        if (entry.record == NULL) return false;
        struct record *deleted = table_detach(&hash->table, &entry, &hasher);
        if (UNLIKELY(record_has_deadline(deleted))) count_timed(record, -1);
        hash_field_destroy(&hash->pool, deleted);
        return true;
    }
    if (!is_flat(record)) return hash_small_delete(record, field);
    const struct strip_match value = hash_small_find(record, field);
    if (value.entry != NULL) hash_flat_delete(record, value.index);
    return value.entry != NULL;
}

/* -- walking -- */

struct pair_visitor {
    void (*visit)(void *arg, const struct hash_pair *pair);
    void *arg;
};

static void visit_field(void *arg, struct record *field) {
    const struct pair_visitor *visitor = arg;
    struct hash_pair pair = hash_pair_of(field);
    visitor->visit(visitor->arg, &pair);
}

void hash_walk(const struct record *record, uint64_t from, uint64_t to,
               void (*visit)(void *arg, const struct hash_pair *pair), void *arg) {
    const struct hash_table *hash = hash_table_of(record);
    if (hash != NULL) {
        struct pair_visitor visitor = {visit, arg};
        struct table_hasher hasher = hash_hasher(hash);
        table_walk(&hash->table, from, to, &hasher, visit_field, &visitor);
        return;
    }
    hash_walk_small(record, INT64_MIN, visit, arg);
}

void hash_walk_small(const struct record *record, int64_t now_ms,
                     void (*visit)(void *arg, const struct hash_pair *pair), void *arg) {
    for (struct hash_cursor cursor = hash_cursor_at(record, 0); cursor.left > 0;) {
        struct hash_pair pair = hash_cursor_next(&cursor);
        if (!hash_pair_is_over(&pair, now_ms)) visit(arg, &pair);
    }
}

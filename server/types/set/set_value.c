/* The structure of a set: sorted integers, strip, packed set or table. */
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/structs/cow.h"
#include "server/structs/table_bulk.h"
#include "server/types/set/set_integers_internal.h"
#include "server/types/set/set_internal.h"
#include "server/types/table_picks.h"

struct table_hasher set_hasher(const struct set_table *set) {
    return (struct table_hasher){.order = packed_set_order,
                                 .state = &set->seed,
                                 .counted_bytes = (size_t *)&set->member_bytes};
}

struct set_table *set_table_of(const struct record *record) {
    return record_encoding(record) == SET_TABLE ? record_pointer(record) : NULL;
}

struct packed_set *set_packed_of(const struct record *record) {
    return record_encoding(record) == SET_PACKED ? record_pointer(record) : NULL;
}

/* -- life -- */

static struct record *create_around(struct bytes key, enum set_encoding encoding, void *value) {
    return record_create_pointer(
        &(struct record_spec){.type = RECORD_SET, .encoding = encoding, .key = key}, value);
}

struct record *set_record_create(struct bytes key) {
    return body_record_create(RECORD_SET, SET_INTEGERS, key);
}

struct record *set_fit(struct record *record) {
    return set_has_body(record) ? body_fit(record) : body_fit_pointer(record);
}

static struct set_table *create_table(uint64_t seed) {
    struct set_table *set = mem_alloc_zero(sizeof(*set));
    set->seed = seed;
    return set;
}

static inline size_t member_bytes(const struct record *member) {
    if (UNLIKELY(!record_is_bare(member))) return record_memory_used(member);
    return record_block_size(member, RECORD_BARE_HEADER_BYTES + record_key(member).len);
}

static struct record *create_member(struct set_table *set, struct bytes name) {
    struct record *member = record_create_bare(name);
    set->member_bytes += member_bytes(member);
    return member;
}

static void insert_member(struct set_table *set, struct bytes member, uint64_t order) {
    struct table_hasher hasher = set_hasher(set);
    struct record *record = create_member(set, member);
    table_insert_take(&set->table, record, order, &hasher);
}

static void free_member(void *arg, struct record *member) {
    (void)arg;
    record_free(member);
}

void set_destroy(struct record *record) {
    struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) {
        packed_set_destroy(packed);
        return;
    }
    struct set_table *set = set_table_of(record);
    if (set == NULL) {
        body_destroy(record);
        return;
    }
    struct table_hasher hasher = set_hasher(set);
    cow_before_end(&set->readers);
    table_walk(&set->table, 0, 0, &hasher, free_member, NULL);
    table_deinit(&set->table);
    mem_free(set);
}

static struct record *compact_member(void *arg, struct record *member) {
    return mem_mover_compact(arg, member);
}

/* place[0]: place in the table's order. */
bool set_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover) {
    struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) {
        record_set_pointer(record, packed_set_compact(packed, mover));
        return true;
    }
    if (walk->place[0] == 0) body_compact(record, mover);
    struct set_table *set = set_table_of(record);
    if (set == NULL) return true;
    walk->place[0] = table_compact(&set->table, walk->place[0], mover, compact_member, mover);
    return walk->place[0] == 0;
}

static struct record *copy_member(void *set, const struct record *member) {
    return create_member(set, record_key(member));
}

struct record *set_copy(const struct record *record, struct bytes key) {
    const struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) return create_around(key, SET_PACKED, packed_set_copy(packed));
    const struct set_table *set = set_table_of(record);
    if (set == NULL) return body_record_copy(record, key);
    struct set_table *copy = create_table(set->seed);
    struct table_hasher hasher = set_hasher(copy);
    table_copy(&copy->table, &set->table, &hasher, (struct table_copier){copy_member, copy});
    return create_around(key, SET_TABLE, copy);
}

void set_prefetch(const struct record *record, struct bytes member, unsigned step) {
    const struct set_table *set = set_table_of(record);
    if (step == 0) {
        body_prefetch(record);
    } else if (member.data == NULL) {
        if (set != NULL) table_prefetch_start(&set->table, step - 1);
    } else if (set != NULL) {
        table_prefetch_step(&set->table, packed_set_order(&set->seed, member), step - 1);
    } else if (record_encoding(record) == SET_PACKED) {
        packed_set_prefetch(set_packed_of(record), member, step - 1);
    }
}

/* -- walking -- */

struct member_visitor {
    void (*visit)(void *arg, const struct listpack_value *member);
    void *arg;
};

static void visit_text(void *arg, struct bytes member) {
    const struct member_visitor *visitor = arg;
    struct listpack_value value = {.text = member};
    visitor->visit(visitor->arg, &value);
}

static void visit_record(void *arg, struct record *member) {
    visit_text(arg, record_key(member));
}

void set_walk(const struct record *record,
              void (*visit)(void *arg, const struct listpack_value *member), void *arg) {
    const struct set_table *set = set_table_of(record);
    if (set != NULL) {
        struct member_visitor visitor = {visit, arg};
        struct table_hasher hasher = set_hasher(set);
        table_walk(&set->table, 0, 0, &hasher, visit_record, &visitor);
    } else if (record_encoding(record) == SET_PACKED) {
        struct member_visitor visitor = {visit, arg};
        packed_set_walk(set_packed_of(record), (struct packed_set_visitor){visit_text, &visitor});
    } else if (set_encoding_of(record) == SET_INTEGERS) {
        const struct set_integers integers = set_integers_of(record);
        for (size_t i = 0; i < integers.count; i++)
            visit(arg, &(struct listpack_value){.number = set_integers_get(integers, i)});
    } else {
        const struct body body = body_of(record);
        for (const uint8_t *entry = body.data; entry < body.data + body.len;) {
            struct listpack_value value;
            entry = strip_read(entry, &value);
            visit(arg, &value);
        }
    }
}

void set_walk_until(const struct record *record, const bool *is_done,
                    void (*visit)(void *arg, const struct listpack_value *member), void *arg) {
    enum { STEP_BUCKETS = 4, STEP_MEMBERS = 6 };
    const struct set_table *set = set_table_of(record);
    const struct packed_set *packed = set_packed_of(record);
    if (is_done == NULL || (set == NULL && packed == NULL)) return set_walk(record, visit, arg);
    struct member_visitor visitor = {visit, arg};
    uint64_t place = 0;
    do {
        if (packed != NULL) {
            place = packed_set_scan(packed, place, STEP_MEMBERS,
                                    (struct packed_set_visitor){visit_text, &visitor});
        } else {
            struct table_hasher hasher = set_hasher(set);
            uint64_t next = table_place_after(&set->table, place, STEP_BUCKETS);
            table_walk(&set->table, place, next, &hasher, visit_record, &visitor);
            place = next;
        }
    } while (place != 0 && !*is_done);
}

/* -- conversions -- */

static void add_to_table(void *arg, const struct listpack_value *member) {
    struct set_table *set = arg;
    char scratch[NUMBER_TEXT_MAX];
    struct bytes text = element_text(member, scratch);
    insert_member(set, text, packed_set_order(&set->seed, text));
}

/* Frees the set's members, and takes `value` in their place. */
static void replace_value(struct record *record, enum set_encoding encoding, void *value) {
    if (set_has_body(record)) return body_replace(record, encoding, value);
    set_destroy(record);
    record_set_encoding(record, encoding);
    record_set_pointer(record, value);
}

void set_make_table(struct record *record, size_t count, uint64_t seed) {
    struct set_table *set = create_table(seed);
    if (count > 1) table_reserve(&set->table, (uint32_t)count);
    set_walk(record, add_to_table, set);
    replace_value(record, SET_TABLE, set);
}

/* Destroys the packed set when a member does not fit. */
static void add_to_packed(void *arg, const struct listpack_value *member) {
    struct packed_set **packed = arg;
    char scratch[NUMBER_TEXT_MAX];
    if (*packed == NULL ||
        packed_set_add(*packed, element_text(member, scratch)) != PACKED_SET_FULL)
        return;
    packed_set_destroy(*packed);
    *packed = NULL;
}

void set_make_large(struct record *record, uint64_t count, uint64_t seed) {
    struct packed_set *packed = NULL;
    if (count <= PACKED_SET_COUNT_MAX) {
        packed = packed_set_create(seed, count);
        set_walk(record, add_to_packed, &packed);
    }
    if (packed != NULL) {
        replace_value(record, SET_PACKED, packed);
    } else {
        // `count` is not trusted beyond the size at which a growing set becomes a table.
        set_make_table(record, max_u64(set_count(record), min_u64(count, PACKED_SET_COUNT_MAX)),
                       seed);
    }
}

static void add_to_strip(void *end, const struct listpack_value *member) {
    struct strip_entry entry;
    strip_encode_number(member->number, &entry);
    *(uint8_t **)end = strip_write(*(uint8_t **)end, &entry);
}

/* The set is a sorted array. */
static void convert_to_strip(struct record *record) {
    const struct body old = body_of(record);
    if (old.count == 0) return body_set_encoding(record, SET_STRIP);
    uint8_t *strip = mem_alloc((size_t)old.len + old.count); // Each member gains a tag at most.
    uint8_t *end = strip;
    set_walk(record, add_to_strip, &end);
    body_replace(record, SET_STRIP, strip);
    body_init_take(record, SET_STRIP, (struct body){strip, (uint32_t)(end - strip), old.count},
                   strip);
}

NOINLINE void set_expect(struct record *record, struct bytes first, uint64_t count,
                         const struct set_policy *policy) {
    int64_t number;
    if (count <= policy->options->set_max_intset_entries && number_parse_i64(first, &number))
        return;
    if (count <= policy->options->set_max_listpack_entries) {
        convert_to_strip(record);
    } else {
        set_make_large(record, count, policy->seed);
    }
}

/* -- access -- */

size_t set_count(const struct record *record) {
    const struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) return packed_set_count(packed);
    const struct set_table *set = set_table_of(record);
    if (set != NULL) return set->table.count;
    return body_of(record).count;
}

/* The member's entry, or NULL. */
static const uint8_t *find_in_strip(struct body body, struct bytes member) {
    struct strip_entry wanted;
    strip_encode(member, &wanted);
    return strip_find(body.data, body.count, &wanted).entry;
}

static void delete_from_strip(struct record *record, struct body body, const uint8_t *entry) {
    (void)body_splice(record, (size_t)(entry - body.data), (size_t)(strip_next(entry) - entry), 0,
                      -1);
}

bool set_contains(const struct record *record, struct bytes member) {
    const struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) return packed_set_contains(packed, member);
    const struct set_table *set = set_table_of(record);
    int64_t number;
    if (set != NULL)
        return table_find(&set->table, member, packed_set_order(&set->seed, member)) != NULL;
    if (set_encoding_of(record) == SET_STRIP) return find_in_strip(body_of(record), member) != NULL;
    return number_parse_i64(member, &number) && set_integers_contain(record, number);
}

bool set_contains_element(const struct record *record, const struct listpack_value *member) {
    char scratch[NUMBER_TEXT_MAX];
    if (member->text.data == NULL && set_encoding_of(record) == SET_INTEGERS)
        return set_integers_contain(record, member->number);
    return set_contains(record, element_text(member, scratch));
}

static bool add_in_table(struct set_table *set, struct bytes member) {
    uint64_t order = packed_set_order(&set->seed, member);
    if (table_find(&set->table, member, order) != NULL) return false;
    cow_before_table_change(set->readers, order);
    insert_member(set, member, order);
    return true;
}

static bool add_in_large(struct record *record, struct bytes member) {
    struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) {
        enum packed_set_result result = packed_set_add(packed, member);
        if (LIKELY(result != PACKED_SET_FULL)) return result == PACKED_SET_ADDED;
        // The same seed keeps cursors valid.
        set_make_table(record, set_count(record), packed_set_seed(packed));
    }
    return add_in_table(record_pointer(record), member);
}

static bool suits_strip(size_t count, struct bytes member,
                        const struct data_type_options *options) {
    return count < options->set_max_listpack_entries &&
           member.len <= options->set_max_listpack_value;
}

static bool append_entry(struct record *record, struct bytes member,
                         const struct strip_entry *entry, const struct data_type_options *options) {
    const struct body body = body_of(record);
    if (!suits_strip(body.count, member, options) ||
        body.len + strip_entry_len(entry) > SET_BODY_BYTES_MAX)
        return false;
    small_value_put(record, body.len, 0, entry, 1);
    return true;
}

static bool add_in_strip(struct record *record, struct bytes member,
                         const struct set_policy *policy) {
    const struct body body = body_of(record);
    struct strip_entry entry;
    strip_encode(member, &entry);
    if (strip_find(body.data, body.count, &entry).entry != NULL) return false;
    if (append_entry(record, member, &entry, policy->options)) return true;
    set_make_large(record, body.count + 1, policy->seed);
    return add_in_large(record, member);
}

/* Called after an integer was added. */
static void settle_integers(struct record *record, const struct set_policy *policy) {
    size_t count = body_of(record).count;
    if (count <= set_integers_max(policy->options)) return;
    if (policy->stays_compact && count <= policy->options->set_max_listpack_entries) {
        convert_to_strip(record);
    } else {
        set_make_large(record, count, policy->seed);
    }
}

static bool add_number(struct record *record, int64_t number, const struct set_policy *policy) {
    if (!set_integers_add(record, number)) return false;
    settle_integers(record, policy);
    return true;
}

static bool add_in_integers(struct record *record, struct bytes member,
                            const struct set_policy *policy) {
    int64_t number;
    if (number_parse_i64(member, &number)) return add_number(record, number, policy);
    if (suits_strip(set_count(record), member, policy->options)) {
        convert_to_strip(record);
        return add_in_strip(record, member, policy);
    }
    set_make_large(record, set_count(record) + 1, policy->seed);
    return add_in_large(record, member);
}

bool set_add(struct record *record, struct bytes member, const struct set_policy *policy) {
    switch (set_encoding_of(record)) {
    case SET_INTEGERS:
        return add_in_integers(record, member, policy);
    case SET_STRIP:
        return add_in_strip(record, member, policy);
    default:
        return add_in_large(record, member);
    }
}

bool set_add_element(struct record *record, const struct listpack_value *member,
                     const struct set_policy *policy) {
    char scratch[NUMBER_TEXT_MAX];
    if (member->text.data == NULL && set_encoding_of(record) == SET_INTEGERS)
        return add_number(record, member->number, policy);
    return set_add(record, element_text(member, scratch), policy);
}

bool set_remove(struct record *record, struct bytes member) {
    struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) return packed_set_remove(packed, member);
    struct set_table *set = set_table_of(record);
    if (set != NULL) {
        struct table_hasher hasher = set_hasher(set);
        uint64_t order = packed_set_order(&set->seed, member);
        struct table_entry entry = table_find_entry(&set->table, member, order);
        if (entry.record == NULL) return false;
        cow_before_table_change(set->readers, order);
        set->member_bytes -= member_bytes(entry.record);
        record_free(table_detach(&set->table, &entry, &hasher));
        return true;
    }
    int64_t number;
    if (set_encoding_of(record) == SET_INTEGERS)
        return number_parse_i64(member, &number) && set_integers_remove(record, number);
    const struct body body = body_of(record);
    const uint8_t *entry = find_in_strip(body, member);
    if (entry != NULL) delete_from_strip(record, body, entry);
    return entry != NULL;
}

/* -- picks -- */

struct listpack_value set_random(const struct record *record, struct rng *rng) {
    const struct packed_set *packed = set_packed_of(record);
    if (packed != NULL) return (struct listpack_value){.text = packed_set_random(packed, rng)};
    const struct set_table *set = set_table_of(record);
    if (set != NULL)
        return (struct listpack_value){.text = record_key(table_random(&set->table, rng))};
    size_t index = rng_below(rng, set_count(record));
    if (set_encoding_of(record) == SET_INTEGERS)
        return (struct listpack_value){.number = set_integers_get(set_integers_of(record), index)};
    return strip_get(strip_skip(body_of(record).data, index));
}

/* Takes each member with the probability (still wanted) / (still to come). */
struct picker {
    struct rng *rng;
    size_t left;
    size_t wanted;
    struct member_visitor visitor;
};

static bool picks_next(struct picker *picker) {
    bool is_picked = picker->wanted > 0 && rng_below(picker->rng, picker->left) < picker->wanted;
    picker->wanted -= is_picked;
    picker->left--;
    return is_picked;
}

static void pick_member(void *arg, const struct listpack_value *member) {
    struct picker *picker = arg;
    if (picks_next(picker)) picker->visitor.visit(picker->visitor.arg, member);
}

void set_pop_from_strip(struct record *record, struct rng *rng, size_t count,
                        void (*visit)(void *arg, const struct listpack_value *member), void *arg) {
    struct picker picker = {.rng = rng, .left = set_count(record), .wanted = count};
    struct body body = body_of(record);
    for (size_t place = 0; picker.wanted > 0;) {
        const uint8_t *entry = body.data + place;
        if (picks_next(&picker)) {
            const struct listpack_value member = strip_get(entry);
            visit(arg, &member);
            delete_from_strip(record, body, entry);
            body = body_of(record);
        } else {
            place = (size_t)(strip_next(entry) - body.data);
        }
    }
}

void set_pick_different(const struct record *record, struct rng *rng, size_t count,
                        void (*visit)(void *arg, const struct listpack_value *member), void *arg) {
    const struct set_table *set = set_table_of(record);
    if (count >= set_count(record)) {
        set_walk(record, visit, arg);
    } else if (set != NULL) {
        struct member_visitor visitor = {visit, arg};
        struct table_hasher hasher = set_hasher(set);
        table_pick_different(&set->table, &hasher, rng, count, visit_record, &visitor);
    } else if (record_encoding(record) == SET_PACKED && count <= set_count(record) / 2) {
        struct member_visitor visitor = {visit, arg};
        packed_set_pick(set_packed_of(record), rng, count,
                        (struct packed_set_visitor){visit_text, &visitor});
    } else {
        struct picker picker = {rng, set_count(record), count, {visit, arg}};
        set_walk(record, pick_member, &picker);
    }
}

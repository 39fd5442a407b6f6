#include "server/keyspace/draw.h"

#include "server/base/check.h"
#include "server/keyspace/keyspace_internal.h"

enum {
    GROUP_WORDS = SLOT_GROUP / 64, /* Words of `hidden` for one group. */
    DENSE_SHARE = 16, /* If one key in so many has a deadline, random tries soon find one. */
    DENSE_TRIES = 8 * DENSE_SHARE,
    SPARSE_WINDOW = 16,
};

/* The keys of one keyspace that can be drawn. */
struct population {
    const struct keyspace *keyspace;
    bool has_deadline;
};

static inline uint32_t slot_size(struct population of, unsigned slot) {
    const struct slot_tables *tables = &of.keyspace->tables;
    if (of.has_deadline) return slot_tables_deadlines(tables, slot);
    return __atomic_load_n(&slot_tables_view(tables, (uint16_t)slot)->count, __ATOMIC_RELAXED);
}

static inline uint64_t hidden_word(struct population of, unsigned index) {
    return atomic_load_explicit(&of.keyspace->databases->hidden[index], memory_order_relaxed);
}

static uint64_t hidden_size(struct population of, unsigned group) {
    uint64_t size = 0;
    for (unsigned i = group * GROUP_WORDS; i < (group + 1) * GROUP_WORDS; i++) {
        for (uint64_t word = hidden_word(of, i); word != 0; word &= word - 1)
            size += slot_size(of, i * 64 + (unsigned)__builtin_ctzll(word));
    }
    return size;
}

static inline uint64_t group_size(struct population of, unsigned index) {
    const struct slot_group *group = slot_tables_group(&of.keyspace->tables, index * SLOT_GROUP);
    if (group == NULL) return 0;
    uint64_t size = atomic_load_explicit(
        of.has_deadline ? &group->deadline_count : &group->key_count, memory_order_relaxed);
    if (LIKELY(atomic_load_explicit(&of.keyspace->databases->hidden_count, memory_order_relaxed) ==
               0))
        return size;
    uint64_t hidden = hidden_size(of, index);
    return hidden < size ? size - hidden : 0;
}

static uint64_t keyspace_size(struct population of) {
    uint64_t size = 0;
    for (uint64_t made = atomic_load(&of.keyspace->tables.made); made != 0; made &= made - 1)
        size += group_size(of, (unsigned)__builtin_ctzll(made));
    return size;
}

/* The slot of key number `rank` among the group's `size`; SLOT_COUNT if the group has shrunk meanwhile.
 * The search begins at the nearer end. */
static unsigned slot_at_rank(struct population of, unsigned group, uint64_t rank, uint64_t size) {
    bool is_backwards = rank > size / 2;
    if (is_backwards) rank = size - 1 - rank;
    unsigned slot = group * SLOT_GROUP + (is_backwards ? SLOT_GROUP - 1 : 0);
    unsigned step = is_backwards ? -1u : 1;
    for (unsigned word = 0; word < GROUP_WORDS; word++) {
        uint64_t hidden = hidden_word(of, slot / 64);
        for (unsigned end = slot + 64 * step; slot != end; slot += step) {
            if (UNLIKELY(hidden != 0) && (hidden >> slot % 64 & 1) != 0) continue;
            uint32_t keys = slot_size(of, slot);
            if (rank < keys) return slot;
            rank -= keys;
        }
    }
    return SLOT_COUNT;
}

/* As slot_at_rank with a random rank, by rejection sampling. SLOT_COUNT: no success, or the sizes of
 * the slots differ too much for it. */
static unsigned slot_by_rejection(struct population of, unsigned group, uint64_t size,
                                  struct rng *rng) {
    enum { MEAN_TRIES_MAX = 16 };
    unsigned first = group * SLOT_GROUP;
    uint64_t largest = atomic_load_explicit(
        &slot_tables_group(&of.keyspace->tables, first)->largest, memory_order_relaxed);
    if (largest * SLOT_GROUP > size * MEAN_TRIES_MAX) return SLOT_COUNT;
    for (int i = 0; i < 2 * MEAN_TRIES_MAX; i++) {
        uint64_t random = rng_next(rng);
        unsigned slot = first + (unsigned)(random % SLOT_GROUP);
        if ((random >> 32) * largest >> 32 < slot_size(of, slot) &&
            (hidden_word(of, slot / 64) >> slot % 64 & 1) == 0)
            return slot;
    }
    return SLOT_COUNT;
}

/* One pass over all keys, by groups, that turns ranks into slots. */
struct draws {
    uint64_t ranks[DRAWS_MAX]; /* Ascending. */
    uint32_t count;
    uint32_t next;
    uint64_t passed; /* Keys before the current group. */
    struct rng *rng;
    struct drawn_slot *out;
    uint32_t found;
};

static void draws_init(struct draws *draws, struct rng *rng, uint64_t size, struct drawn_slot *out,
                       uint32_t count) {
    ASSERT(count <= DRAWS_MAX);
    draws->count = size == 0 ? 0 : count;
    draws->next = draws->found = 0;
    draws->passed = 0;
    draws->rng = rng;
    draws->out = out;
    for (uint32_t i = 0; i < draws->count; i++) {
        uint64_t rank = rng_below(rng, size);
        uint32_t at = i;
        for (; at > 0 && draws->ranks[at - 1] > rank; at--)
            draws->ranks[at] = draws->ranks[at - 1];
        draws->ranks[at] = rank;
    }
}

static void pass_keyspace(struct draws *draws, struct population of) {
    uint64_t made = atomic_load(&of.keyspace->tables.made);
    for (; made != 0 && draws->next < draws->count; made &= made - 1) {
        unsigned group = (unsigned)__builtin_ctzll(made);
        uint64_t end = draws->passed + group_size(of, group);
        for (; draws->next < draws->count && draws->ranks[draws->next] < end; draws->next++) {
            unsigned slot = slot_by_rejection(of, group, end - draws->passed, draws->rng);
            if (slot == SLOT_COUNT)
                slot = slot_at_rank(of, group, draws->ranks[draws->next] - draws->passed,
                                    end - draws->passed);
            if (slot < SLOT_COUNT)
                draws->out[draws->found++] = (struct drawn_slot){of.keyspace->db, (uint16_t)slot};
        }
        draws->passed = end;
    }
}

uint64_t draw_population(const struct databases *databases, bool has_deadline) {
    uint64_t size = 0;
    DATABASES_EACH (databases, db)
        size += keyspace_size((struct population){keyspace_at(databases, db), has_deadline});
    return size;
}

uint32_t draw_slots(const struct databases *databases, bool has_deadline, struct rng *rng,
                    struct drawn_slot *out, uint32_t count) {
    struct draws draws;
    draws_init(&draws, rng, draw_population(databases, has_deadline), out, count);
    for (unsigned db = databases_next(databases, 0); db < DATABASE_MAX && draws.next < draws.count;
         db = databases_next(databases, db + 1))
        pass_keyspace(&draws, (struct population){keyspace_at(databases, db), has_deadline});
    return draws.found;
}

uint32_t draw_slots_from_stock(struct draw_stock *stock, const struct databases *databases,
                               bool has_deadline, struct rng *rng, struct drawn_slot *out,
                               uint32_t count) {
    enum { CALLS_AHEAD = 8 };
    if (stock->count < count) {
        uint32_t calls = DRAWS_MAX / count < CALLS_AHEAD ? DRAWS_MAX / count : CALLS_AHEAD;
        stock->count = draw_slots(databases, has_deadline, rng, stock->slots, calls * count);
    }
    uint32_t taken = 0;
    for (; taken < count && stock->count > 0; taken++) {
        struct drawn_slot *drawn = &stock->slots[rng_below(rng, stock->count)]; // They come sorted.
        out[taken] = *drawn;
        *drawn = stock->slots[--stock->count];
    }
    return taken;
}

unsigned keyspace_random_slot(const struct keyspace *keyspace, struct rng *rng) {
    struct population of = {keyspace, false};
    struct drawn_slot drawn;
    struct draws draws;
    draws_init(&draws, rng, keyspace_size(of), &drawn, 1);
    pass_keyspace(&draws, of);
    return draws.found == 1 ? drawn.slot : SLOT_COUNT;
}

struct record *draw_record(const struct keyspace *keyspace, uint16_t slot, bool has_deadline,
                           struct rng *rng) {
    const struct table *table = keyspace_table(keyspace, slot);
    if (!has_deadline) return table_random(table, rng);
    uint32_t size = slot_tables_deadlines(&keyspace->tables, slot);
    if (size > SPARSE_WINDOW && size >= table->count / DENSE_SHARE) {
        for (int i = 0; i < DENSE_TRIES; i++) {
            struct record *record = table_random(table, rng);
            if (record_has_deadline(record)) return record;
        }
    }
    // The first key after a random place would favour keys after long gaps. A choice among the
    // next few evens that out, and is exact if the slot has no more.
    struct record *window[SPARSE_WINDOW];
    size = table_sample(table, rng, true, window, size < SPARSE_WINDOW ? size : SPARSE_WINDOW);
    return size == 0 ? NULL : window[rng_below(rng, size)];
}

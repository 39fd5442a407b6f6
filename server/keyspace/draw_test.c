#include <stdio.h>

#include <criterion/criterion.h>

#include "server/keyspace/draw.h"
#include "server/keyspace/key.h"

enum { KEYS_MAX = 4000, DRAWS_A_KEY = 200 };

static void destroy_nothing(struct record *record) {
    (void)record;
}

static const struct data_type text_type = {.name = "string", .destroy = destroy_nothing};
static const struct data_type *const text_types[RECORD_TYPE_COUNT] = {&text_type};

/* Each key ends with its number. */
struct fixture {
    struct databases *databases;
    unsigned count;
    bool has_deadline[KEYS_MAX];
    bool is_absent[KEYS_MAX];
};

static void put(struct fixture *f, unsigned db, const char *tag, int64_t deadline_ms) {
    char name[32];
    snprintf(name, sizeof(name), "{%s}%04u", tag, f->count);
    struct key key;
    key_init(&key, f->databases, 0, bytes_of_text(name));
    struct keyspace *keyspace = databases_whole(f->databases, db);
    keyspace_insert_take(keyspace, &key, record_create(&(struct record_spec){.key = key.name}));
    struct table_entry entry = keyspace_find_entry(keyspace, &key);
    keyspace_set_deadline(keyspace, &key, &entry, INT64_C(4000000000000));
    keyspace_set_deadline(keyspace, &key, &entry, deadline_ms);
    f->is_absent[f->count] = databases_is_hidden(f->databases, key.slot);
    f->has_deadline[f->count++] = deadline_ms != 0;
}

static void expect_even_draws(const struct fixture *f, bool has_deadline) {
    unsigned hits[KEYS_MAX] = {0};
    struct rng rng;
    rng_seed(&rng, 1);
    uint64_t size = draw_population(f->databases, has_deadline);
    for (uint64_t round = 0; round < size * DRAWS_A_KEY / 5; round++) {
        struct drawn_slot drawn[5];
        uint32_t count = draw_slots(f->databases, has_deadline, &rng, drawn, 5);
        for (uint32_t i = 0; i < count; i++) {
            struct bytes name = record_key(draw_record(databases_whole(f->databases, drawn[i].db),
                                                       drawn[i].slot, has_deadline, &rng));
            unsigned number = 0;
            for (size_t at = name.len - 4; at < name.len; at++)
                number = number * 10 + (unsigned)(name.data[at] - '0');
            hits[number]++;
        }
    }
    for (unsigned i = 0; i < f->count; i++) {
        bool counts = !f->is_absent[i] && (!has_deadline || f->has_deadline[i]);
        if (counts ? hits[i] < DRAWS_A_KEY * 6 / 10 || hits[i] > DRAWS_A_KEY * 14 / 10
                   : hits[i] > 0)
            cr_assert_fail("key %u was drawn %u times", i, hits[i]);
    }
}

Test(draw, gives_each_key_the_same_chance) {
    struct fixture f = {.databases = databases_create(&(struct databases_options){
                            .count = 16, .is_cluster = true, .types = text_types})};
    const int64_t soon_ms = INT64_C(3000000000000);
    databases_hide_slot(f.databases, slot_of_name(BYTES_LITERAL("hidden")), true);
    for (unsigned i = 0; i < 300; i++) {
        put(&f, 0, "dense", i % 2 == 0 ? soon_ms : 0);
        put(&f, 0, "sparse", i % 50 == 0 ? soon_ms : 0);
        put(&f, 0, "hidden", soon_ms);
        put(&f, i < 3 ? 9 : 0, "", i % 3 == 0 ? soon_ms : 0); // An empty tag: a slot for each.
    }
    put(&f, 5, "dense", soon_ms);
    expect_even_draws(&f, false);
    expect_even_draws(&f, true);
    databases_destroy(f.databases);
}

Test(draw, is_as_even_in_a_group_whose_slots_all_have_keys) {
    struct fixture f = {.databases = databases_create(&(struct databases_options){
                            .count = 16, .is_cluster = true, .types = text_types})};
    for (uint16_t slot = 0; slot < 10; slot++)
        databases_hide_slot(f.databases, slot, true);
    for (unsigned i = 0; i < 60000; i++) {
        char tag[16];
        snprintf(tag, sizeof(tag), "%u", i * 7919);
        if (slot_of_name(bytes_of_text(tag)) < 256)
            put(&f, 0, tag, f.count % 2 == 0 ? INT64_C(3000000000000) : 0);
    }
    cr_assert_gt(f.count, 800);
    expect_even_draws(&f, false);
    expect_even_draws(&f, true);
    databases_destroy(f.databases);
}

Test(draw, gives_nothing_without_keys) {
    struct fixture f = {.databases = databases_create(
                            &(struct databases_options){.count = 1, .types = text_types})};
    struct drawn_slot drawn;
    struct rng rng;
    rng_seed(&rng, 1);
    cr_expect_eq(draw_slots(f.databases, false, &rng, &drawn, 1), 0);
    put(&f, 0, "a", 0);
    cr_expect_eq(draw_slots(f.databases, true, &rng, &drawn, 1), 0);
    cr_expect_eq(draw_slots(f.databases, false, &rng, &drawn, 1), 1);
    databases_destroy(f.databases);
}

/* Simulates writers and primaries, one request at a time and in a drawn order. */
#include <criterion/criterion.h>

#include "server/base/number.h"
#include "server/base/rng.h"
#include "server/search/catalog/survey.h"

enum { NODES = 5, WRITERS = 3, SEEDS = 30, STEPS = 3000 };

#define NAME BYTES_LITERAL("index")

struct node {
    struct definitions table;
    struct catalog_lock lock;
};

struct writer {
    struct survey survey;
    unsigned step; /* It reads each node, and then writes or unlocks each. */
    bool has_answered[NODES];
    bool is_writing;
    uint64_t number;       /* That it writes. */
    uint64_t acknowledged; /* When it began. */
    size_t stored_count;
};

/* Each change counts up the name of the index's field, so a lost update shows as a repeated number. */
struct world {
    struct rng rng;
    struct node nodes[NODES];
    struct writer writers[WRITERS];
    uint64_t now_us;
    uint64_t acknowledged;
    bool is_acknowledged[STEPS];
};

static void define(struct definitions *table, struct bytes name, uint64_t number, uint64_t now_us) {
    char digits[NUMBER_TEXT_MAX];
    const struct bytes argv[] = {name, BYTES_LITERAL("SCHEMA"),
                                 bytes_of(digits, number_format_u64(number, digits)),
                                 BYTES_LITERAL("TAG")};
    const struct schema *schema = schema_parse(argv, ARRAY_COUNT(argv), &(struct buffer){0});
    definitions_update(table, 0, schema, now_us);
    schema_unref(schema);
}

static uint64_t number_in(const struct definitions *table) {
    const struct definition *found = definitions_resolve(table, 0, NAME);
    uint64_t number = 0;
    return found != NULL && number_parse_u64(found->schema->fields[0].name, &number) ? number : 0;
}

static void decide(struct world *world, struct writer *writer) {
    enum survey_verdict verdict = survey_judge(&writer->survey);
    writer->number = number_in(&writer->survey.newest) + 1;
    cr_assert(verdict == SURVEY_INCOMPLETE || writer->number > writer->acknowledged,
              "a stale read");
    writer->is_writing = verdict == SURVEY_LOCKED;
    if (writer->is_writing) define(&writer->survey.newest, NAME, writer->number, world->now_us);
    if (verdict == SURVEY_INSIST) writer->step = 2 * NODES;
}

static void conclude(struct world *world, struct writer *writer) {
    if (survey_is_majority(&writer->survey, writer->stored_count)) {
        cr_assert(!world->is_acknowledged[writer->number], "a lost update");
        world->is_acknowledged[writer->number] = true;
        if (writer->number > world->acknowledged) world->acknowledged = writer->number;
    }
    survey_deinit(&writer->survey);
    *writer = (struct writer){.survey.voter_count = NODES, .acknowledged = world->acknowledged};
}

static void advance(struct world *world, uint64_t token) {
    struct writer *writer = &world->writers[token - 1];
    unsigned index = writer->step % NODES;
    struct node *node = &world->nodes[index];
    bool arrives = rng_below(&world->rng, 5) != 0;
    if (writer->step++ < NODES) {
        writer->has_answered[index] = arrives;
        if (arrives)
            survey_add(&writer->survey, &node->table, true,
                       catalog_lock_try(&node->lock, token, 0));
    } else {
        if (arrives && writer->is_writing && writer->has_answered[index]) {
            struct definitions news = survey_news(&writer->survey);
            definitions_merge(&node->table, &news);
            definitions_deinit(&news);
            writer->stored_count += catalog_lock_release(&node->lock, token);
        }
        catalog_lock_release(&node->lock, token);
    }
    if (writer->step == NODES) decide(world, writer);
    if (writer->step == 2 * NODES) conclude(world, writer);
}

Test(survey, no_acknowledged_change_is_lost_or_missed) {
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct world world = {0};
        rng_seed(&world.rng, seed);
        for (unsigned i = 0; i < WRITERS; i++)
            conclude(&world, &world.writers[i]);
        for (; world.now_us < STEPS; world.now_us++)
            advance(&world, 1 + rng_below(&world.rng, WRITERS));
        cr_assert(world.acknowledged > 10, "seed %u makes no progress", (unsigned)seed);
        for (unsigned i = 0; i < WRITERS; i++)
            survey_deinit(&world.writers[i].survey);
        for (unsigned i = 0; i < NODES; i++)
            definitions_deinit(&world.nodes[i].table);
    }
}

Test(survey, the_lock_of_a_dead_writer_expires) {
    struct catalog_lock lock = {0};
    cr_expect(catalog_lock_try(&lock, 1, 0));
    catalog_lock_release(&lock, 2);
    cr_expect(!catalog_lock_try(&lock, 2, CATALOG_LOCK_MS - 1));
    cr_expect(catalog_lock_try(&lock, 2, CATALOG_LOCK_MS));
}

static void change_alone(struct definitions *table, struct rng *rng) {
    struct bytes name = bytes_of(&"abc"[rng_below(rng, 3)], 1);
    const struct definition *old = definitions_resolve(table, 0, name);
    if (old == NULL) return define(table, name, rng_below(rng, 3), 0);
    if (definitions_find_alias(table, 0, NAME) != NULL) return definitions_drop(table, 0, name, 0);
    const struct schema *aliased = schema_set_alias(old->schema, NAME, true, &(struct buffer){0});
    definitions_update(table, 0, aliased, 0);
    schema_unref(aliased);
}

Test(survey, tables_converge_after_changes_without_any_lock) {
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct definitions tables[NODES] = {0};
        struct rng rng;
        rng_seed(&rng, seed);
        for (unsigned step = 0; step < 200; step++) {
            change_alone(&tables[rng_below(&rng, NODES)], &rng);
            definitions_merge(&tables[step % NODES], &tables[rng_below(&rng, NODES)]);
        }
        for (unsigned step = 0; step < 2 * NODES; step++)
            definitions_merge(&tables[(step + 1) % NODES], &tables[step % NODES]);
        uint64_t digest = definitions_summarize(&tables[0]).digest;
        for (unsigned i = 0; i < NODES; i++) {
            cr_expect_eq(definitions_summarize(&tables[i]).digest, digest, "seed %u",
                         (unsigned)seed);
            definitions_deinit(&tables[i]);
        }
    }
}

Test(survey, only_the_newest_tombstones_are_kept) {
    struct definitions table = {0};
    define(&table, NAME, 7, 1);
    definitions_drop(&table, 0, BYTES_LITERAL("new"), 30);
    definitions_drop(&table, 0, BYTES_LITERAL("old"), 20);
    definitions_prune(&table, 1);
    cr_expect(table.count == 2 && number_in(&table) == 7);
    cr_expect_not_null(definitions_find(&table, 0, BYTES_LITERAL("new")));
    definitions_deinit(&table);
}

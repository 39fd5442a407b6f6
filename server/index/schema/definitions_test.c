/* A table in shared pages behaves like a plain sorted array. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/crc.h"
#include "server/base/rng.h"
#include "server/index/schema/definitions.h"

enum { NAME_COUNT = 700 };

/* A table, and what it should have for each name. Version 0: nothing. */
struct model {
    struct definitions table;
    uint64_t versions[NAME_COUNT];
    bool is_live[NAME_COUNT];
};

struct name {
    char text[16];
};

static struct name name_of(size_t number) {
    struct name name;
    snprintf(name.text, sizeof(name.text), "%04u", (unsigned)number);
    return name;
}

static void define(struct model *model, size_t number, uint64_t version, bool is_live) {
    const struct name name = name_of(number);
    const struct bytes argv[] = {bytes_of_text(name.text), BYTES_LITERAL("SCHEMA"),
                                 BYTES_LITERAL("t"), BYTES_LITERAL("TAG")};
    definitions_remove(&model->table, 0, argv[0]);
    if (is_live) {
        const struct schema *schema = schema_parse(argv, ARRAY_COUNT(argv), &(struct buffer){0});
        definitions_update(&model->table, 0, schema, version);
        schema_unref(schema);
    } else {
        definitions_set_version(&model->table, 0, argv[0], version);
    }
    model->versions[number] = version;
    model->is_live[number] = is_live;
}

static void prune(struct model *model, size_t max) {
    definitions_prune(&model->table, max);
    for (;;) {
        uint64_t *oldest = NULL;
        size_t count = 0;
        for (size_t i = 0; i < NAME_COUNT; i++) {
            if (model->versions[i] == 0 || model->is_live[i]) continue;
            if (count++ == 0 || model->versions[i] < *oldest) oldest = &model->versions[i];
        }
        if (count <= max) return;
        *oldest = 0;
    }
}

/* The digests are computed as in release 0.6, whose nodes compare theirs with these. */
static void check(const struct model *model) {
    struct definitions_summary expected = {0};
    struct definitions_cursor indexes = {.walked = &model->table, .skips_tombstones = true};
    size_t count = 0;
    for (size_t i = 0; i < NAME_COUNT; i++) {
        const struct name name = name_of(i);
        const struct definition *item =
            definitions_find(&model->table, 0, bytes_of_text(name.text));
        ASSERT((item != NULL ? item->version : 0) == model->versions[i]);
        if (item == NULL) continue;
        const uint64_t facts[] = {item->db, item->schema->digest, item->version};
        count++;
        expected.digest = crc64(expected.digest, bytes_of(facts, sizeof(facts)));
        if (!model->is_live[i]) continue;
        ASSERT(definitions_next(&indexes) == item);
        expected.index_count++;
        expected.index_digest = crc64(expected.index_digest, bytes_of(facts, 2 * sizeof(*facts)));
    }
    const struct definitions_summary summary = definitions_summarize(&model->table);
    cr_assert(definitions_next(&indexes) == NULL && model->table.count == count);
    cr_assert(summary.digest == expected.digest && summary.index_digest == expected.index_digest &&
              summary.index_count == expected.index_count);
}

static void check_difference(const struct model *model, const struct model *other) {
    struct model expected = *model;
    expected.table = definitions_difference(&model->table, &other->table);
    for (size_t i = 0; i < NAME_COUNT; i++)
        if (model->versions[i] == other->versions[i]) expected.versions[i] = 0;
    check(&expected);
    definitions_deinit(&expected.table);
}

Test(definitions, changes_of_a_copy_leave_the_original_as_it_was) {
    struct rng rng;
    struct model model = {0};
    uint64_t version = 0;
    rng_seed(&rng, 1);
    for (unsigned round = 1; round <= 200; round++) {
        struct model old = model;
        old.table = definitions_copy(&model.table);
        for (uint64_t left = 1 + rng_below(&rng, 40); left > 0; left--)
            define(&model, rng_below(&rng, NAME_COUNT), ++version, rng_below(&rng, 16) == 0);
        prune(&model, round % 50 == 0 ? 0 : 380 + rng_below(&rng, 20));
        check(&model);
        check(&old);
        check_difference(&model, &old);
        check_difference(&old, &model);
        definitions_deinit(&old.table);
    }
    definitions_deinit(&model.table);
}

Test(definitions, a_change_copies_only_its_own_pages) {
    struct model model = {0};
    for (size_t i = 0; i < NAME_COUNT; i++)
        define(&model, i, i + 1, false);
    struct definitions old = definitions_copy(&model.table);
    define(&model, NAME_COUNT / 2, NAME_COUNT + 1, false);
    prune(&model, NAME_COUNT - 1);
    size_t copied_count = 0;
    cr_assert(old.page_count > 10 && model.table.page_count == old.page_count);
    for (size_t i = 0; i < old.page_count; i++)
        copied_count += model.table.pages[i] != old.pages[i];
    cr_assert_eq(copied_count, 2);
    definitions_deinit(&old);
    definitions_deinit(&model.table);
}

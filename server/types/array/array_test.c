/* Compares arrays with a plain C array under random changes, and takes them through the RDB format. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/rng.h"
#include "server/rdb/rdb_array.h"
#include "server/types/array/array_internal.h"
#include "server/types/moving_values.h"

enum { PLACES = 1500, TEXT_MAX = 70000 };

/* Place i stands for the index i * stride. */
struct model {
    uint32_t values[PLACES]; /* 0: a hole. */
    uint64_t stride;
};

/* Numbers, short and empty texts, and a few that are larger than a leaf or than its offsets. */
static struct bytes value_of(uint32_t number, char out[TEXT_MAX]) {
    if (number % 11 == 0) return bytes_of(out, 0);
    size_t len = (size_t)sprintf(out,
                                 number % 3 == 0   ? "%u"
                                 : number % 3 == 1 ? "%u.5"
                                                   : "value %u",
                                 number);
    size_t padding = number % 499 == 0  ? 66000
                     : number % 97 == 0 ? 3000
                     : number % 13 == 0 ? 200
                                        : 0;
    memset(out + len, 'x', padding);
    return bytes_of(out, len + padding);
}

static void assert_same(const struct array *array, const struct model *model) {
    char text[TEXT_MAX];
    struct array_cursor cursor;
    struct array_item item;
    bool is_same = true;
    uint64_t count = 0;
    for (int is_reverse = 0; is_reverse < 2; is_reverse++) {
        array_cursor_begin(&cursor, array, is_reverse ? ARRAY_INDEX_MAX : 0, is_reverse);
        for (uint64_t i = 0; i < PLACES; i++) {
            uint64_t place = is_reverse ? PLACES - 1 - i : i;
            struct bytes value;
            is_same &=
                array_get(array, place * model->stride, &value) == (model->values[place] != 0);
            if (model->values[place] == 0) continue;
            count += is_reverse;
            is_same &= array_cursor_next(&cursor, &item) && item.index == place * model->stride &&
                       bytes_equal(item.value, value_of(model->values[place], text));
        }
        is_same &= !array_cursor_next(&cursor, &item);
    }
    cr_assert(is_same);
    cr_assert_eq(array_count(array), count);
}

static void change_at_random(struct array *array, struct model *model, struct rng *rng) {
    char text[TEXT_MAX];
    uint64_t first = rng_below(rng, PLACES);
    uint64_t last = first + rng_below(rng, rng_below(rng, 8) == 0 ? 400 : 3);
    if (last >= PLACES) last = PLACES - 1;
    bool is_deletion = rng_below(rng, 3) == 0;
    bool is_descending = rng_below(rng, 2) == 0;
    uint64_t before = array_count_between(array, first * model->stride, last * model->stride);
    uint64_t present = 0;
    for (uint64_t i = first; i <= last; i++) {
        uint64_t place = is_descending ? last - (i - first) : i;
        present += model->values[place] != 0;
        model->values[place] = is_deletion ? 0 : 1 + (uint32_t)rng_below(rng, 100000);
        if (!is_deletion)
            (void)array_set(array, place * model->stride, value_of(model->values[place], text));
    }
    cr_assert_eq(before, present);
    if (is_deletion)
        cr_assert_eq(array_delete(array, first * model->stride, last * model->stride), present);
}

static void release(struct record *record) {
    array_type.destroy(record);
    record_free(record);
}

static enum status load(struct bytes bytes, struct record **out) {
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, bytes);
    enum status status = array_type.load(RDB_TYPE_ARRAY, &reader, BYTES_LITERAL("key"), NULL, out);
    rdb_reader_deinit(&reader);
    return status;
}

static void assert_survives_saving(const struct record *record, const struct model *model) {
    struct rdb_writer writer;
    struct save_walk walk = {0};
    struct record *loaded = NULL;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    for (bool is_done = false; !is_done;)
        is_done = array_type.save_step(record, &walk, &writer, 100);
    cr_assert_eq(load(buffer_view(&writer.buffer), &loaded), STATUS_OK);
    assert_same(record_pointer(loaded), model);
    release(loaded);
    rdb_writer_deinit(&writer);
}

Test(array, is_like_a_plain_array_at_any_distance_of_its_indexes) {
    static const uint64_t strides[] = {1, 3, 70000, ARRAY_INDEX_MAX / (PLACES - 1)};
    for (size_t i = 0; i < ARRAY_COUNT(strides); i++) {
        struct model model = {.stride = strides[i]};
        struct rng rng;
        struct value_mover mover;
        rng_seed(&rng, i + 1);
        value_mover_init(&mover);
        struct record *record = array_record_create(BYTES_LITERAL("key"), array_create());
        for (int round = 1; round <= 600; round++) {
            change_at_random(record_pointer(record), &model, &rng);
            value_mover_step(&mover, &array_type, record);
            if (round % 30 == 0) assert_same(record_pointer(record), &model);
        }
        assert_survives_saving(record, &model);
        struct record *copy = array_type.copy(record, BYTES_LITERAL("copy"));
        release(record);
        assert_same(record_pointer(copy), &model);
        release(copy);
    }
}

Test(array, memory_follows_the_values_and_not_the_indexes) {
    enum { COUNT = 20000 };
    uint64_t stride = ARRAY_INDEX_MAX / COUNT;
    struct array *array = array_create();
    for (uint64_t i = COUNT; i-- > 0;)
        (void)array_set(array, i * stride, BYTES_LITERAL("abcd"));
    cr_assert_lt(array_memory_used(array), (size_t)COUNT * 20);
    for (uint64_t i = 0; i < COUNT; i++)
        if (i % 100 != 0) (void)array_delete(array, i * stride, i * stride);
    cr_assert_leq(array_leaf_count(array), 5);
    cr_assert_eq(array_delete(array, 0, ARRAY_INDEX_MAX), COUNT / 100);
    array_destroy(array);
}

Test(array, damaged_values_are_refused) {
    const struct bytes cases[] = {
        BYTES_LITERAL("\x01\x02\x00\x03\x01x"),              // The flag is neither 0 nor 1.
        BYTES_LITERAL("\x01\x00\x00\x04\x01x"),              // An unknown tag.
        BYTES_LITERAL("\x02\x00\x05\x03\x01x\x05\x03\x01y"), // An index twice.
        BYTES_LITERAL("\x01\x00\x81\xff\xff\xff\xff\xff\xff\xff\xff\x03\x01x"), // No such index.
        BYTES_LITERAL("\x01\x00\x00\x02\x01\x02"), // A part of a double.
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct record *record = NULL;
        cr_assert_neq(load(cases[i], &record), STATUS_OK, "case %zu", i);
        cr_assert_null(record);
    }
}

#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "server/keyspace/digest.h"
#include "server/rdb/rdb_module.h"
#include "server/types/moving_values.h"
#include "server/types/vectorset/vectorset_internal.h"

enum { DIM = 12, NAMES = 300 };

static const struct data_type_options options = {.rdb_dialect = 0};
static const struct data_type_load_context context = {
    .options = &options, .hash_seed = 7, .is_deep_check = true};

static struct record *create(enum vector_form form, uint32_t input_dim) {
    return vectorset_record_create(
        BYTES_LITERAL("v"),
        vectorset_create(&(struct vectorset_spec){
            .seed = 3, .form = form, .dim = DIM, .input_dim = input_dim, .links = 8}));
}

static void destroy(struct record *record) {
    vectorset_type.destroy(record);
    record_free(record);
}

static void assert_same(const struct record *a, const struct record *b) {
    struct digest left = {0};
    struct digest right = {0};
    vectorset_type.digest(a, &left);
    vectorset_type.digest(b, &right);
    cr_assert_eq(memcmp(&left, &right, sizeof(left)), 0);
    cr_assert_eq(vectorset_type.element_count(a), vectorset_type.element_count(b));
}

static enum status load(struct bytes bytes, struct record **out) {
    struct rdb_reader reader;
    *out = NULL;
    rdb_reader_init_memory(&reader, bytes);
    enum status status =
        vectorset_type.load(RDB_TYPE_MODULE, &reader, BYTES_LITERAL("v"), &context, out);
    rdb_reader_deinit(&reader);
    return status;
}

/* The index has exactly the set's records, in order, and finds each. */
static void assert_indexed(const struct vectorset *set) {
    struct name_cursor cursor;
    struct bytes last = BYTES_LITERAL("");
    uint32_t count = 0;
    bool has_names = name_index_seek(set->names, last, &cursor);
    for (const struct record *member; has_names && (member = name_index_next(&cursor)); count++) {
        struct bytes name = record_key(member);
        struct name_cursor found;
        cr_assert(bytes_compare(last, name) < 0 && name_index_seek(set->names, name, &found) &&
                  name_index_next(&found) == member &&
                  set->graph.nodes[vectorset_find(set, name)]->member == member);
        last = name;
    }
    cr_assert_eq(count, set->graph.count);
}

/* Writes the set in steps and reads it back. */
static void assert_survives(const struct record *record) {
    struct rdb_writer writer;
    struct record *loaded;
    struct save_walk walk = {0};
    rdb_writer_init(&writer, &(struct rdb_writer_options){.is_compressing = true});
    while (!vectorset_type.save_step(record, &walk, &writer, 500)) {
    }
    cr_assert_eq(load(buffer_view(&writer.buffer), &loaded), STATUS_OK);
    assert_same(record, loaded);
    assert_indexed(vectorset_of(loaded));
    destroy(loaded);
    rdb_writer_deinit(&writer);
}

static void change_randomly(struct record *record, struct rng *rng, int steps) {
    struct value_mover mover;
    struct vectorset *set = vectorset_of(record);
    value_mover_init(&mover);
    for (int step = 0; step < steps; step++) {
        char name[32];
        float values[DIM];
        int len = snprintf(name, sizeof(name), "element %d", (int)rng_below(rng, NAMES));
        uint32_t node = vectorset_find(set, bytes_of(name, (size_t)len));
        for (int i = 0; i < DIM; i++)
            values[i] = (float)rng_below(rng, 100) - 40;
        if (rng_below(rng, 3) > 0) {
            bool is_new = vectorset_put(set, bytes_of(name, (size_t)len), values, 30, rng);
            cr_assert_eq(is_new, node == VECTORSET_NONE);
        } else if (node != VECTORSET_NONE && rng_below(rng, 2) == 0) {
            vectorset_set_attributes(set, node, bytes_of("{\"n\":1}", rng_below(rng, 2) * 7));
        } else if (node != VECTORSET_NONE) {
            vectorset_remove(set, node);
        }
        if (step % 5 == 0) value_mover_step(&mover, &vectorset_type, record);
        set = vectorset_of(record);
    }
    assert_indexed(set);
}

Test(vectorset, survives_changes_copies_moves_and_files) {
    for (int form = VECTOR_FLOATS; form <= VECTOR_BITS; form++) {
        struct rng rng;
        rng_seed(&rng, (uint64_t)form);
        struct record *record = create((enum vector_form)form, form == VECTOR_BYTES ? 20 : 0);
        change_randomly(record, &rng, 2000);
        struct vectorset *set = vectorset_of(record);
        uint64_t with_attributes = 0;
        for (uint32_t node = 0; node < set->graph.count; node++) {
            cr_assert_eq(vectorset_find(set, vectorset_name(set, node)), node);
            with_attributes += vectorset_attributes(set, node).len > 0;
        }
        cr_assert_eq(set->attribute_count, with_attributes);
        cr_assert_eq(set->table.count, set->graph.count);
        assert_survives(record);
        struct record *copy = vectorset_type.copy(record, BYTES_LITERAL("copy"));
        assert_same(record, copy);
        change_randomly(copy, &rng, 100);
        destroy(copy);
        destroy(record);
    }
}

Test(vectorset, names_stay_in_order_while_a_large_set_is_moved_and_emptied) {
    enum { COUNT = 8000 };
    struct rng rng;
    struct value_mover mover;
    rng_seed(&rng, 1);
    value_mover_init(&mover);
    struct record *record = create(VECTOR_BITS, 0);
    const float values[DIM] = {1};
    uint8_t data[64];
    struct vector vector = vector_encode(&vectorset_of(record)->graph.shape, values, data);
    while (vectorset_of(record)->graph.count < COUNT) {
        uint32_t name = (uint32_t)rng_next(&rng);
        vectorset_append(vectorset_of(record), bytes_of(&name, sizeof(name)), &vector,
                         BYTES_LITERAL(""), 0);
    }
    for (uint32_t left = COUNT; left > 0; left--) {
        if (left % 1000 == 0) assert_indexed(vectorset_of(record));
        if (left % 4 == 0) value_mover_step(&mover, &vectorset_type, record);
        vectorset_remove(vectorset_of(record), (uint32_t)rng_below(&rng, left));
    }
    assert_indexed(vectorset_of(record));
    destroy(record);
}

Test(vectorset, long_attributes_are_kept) {
    struct rng rng;
    rng_seed(&rng, 1);
    struct record *record = create(VECTOR_BYTES, 0);
    struct vectorset *set = vectorset_of(record);
    const float values[DIM] = {1, 2, 3};
    uint8_t *text = mem_alloc(100000);
    memset(text, 'x', 100000);
    vectorset_put(set, BYTES_LITERAL("a"), values, 10, &rng);
    vectorset_set_attributes(set, 0, bytes_of(text, 100000));
    cr_assert(bytes_equal(vectorset_attributes(set, 0), bytes_of(text, 100000)));
    assert_survives(record);
    vectorset_set_attributes(set, 0, bytes_of(text, 0));
    cr_assert_eq(set->attribute_count, 0);
    mem_free(text);
    destroy(record);
}

/* Two elements as Redis 8.0.6 has written them: VADD p1 VALUES 3 1 2 3 elem1, then 1 2 -3 elem2 with
 * attributes. */
static const uint8_t of_redis[] =
    "\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00\x02\x03\x02\x02\x02\x50\x01\x02\x02\x05\x05"
    "elem2"
    "\x05\x07{\"a\":1}\x05\x03\x2a\x55\x81\x02\x07\x02\x02\x02\x80\x01\x00\x00\x00\x02\x01\x02\x20"
    "\x02\x01\x02\x81\x3f\xa4\x6d\x23\x00\x00\x00\x00\x02\x81\x3f\x4d\x41\xb2\x40\x6f\x77\x51\x05"
    "\x05"
    "elem1"
    "\x05\x00\x05\x03\x2a\x55\x7f\x02\x13\x02\x01\x02\x80\x01\x00\x00\x04\x02\x01\x02\x20\x02\x02"
    "\x02\x81\x3f\xa4\x6d\x23\x00\x00\x00\x00\x02\x00\x02\x10\x02\x00\x02\x00\x02\x10\x02\x00\x02"
    "\x00\x02\x10\x02\x00\x02\x00\x02\x10\x02\x00\x02\x81\x3f\x4d\x41\xb2\x40\x6f\x77\x51\x00";

Test(vectorset, loads_what_redis_has_written) {
    struct record *record;
    cr_assert_eq(load(bytes_of(of_redis, sizeof(of_redis) - 1), &record), STATUS_OK);
    const struct vectorset *set = vectorset_of(record);
    uint32_t node = vectorset_find(set, BYTES_LITERAL("elem2"));
    cr_assert_eq(set->graph.count, 2);
    cr_assert_neq(node, VECTORSET_NONE);
    cr_expect(bytes_equal_text(vectorset_attributes(set, node), "{\"a\":1}"));
    cr_expect_eq(graph_links_of(&set->graph, node, 0)->count, 1);
    cr_expect_eq(set->graph.nodes[set->graph.entry]->level, 4);
    float values[3];
    struct vector vector = graph_vector(&set->graph, node);
    vector_decode(&set->graph.shape, &vector, values);
    cr_expect_float_eq(values[2] * vector.norm, -3, 1e-5f);
    assert_survives(record);
    destroy(record);
}

Test(vectorset, damaged_payloads_are_refused_or_load_whole) {
    enum { LEN = sizeof(of_redis) - 1 };
    for (size_t at = 0; at < LEN; at++) {
        struct record *record;
        cr_assert_neq(load(bytes_of(of_redis, at), &record), STATUS_OK);
        for (unsigned bit = 0; bit < 8; bit++) {
            uint8_t damaged[LEN];
            memcpy(damaged, of_redis, LEN);
            damaged[at] ^= (uint8_t)(1u << bit);
            if (load(bytes_of(damaged, LEN), &record) != STATUS_OK || record == NULL) continue;
            assert_survives(record);
            destroy(record);
        }
    }
}

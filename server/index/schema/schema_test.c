#include <stdio.h>
#include <stdlib.h>

#include <criterion/criterion.h>

#include "server/index/schema/schema_rdb.h"

static const struct schema *parse(const char *text) {
    struct bytes argv[64];
    struct buffer error = {0};
    size_t argc = 0;
    for (; *text != '\0'; text += strspn(text, " ")) {
        argv[argc] = bytes_of(text, strcspn(text, " "));
        text += argv[argc++].len;
    }
    const struct schema *schema = schema_parse(argv, argc, &error);
    cr_assert_not_null(schema, "%.*s", BYTES_PRINTED(buffer_view(&error)));
    return schema;
}

static bool is_in_dump_of_redis(const struct schema *schema) {
    char path[4096];
    uint8_t dump[4096];
    snprintf(path, sizeof(path), "%s/search/indexes.rdb", getenv("DUNLIN_TEST_DATA"));
    FILE *file = fopen(path, "rb");
    cr_assert_not_null(file);
    size_t len = fread(dump, 1, sizeof(dump), file);
    fclose(file);
    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    schema_write(schema, 26, &writer);
    bool is_there = memmem(dump, len, writer.buffer.data, writer.buffer.len) != NULL;
    rdb_writer_deinit(&writer);
    return is_there;
}

Test(schema, an_index_of_hashes_has_the_bytes_of_redis) {
    struct buffer error = {0};
    const struct schema *created =
        parse("i PREFIX 1 d FILTER @n>0 LANGUAGE german STOPWORDS 1 das SCHEMA t TEXT WEIGHT 2 "
              "g TAG SEPARATOR ; n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 "
              "DISTANCE_METRIC L2 "
              "v AS h VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE");
    const struct schema *aliased = schema_set_alias(created, BYTES_LITERAL("a"), true, &error);
    const struct schema *whole =
        schema_add_synonyms(aliased, BYTES_LITERAL("g1"), &BYTES_LITERAL("Heim"), 1, &error);
    cr_expect(is_in_dump_of_redis(whole));
    cr_expect(whole->digest != created->digest &&
              whole->contents_digest == created->contents_digest);
    schema_unref(whole);
    schema_unref(aliased);
    schema_unref(created);
}

Test(schema, an_index_of_documents_has_the_bytes_of_redis) {
    const struct schema *schema =
        parse("j ON JSON PREFIX 1 j SCHEMA $.g[*] AS g TAG CASESENSITIVE INDEXEMPTY INDEXMISSING "
              "$.v[*] AS v VECTOR HNSW 8 TYPE FLOAT64 DIM 2 DISTANCE_METRIC IP M 8 $.p AS p GEO");
    cr_expect(is_in_dump_of_redis(schema));
    schema_unref(schema);
}

Test(schema, a_field_may_be_named_like_a_keyword) {
    const struct schema *schema =
        parse("i SCHEMA text TEXT SORTABLE weight NUMERIC tag TAG separator AS s TAG");
    cr_expect_eq(schema->field_count, 4);
    cr_expect_eq(schema_find_field(schema, BYTES_LITERAL("weight"))->type, FIELD_NUMERIC);
    schema_unref(schema);
}

Test(schema, each_default_stop_word_is_found) {
    const struct schema *schema = parse("i SCHEMA t TEXT");
    cr_expect_eq(schema->stop_word_count, 33);
    for (size_t i = 0; i < schema->stop_word_count; i++)
        cr_expect(schema_is_stop_word(schema, schema->stop_words[i]));
    schema_unref(schema);
}

/* Makes schemas from the arguments of commands. */
#include "server/base/number.h"
#include "server/index/schema/schema_internal.h"

/* The first error stays, and consumes all arguments. So every loop ends, and callers check once. */
struct parser {
    const struct bytes *argv;
    size_t argc;
    size_t at;
    struct draft draft;
    struct buffer *error;
    bool has_failed;
};

static PRINTF_LIKE(2, 3) void fail(struct parser *parser, const char *format, ...) {
    va_list args;
    va_start(args, format);
    if (!parser->has_failed) buffer_append_format_list(parser->error, format, args);
    va_end(args);
    parser->has_failed = true;
    parser->at = parser->argc;
}

static size_t left(const struct parser *parser) {
    return parser->argc - parser->at;
}

static struct bytes peek(const struct parser *parser, size_t ahead) {
    return ahead < left(parser) ? parser->argv[parser->at + ahead] : BYTES_LITERAL("");
}

static bool take_word(struct parser *parser, const char *word) {
    bool is_next = bytes_equal_text_nocase(peek(parser, 0), word);
    parser->at += is_next;
    return is_next;
}

static void refuse_unsupported(struct parser *parser, const char *word) {
    if (take_word(parser, word)) fail(parser, "ERR %s is not supported", word);
}

/* Takes the value of the option that was just read. */
static struct bytes take(struct parser *parser) {
    if (left(parser) > 0) return parser->argv[parser->at++];
    fail(parser, "ERR An argument is missing after `%.*s`", QUOTED(parser->argv[parser->at - 1]));
    return BYTES_LITERAL("");
}

static void refuse_value(struct parser *parser, const char *expected) {
    if (parser->has_failed) return;
    fail(parser, "ERR Bad arguments for %.*s: `%.*s` is not %s",
         QUOTED(parser->argv[parser->at - 2]), QUOTED(parser->argv[parser->at - 1]), expected);
}

static uint32_t take_count(struct parser *parser) {
    uint64_t count = 0;
    if (!number_parse_u64(take(parser), &count)) refuse_value(parser, "a count");
    return count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
}

static uint32_t take_list_length(struct parser *parser) {
    uint32_t count = take_count(parser);
    if (count <= left(parser)) return count;
    refuse_value(parser, "the number of arguments that follow");
    return 0;
}

static double take_number(struct parser *parser) {
    double number = 0;
    if (!number_parse_double(take(parser), &number)) refuse_value(parser, "a number");
    return number;
}

static unsigned take_keyword(struct parser *parser, const struct keyword *list,
                             const char *expected) {
    const struct keyword *keyword = keyword_find(list, take(parser));
    if (keyword == NULL) refuse_value(parser, expected);
    return keyword != NULL ? keyword->value : 0;
}

/* -- fields -- */

enum { HAS_TYPE = 1, HAS_DIM = 2, HAS_METRIC = 4, HAS_REQUIRED = 7 };

static void parse_vector_option(struct parser *parser, struct schema_vector *vector,
                                unsigned *seen) {
    bool is_graph = vector->algorithm == SCHEMA_HNSW;
    if (take_word(parser, "TYPE")) {
        vector->element = take_keyword(parser, schema_elements,
                                       "FLOAT32, FLOAT64, FLOAT16, BFLOAT16, INT8 or UINT8");
        *seen |= HAS_TYPE;
    } else if (take_word(parser, "DIM")) {
        vector->dimensions = take_count(parser);
        *seen |= HAS_DIM;
    } else if (take_word(parser, "DISTANCE_METRIC")) {
        vector->metric = take_keyword(parser, schema_metrics, "L2, IP or COSINE");
        *seen |= HAS_METRIC;
    } else if (take_word(parser, "INITIAL_CAP") || take_word(parser, "BLOCK_SIZE")) {
        take_count(parser); // These are hints.
    } else if (is_graph && take_word(parser, "M")) {
        vector->m = take_count(parser);
    } else if (is_graph && take_word(parser, "EF_CONSTRUCTION")) {
        vector->ef_construction = take_count(parser);
    } else if (is_graph && take_word(parser, "EF_RUNTIME")) {
        vector->ef_runtime = take_count(parser);
    } else if (is_graph && take_word(parser, "EPSILON")) {
        vector->epsilon = take_number(parser);
    } else {
        fail(parser, "ERR Bad arguments for algorithm %s: %.*s",
             keyword_name(schema_algorithms, vector->algorithm), QUOTED(peek(parser, 0)));
    }
}

static void parse_vector(struct parser *parser, struct schema_vector *vector) {
    *vector = (struct schema_vector){.m = 16, .ef_construction = 200, .ef_runtime = 10};
    refuse_unsupported(parser, "SVS-VAMANA");
    vector->algorithm = take_keyword(parser, schema_algorithms, "FLAT or HNSW");
    uint32_t count = take_list_length(parser);
    unsigned seen = 0;
    if (count % 2 != 0) refuse_value(parser, "even");
    for (uint32_t i = 0; i < count && !parser->has_failed; i += 2)
        parse_vector_option(parser, vector, &seen);
    if (vector->epsilon == 0) vector->epsilon = SCHEMA_EPSILON_DEFAULT;
    if (seen != HAS_REQUIRED)
        fail(parser,
             "ERR Missing mandatory parameter: a VECTOR needs TYPE, DIM and DISTANCE_METRIC");
}

static void parse_separator(struct parser *parser, struct schema_field *field) {
    struct bytes separator = take(parser);
    if (separator.len == 1)
        field->separator = (char)separator.data[0];
    else
        refuse_value(parser, "a single character");
}

/* False: the next argument is no option of this field. */
static bool parse_field_option(struct parser *parser, struct schema_field *field) {
    const struct keyword *flag = keyword_find(schema_field_flags, peek(parser, 0));
    // In "name TEXT weight NUMERIC", the weight is a field.
    bool has_value = keyword_find(schema_types, peek(parser, 1)) == NULL &&
                     !bytes_equal_text_nocase(peek(parser, 1), "AS");
    if (flag != NULL && (flag->value & schema_flags_of_type(field->type)) != 0) {
        field->flags |= flag->value;
        parser->at++;
    } else if (field->type == FIELD_TAG && take_word(parser, "CASESENSITIVE")) {
        field->is_case_sensitive = true;
    } else if (field->type == FIELD_TAG && has_value && take_word(parser, "SEPARATOR")) {
        parse_separator(parser, field);
    } else if (field->type == FIELD_TEXT && has_value && take_word(parser, "WEIGHT")) {
        field->weight = take_number(parser);
    } else {
        if (has_value) refuse_unsupported(parser, "PHONETIC");
        return false;
    }
    return true;
}

static void parse_field(struct parser *parser, struct schema_field *field) {
    *field = (struct schema_field){.source = take(parser), .weight = 1};
    field->name = take_word(parser, "AS") ? take(parser) : field->source;
    refuse_unsupported(parser, "GEOSHAPE");
    if (left(parser) == 0)
        fail(parser, "ERR Field `%.*s` does not have a type", QUOTED(field->name));
    const struct keyword *type = keyword_find(schema_types, take(parser));
    if (type == NULL) {
        fail(parser, "ERR Invalid field type for field `%.*s`", QUOTED(field->name));
        return;
    }
    field->type = type->value;
    if (field->type == FIELD_TAG && !parser->draft.head.is_json) field->separator = ',';
    if (field->type == FIELD_VECTOR) parse_vector(parser, &field->vector);
    while (parse_field_option(parser, field))
        continue;
}

/* Reads fields up to the last argument, and finishes the schema. Those of `skipped` are left out. */
static const struct schema *parse_fields(struct parser *parser, const struct schema *skipped) {
    if (left(parser) == 0) fail(parser, "ERR Fields arguments are missing");
    while (left(parser) > 0) {
        struct schema_field field;
        parse_field(parser, &field);
        if (skipped == NULL || schema_find_field(skipped, field.name) == NULL)
            draft_add(&parser->draft, &parser->draft.fields, &field, sizeof(field));
    }
    if (!parser->has_failed) return draft_finish(&parser->draft, parser->error);
    draft_deinit(&parser->draft);
    return NULL;
}

/* -- the options before SCHEMA -- */

static void parse_prefixes(struct parser *parser) {
    uint32_t count = take_list_length(parser);
    draft_add(&parser->draft, &parser->draft.prefixes, parser->argv + parser->at,
              count * sizeof(struct bytes));
    parser->at += count;
}

static void parse_stop_words(struct parser *parser) {
    parser->draft.head.has_own_stop_words = true;
    for (uint32_t count = take_list_length(parser); count > 0; count--) {
        struct bytes word = draft_keep_lower(&parser->draft, take(parser));
        draft_add(&parser->draft, &parser->draft.stop_words, &word, sizeof(word));
    }
}

static void parse_language(struct parser *parser) {
    if (take_word(parser, "chinese")) fail(parser, "ERR LANGUAGE chinese is not supported");
    struct bytes name = take(parser);
    if (!schema_find_language(name, &parser->draft.head.language))
        fail(parser, "ERR Invalid language `%.*s`", QUOTED(name));
}

static void parse_index_option(struct parser *parser) {
    static const struct keyword key_types[] = {{"HASH", false}, {"JSON", true}, {0}};
    static const struct keyword switches[] = {{"DISABLE", false}, {"ENABLE", true}, {0}};
    struct schema *head = &parser->draft.head;
    refuse_unsupported(parser, "TEMPORARY");
    if (keyword_find(schema_hints, peek(parser, 0)) != NULL)
        head->hints |= keyword_find(schema_hints, take(parser))->value;
    else if (take_word(parser, "ON"))
        head->is_json = take_keyword(parser, key_types, "HASH or JSON");
    else if (take_word(parser, "PREFIX"))
        parse_prefixes(parser);
    else if (take_word(parser, "FILTER"))
        head->filter = take(parser);
    else if (take_word(parser, "LANGUAGE"))
        parse_language(parser);
    else if (take_word(parser, "LANGUAGE_FIELD"))
        head->language_field = take(parser);
    else if (take_word(parser, "SCORE"))
        head->score = take_number(parser);
    else if (take_word(parser, "SCORE_FIELD"))
        head->score_field = take(parser);
    else if (take_word(parser, "PAYLOAD_FIELD"))
        head->payload_field = take(parser);
    else if (take_word(parser, "STOPWORDS"))
        parse_stop_words(parser);
    else if (take_word(parser, "SKIPINITIALSCAN"))
        head->skips_initial_scan = true;
    else if (take_word(parser, "INDEXALL"))
        head->indexes_all = take_keyword(parser, switches, "ENABLE or DISABLE");
    else
        fail(parser, "ERR Unknown argument `%.*s`", QUOTED(peek(parser, 0)));
}

const struct schema *schema_parse(const struct bytes *argv, size_t argc, struct buffer *error) {
    struct parser parser = {.argv = argv, .argc = argc, .error = error, .draft.head.score = 1};
    if (argc > 0) parser.draft.head.name = take(&parser);
    while (left(&parser) > 0 && !take_word(&parser, "SCHEMA"))
        parse_index_option(&parser);
    return parse_fields(&parser, NULL);
}

/* -- changes -- */

const struct schema *schema_add_fields(const struct schema *old, const struct bytes *argv,
                                       size_t argc, bool skips_known, struct buffer *error) {
    struct parser parser = {.argv = argv, .argc = argc, .error = error};
    draft_init_copy(&parser.draft, old);
    return parse_fields(&parser, skips_known ? old : NULL);
}

const struct schema *schema_add_synonyms(const struct schema *old, struct bytes group,
                                         const struct bytes *words, size_t word_count,
                                         struct buffer *error) {
    struct draft draft;
    draft_init_copy(&draft, old);
    for (size_t i = 0; i < word_count; i++) {
        const struct schema_synonym synonym = {draft_keep_lower(&draft, words[i]), group};
        draft_add(&draft, &draft.synonyms, &synonym, sizeof(synonym));
    }
    return draft_finish(&draft, error);
}

const struct schema *schema_set_alias(const struct schema *old, struct bytes alias, bool is_present,
                                      struct buffer *error) {
    struct draft draft;
    draft_init_copy(&draft, old);
    buffer_clear(&draft.aliases);
    for (size_t i = 0; i < old->alias_count; i++)
        if (!bytes_equal(old->aliases[i], alias))
            buffer_append(&draft.aliases, &old->aliases[i], sizeof(alias));
    if (is_present) draft_add(&draft, &draft.aliases, &alias, sizeof(alias));
    return draft_finish(&draft, error);
}

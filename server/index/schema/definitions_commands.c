#include "server/index/schema/definitions_commands.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/base/number.h"
#include "server/index/schema/schema_internal.h"

/* A command that is being put together. */
struct line {
    const struct definitions_sink *sink;
    uint32_t db;
    struct buffer text; /* All arguments, one after the other. */
    struct buffer argv; /* struct bytes, without pointers while `text` may move. */
};

static void add(struct line *line, struct bytes argument) {
    buffer_append_bytes(&line->text, argument);
    buffer_append(&line->argv, &(struct bytes){.len = argument.len}, sizeof(argument));
}

static void add_word(struct line *line, const char *word) {
    add(line, bytes_of_text(word));
}

static void add_pair(struct line *line, const char *word, struct bytes value) {
    add_word(line, word);
    add(line, value);
}

static void add_if_given(struct line *line, const char *option, struct bytes value) {
    if (value.len > 0) add_pair(line, option, value);
}

static void add_number(struct line *line, const char *option, double value) {
    char digits[NUMBER_SHORTEST_TEXT_MAX];
    add_pair(line, option, bytes_of(digits, number_format_shortest(value, digits)));
}

static void add_list(struct line *line, const char *option, const struct bytes *texts,
                     size_t count) {
    add_number(line, option, (double)count);
    for (size_t i = 0; i < count; i++)
        add(line, texts[i]);
}

static void add_flags(struct line *line, const struct keyword *list, unsigned flags) {
    for (; list->name != NULL; list++)
        if ((flags & list->value) != 0) add_word(line, list->name);
}

/* Passes the command on, if one was begun. */
static void end_line(struct line *line) {
    struct bytes *argv = (struct bytes *)line->argv.data;
    uint32_t argc = (uint32_t)(line->argv.len / sizeof(*argv));
    for (size_t i = 0, at = 0; i < argc; at += argv[i++].len)
        argv[i].data = line->text.data + at;
    if (argc > 0) line->sink->write(line->sink->arg, line->db, argv, argc);
    buffer_deinit(&line->text);
    buffer_deinit(&line->argv);
}

static void begin_line(struct line *line, const char *command, struct bytes name) {
    char spelled[32];
    end_line(line);
    snprintf(spelled, sizeof(spelled), "%s%s", line->sink->is_for_cluster ? "_" : "", command);
    add_pair(line, spelled, name);
}

/* -- one index -- */

static void add_vector(struct line *line, const struct schema_vector *vector) {
    bool is_graph = vector->algorithm == SCHEMA_HNSW;
    add_number(line, keyword_name(schema_algorithms, vector->algorithm), is_graph ? 14 : 6);
    add_pair(line, "TYPE", bytes_of_text(keyword_name(schema_elements, vector->element)));
    add_number(line, "DIM", vector->dimensions);
    add_pair(line, "DISTANCE_METRIC", bytes_of_text(keyword_name(schema_metrics, vector->metric)));
    if (!is_graph) return;
    add_number(line, "M", vector->m);
    add_number(line, "EF_CONSTRUCTION", vector->ef_construction);
    add_number(line, "EF_RUNTIME", vector->ef_runtime);
    add_number(line, "EPSILON", vector->epsilon);
}

static void add_field(struct line *line, const struct schema *schema,
                      const struct schema_field *field) {
    const unsigned last = FIELD_SORTABLE | FIELD_UNF | FIELD_NOINDEX; // Redis needs this order.
    add(line, field->source);
    if (!bytes_equal(field->name, field->source)) add_pair(line, "AS", field->name);
    add_word(line, schema_type_name(field->type));
    if (field->type == FIELD_VECTOR) add_vector(line, &field->vector);
    if (field->weight != 1) add_number(line, "WEIGHT", field->weight);
    if (field->type == FIELD_TAG && field->separator != (schema->is_json ? 0 : ','))
        add_pair(line, "SEPARATOR", bytes_of(&field->separator, 1));
    if (field->is_case_sensitive) add_word(line, "CASESENSITIVE");
    add_flags(line, schema_field_flags, field->flags & ~last);
    add_flags(line, schema_field_flags, field->flags & last);
}

static bool looks_like_option(struct bytes source) {
    static const struct keyword others[] = {
        {"WEIGHT", 0}, {"SEPARATOR", 0}, {"CASESENSITIVE", 0}, {"PHONETIC", 0}, {0}};
    return keyword_find(schema_field_flags, source) != NULL || keyword_find(others, source) != NULL;
}

static void begin_create(struct line *line, const struct schema *schema) {
    begin_line(line, "FT._CREATEIFNX", schema->name);
    add_pair(line, "ON", bytes_of_text(schema->is_json ? "JSON" : "HASH"));
    add_list(line, "PREFIX", schema->prefixes, schema->prefix_count);
    add_if_given(line, "FILTER", schema->filter);
    if (schema->language != 0)
        add_pair(line, "LANGUAGE", bytes_of_text(schema_language_name(schema->language)));
    add_if_given(line, "LANGUAGE_FIELD", schema->language_field);
    if (schema->score != 1) add_number(line, "SCORE", schema->score);
    add_if_given(line, "SCORE_FIELD", schema->score_field);
    add_if_given(line, "PAYLOAD_FIELD", schema->payload_field);
    if (schema->has_own_stop_words)
        add_list(line, "STOPWORDS", schema->stop_words, schema->stop_word_count);
    if (schema->skips_initial_scan) add_word(line, "SKIPINITIALSCAN");
    if (schema->indexes_all) add_pair(line, "INDEXALL", BYTES_LITERAL("ENABLE"));
    add_flags(line, schema_hints, schema->hints);
    add_word(line, "SCHEMA");
}

/* A field that would be read as an option of the one before it begins a command of its own. */
static void write_fields(struct line *line, const struct schema *schema, size_t first) {
    for (size_t i = first; i < schema->field_count; i++) {
        if (i == 0) {
            begin_create(line, schema);
        } else if (i == first || looks_like_option(schema->fields[i].source)) {
            begin_line(line, "FT._ALTERIFNX", schema->name);
            add_pair(line, "SCHEMA", BYTES_LITERAL("ADD"));
        }
        add_field(line, schema, &schema->fields[i]);
    }
}

static bool has_synonym(const struct schema *schema, const struct schema_synonym *synonym) {
    return schema->synonym_count > 0 && bsearch(synonym, schema->synonyms, schema->synonym_count,
                                                sizeof(*synonym), schema_compare_synonyms) != NULL;
}

static int compare_groups(const void *a, const void *b) {
    int order = bytes_compare(((const struct schema_synonym *)a)->group,
                              ((const struct schema_synonym *)b)->group);
    return order != 0 ? order : schema_compare_synonyms(a, b);
}

static void write_synonyms(struct line *line, const struct schema *old, const struct schema *next) {
    struct buffer list = {0};
    for (size_t i = 0; i < next->synonym_count; i++)
        if (!has_synonym(old, &next->synonyms[i]))
            buffer_append(&list, &next->synonyms[i], sizeof(*next->synonyms));
    struct schema_synonym *added = (struct schema_synonym *)list.data;
    size_t count = list.len / sizeof(*added);
    if (count > 0) qsort(added, count, sizeof(*added), compare_groups);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !bytes_equal(added[i].group, added[i - 1].group)) {
            begin_line(line, "FT.SYNUPDATE", next->name);
            add(line, added[i].group);
            // Without the option, a word that is spelled like it would be taken for it.
            if (bytes_equal_text(added[i].word, "skipinitialscan"))
                add_word(line, "SKIPINITIALSCAN");
        }
        add(line, added[i].word);
    }
    buffer_deinit(&list);
}

bool definition_can_grow_into(const struct definition *old, const struct definition *next) {
    if (!definition_is_live(old) || !definition_is_live(next)) return false;
    if (old->schema->field_count > next->schema->field_count) return false;
    for (size_t i = 0; i < old->schema->synonym_count; i++)
        if (!has_synonym(next->schema, &old->schema->synonyms[i])) return false;
    struct schema shortened = *next->schema;
    shortened.field_count = old->schema->field_count;
    return schema_compute_contents_digest(&shortened) == old->schema->contents_digest;
}

/* -- The table. In these functions either definition may be NULL. -- */

static void write_removals(struct line *line, const struct definition *old,
                           const struct definition *next, const struct definitions *to) {
    if (!definition_is_live(old)) return;
    if (!definition_can_grow_into(old, next)) {
        begin_line(line, "FT._DROPINDEXIFX", old->schema->name);
        add_word(line, "_FORCEKEEPDOCS");
        return;
    }
    for (size_t i = 0; i < old->schema->alias_count; i++)
        if (definitions_find_alias(to, old->db, old->schema->aliases[i]) == NULL)
            begin_line(line, "FT._ALIASDELIFX", old->schema->aliases[i]);
}

static void write_additions(struct line *line, const struct definition *old,
                            const struct definition *next) {
    static const struct schema nothing;
    if (!definition_is_live(next)) return;
    const struct schema *kept = definition_can_grow_into(old, next) ? old->schema : &nothing;
    write_fields(line, next->schema, kept->field_count);
    write_synonyms(line, kept, next->schema);
    for (size_t i = 0; i < next->schema->alias_count; i++) {
        if (schema_has_alias(kept, next->schema->aliases[i])) continue;
        begin_line(line, "FT.ALIASUPDATE", next->schema->aliases[i]);
        add(line, next->schema->name);
    }
}

static void write_version(struct line *line, struct bytes name, const struct definition *next) {
    struct buffer alias = {0};
    buffer_append_format(&alias, DEFINITIONS_VERSION_PREFIX "%llu:",
                         next != NULL ? (unsigned long long)next->version : 0);
    buffer_append_bytes(&alias, name);
    begin_line(line, "FT._ALIASDELIFX", buffer_view(&alias));
    buffer_deinit(&alias);
}

static void add_different(struct definitions *out, const struct definitions *table,
                          const struct definitions *other) {
    struct definitions different = definitions_difference(table, other);
    struct definitions ranked = definitions_by_rank(&different);
    DEFINITIONS_EACH (item, &ranked)
        definitions_put(out, *item);
    definitions_deinit(&ranked);
    definitions_deinit(&different);
}

/* Removals free the names that additions may need. Versions come last, since every change raises one. */
void definitions_write_commands(const struct definitions *from, const struct definitions *to,
                                const struct definitions_sink *sink) {
    enum { REMOVALS, ADDITIONS, VERSIONS };
    struct definitions changed = {0};
    add_different(&changed, from, to);
    add_different(&changed, to, from);
    struct definitions ranked = definitions_by_rank(&changed);
    for (int phase = REMOVALS; phase <= VERSIONS; phase++) {
        DEFINITIONS_EACH (item, &ranked) {
            const struct definition *old = definitions_find(from, item->db, item->schema->name);
            const struct definition *next = definitions_find(to, item->db, item->schema->name);
            struct line line = {.sink = sink, .db = item->db};
            if (phase == REMOVALS) write_removals(&line, old, next, to);
            if (phase == ADDITIONS) write_additions(&line, old, next);
            if (phase == VERSIONS && sink->is_for_cluster)
                write_version(&line, item->schema->name, next);
            end_line(&line);
        }
    }
    definitions_deinit(&ranked);
    definitions_deinit(&changed);
}

bool definitions_parse_version(struct bytes alias, struct bytes *out_name, uint64_t *out_version) {
    if (!bytes_start_with(alias, DEFINITIONS_VERSION_PREFIX)) return false;
    struct bytes rest = bytes_from(alias, strlen(DEFINITIONS_VERSION_PREFIX));
    const uint8_t *colon = memchr(rest.data, ':', rest.len);
    if (colon == NULL) return false;
    struct bytes digits = bytes_of(rest.data, (size_t)(colon - rest.data));
    *out_name = bytes_from(rest, digits.len + 1);
    return number_parse_u64(digits, out_version) && *out_version <= DEFINITIONS_VERSION_MAX &&
           out_name->len <= SCHEMA_NAME_MAX;
}

bool definitions_is_command(struct bytes name) {
    static const char *const names[] = {
        "FT.CREATE",      "FT._CREATEIFNX",   "FT.ALTER",        "FT._ALTERIFNX",
        "FT.DROPINDEX",   "FT._DROPINDEXIFX", "FT.DROP",         "FT._DROPIFX",
        "FT.ALIASADD",    "FT._ALIASADDIFNX", "FT.ALIASDEL",     "FT._ALIASDELIFX",
        "FT.ALIASUPDATE", "FT.SYNUPDATE",     "FT._RESTOREIFNX", "FT._REPLACE",
    };
    if (bytes_start_with(name, "_")) name = bytes_from(name, 1);
    for (size_t i = 0; i < ARRAY_COUNT(names); i++)
        if (bytes_equal_text_nocase(name, names[i])) return true;
    return false;
}

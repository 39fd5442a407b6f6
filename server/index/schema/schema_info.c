#include "server/index/schema/schema_info.h"

#include "server/base/mem.h"
#include "server/index/schema/schema_internal.h"

void schema_reply_name(struct reply_writer *reply, struct bytes name) {
    char *text = bytes_copy_text(name);
    if (strcspn(text, "\r\n") == name.len)
        reply_simple(reply, text);
    else
        reply_bulk(reply, name);
    mem_free(text);
}

/* A map whose length is known only at its end. */
struct pairs {
    struct reply_writer *reply;
    size_t count;
};

/* Writes a pair's name. Returns the writer for its value. */
static struct reply_writer *pair(struct pairs *pairs, const char *name) {
    pairs->count++;
    reply_simple(pairs->reply, name);
    return pairs->reply;
}

static void pair_if_given(struct pairs *pairs, const char *name, struct bytes value) {
    if (value.len > 0) schema_reply_name(pair(pairs, name), value);
}

static size_t reply_flags(struct reply_writer *reply, const struct keyword *list, unsigned flags) {
    size_t count = 0;
    for (; list->name != NULL; list++) {
        if ((flags & list->value) == 0) continue;
        reply_simple(reply, list->name);
        count++;
    }
    return count;
}

static void reply_definition(const struct schema *schema, struct reply_writer *reply) {
    struct pairs pairs = {.reply = reply};
    size_t mark = reply_begin(reply);
    reply_simple(pair(&pairs, "key_type"), schema->is_json ? "JSON" : "HASH");
    reply_array(pair(&pairs, "prefixes"), schema->prefix_count);
    for (size_t i = 0; i < schema->prefix_count; i++)
        schema_reply_name(reply, schema->prefixes[i]);
    pair_if_given(&pairs, "filter", schema->filter);
    if (schema->language != 0)
        reply_simple(pair(&pairs, "default_language"), schema_language_name(schema->language));
    pair_if_given(&pairs, "language_field", schema->language_field);
    reply_double(pair(&pairs, "default_score"), schema->score);
    pair_if_given(&pairs, "score_field", schema->score_field);
    pair_if_given(&pairs, "payload_field", schema->payload_field);
    reply_simple(pair(&pairs, "indexes_all"), schema->indexes_all ? "true" : "false");
    reply_end_map(reply, mark, pairs.count);
}

static void reply_vector(const struct schema_vector *vector, struct pairs *pairs) {
    reply_simple(pair(pairs, "algorithm"), keyword_name(schema_algorithms, vector->algorithm));
    reply_simple(pair(pairs, "data_type"), keyword_name(schema_elements, vector->element));
    reply_integer(pair(pairs, "dim"), vector->dimensions);
    reply_simple(pair(pairs, "distance_metric"), keyword_name(schema_metrics, vector->metric));
    if (vector->algorithm != SCHEMA_HNSW) return;
    reply_integer(pair(pairs, "M"), vector->m);
    reply_integer(pair(pairs, "ef_construction"), vector->ef_construction);
}

static size_t reply_field_flags(const struct schema_field *field, struct reply_writer *reply) {
    if (field->is_case_sensitive) reply_simple(reply, "CASESENSITIVE");
    return field->is_case_sensitive + reply_flags(reply, schema_field_flags, field->flags);
}

static void reply_field(const struct schema_field *field, struct reply_writer *reply) {
    struct pairs pairs = {.reply = reply};
    size_t mark = reply_begin(reply);
    schema_reply_name(pair(&pairs, "identifier"), field->source);
    schema_reply_name(pair(&pairs, "attribute"), field->name);
    reply_simple(pair(&pairs, "type"), schema_type_name(field->type));
    if (field->type == FIELD_TEXT) reply_double(pair(&pairs, "WEIGHT"), field->weight);
    if (field->type == FIELD_TAG)
        schema_reply_name(pair(&pairs, "SEPARATOR"),
                          bytes_of(&field->separator, field->separator != 0));
    if (field->type == FIELD_VECTOR) reply_vector(&field->vector, &pairs);
    if (reply_is_resp3(reply)) {
        size_t flags_mark = reply_begin(pair(&pairs, "flags"));
        reply_end_array(reply, flags_mark, reply_field_flags(field, reply));
        reply_end_map(reply, mark, pairs.count);
    } else {
        reply_end_array(reply, mark, 2 * pairs.count + reply_field_flags(field, reply));
    }
}

void schema_reply_info(const struct schema *schema, struct reply_writer *reply) {
    struct pairs pairs = {.reply = reply};
    schema_reply_name(pair(&pairs, "index_name"), schema->name);
    size_t mark = reply_begin(pair(&pairs, "index_options"));
    reply_end_array(reply, mark, reply_flags(reply, schema_hints, schema->hints));
    reply_definition(schema, pair(&pairs, "index_definition"));
    reply_array(pair(&pairs, "attributes"), schema->field_count);
    for (size_t i = 0; i < schema->field_count; i++)
        reply_field(&schema->fields[i], reply);
}

void schema_reply_stop_words(const struct schema *schema, struct reply_writer *reply) {
    reply_simple(reply, "stopwords_list");
    reply_array(reply, schema->stop_word_count);
    for (size_t i = 0; i < schema->stop_word_count; i++)
        reply_bulk(reply, schema->stop_words[i]);
}

void schema_reply_synonyms(const struct schema *schema, struct reply_writer *reply) {
    size_t mark = reply_begin(reply);
    size_t word_count = 0;
    for (size_t at = 0; at < schema->synonym_count; word_count++) {
        size_t group_count = schema_count_groups(schema, at);
        reply_bulk(reply, schema->synonyms[at].word);
        reply_array(reply, group_count);
        while (group_count-- > 0)
            reply_bulk(reply, schema->synonyms[at++].group);
    }
    reply_end_map(reply, mark, word_count);
}

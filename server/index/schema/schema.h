/* The definition of a search index: which keys are its documents, and how their fields are indexed.
 *
 * A schema never changes, so any thread may read one. A change makes a new schema, in
 * which the old fields keep their positions. A schema owns all that it points to, and is freed with
 * its last reference. Flags and enumerations have the values of Redis's dump files.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

#define SCHEMA_NAME_MAX 1024u /* Bytes of an index's name. */
#define SCHEMA_FIELDS_MAX 1024u
#define SCHEMA_TEXT_FIELDS_MAX 128u
#define SCHEMA_DIMENSIONS_MAX 32768u
#define SCHEMA_LINKS_MAX 512u        /* M of HNSW. */
#define SCHEMA_CANDIDATES_MAX 65536u /* EF_CONSTRUCTION and EF_RUNTIME. */
#define SCHEMA_BYTES_MAX (4u << 20)  /* Of memory, with prefixes, stop words and synonyms. */

enum field_type {
    FIELD_TEXT = 1,
    FIELD_NUMERIC = 2,
    FIELD_GEO = 4,
    FIELD_TAG = 8,
    FIELD_VECTOR = 16,
};

enum field_flag {
    FIELD_SORTABLE = 0x1,
    FIELD_NOSTEM = 0x2,
    FIELD_NOINDEX = 0x4,
    FIELD_UNF = 0x20, /* Sorted as stored, without case folding. Also set where that is implied. */
    FIELD_WITHSUFFIXTRIE = 0x40, /* A hint. */
    FIELD_UNORDERED = 0x80,      /* The matches of the JSON path have no defined order. */
    FIELD_INDEXEMPTY = 0x100,
    FIELD_INDEXMISSING = 0x200,
};

enum schema_algorithm { SCHEMA_FLAT, SCHEMA_HNSW };
enum schema_metric { SCHEMA_L2, SCHEMA_IP, SCHEMA_COSINE };
enum schema_element {
    SCHEMA_FLOAT32,
    SCHEMA_FLOAT64,
    SCHEMA_BFLOAT16,
    SCHEMA_FLOAT16,
    SCHEMA_INT8,
    SCHEMA_UINT8,
};

struct schema_vector {
    enum schema_algorithm algorithm;
    enum schema_element element;
    enum schema_metric metric;
    uint32_t dimensions;
    bool is_multi; /* The JSON path can match several vectors. */

    /* Of HNSW, with the defaults filled in. */
    uint32_t m;
    uint32_t ef_construction;
    uint32_t ef_runtime;
    double epsilon;
};

struct schema_field {
    struct bytes name;   /* In queries. */
    struct bytes source; /* The hash field or the JSON path. */
    enum field_type type;
    unsigned flags; /* enum field_flag */

    double weight;       /* TEXT */
    unsigned text_index; /* TEXT without NOINDEX: its position among such fields. */

    char separator;         /* TAG; 0: a value is not split. */
    bool is_case_sensitive; /* TAG */

    struct schema_vector vector; /* VECTOR */
};

/* A word's membership in a group of synonyms. The word is in lower case. */
struct schema_synonym {
    struct bytes word;
    struct bytes group;
};

/* Options that FT.INFO shows and files keep, and that change nothing. */
enum schema_hint {
    SCHEMA_NOOFFSETS = 0x1,
    SCHEMA_NOFIELDS = 0x2,
    SCHEMA_NOFREQS = 0x10,
    SCHEMA_NOHL = 0x40,
    SCHEMA_MAXTEXTFIELDS = 0x80,
};

struct schema {
    struct bytes name;
    const struct bytes *aliases; /* Sorted. */
    size_t alias_count;

    uint64_t digest; /* Equal definitions have equal digests, on every node. */
    /* The same without aliases and synonyms. While it stays, an index need not be built again. */
    uint64_t contents_digest;

    bool is_json;                 /* ON JSON, and not ON HASH. */
    const struct bytes *prefixes; /* At least one, which may be empty. */
    size_t prefix_count;
    struct bytes filter; /* An expression. This and the next three are empty if not given. */
    struct bytes language_field;
    struct bytes score_field;
    struct bytes payload_field;
    double score;
    unsigned language; /* See schema_language_name. 0 is English. */

    const struct schema_field *fields;
    size_t field_count;
    size_t text_field_count; /* Of TEXT fields without NOINDEX. */

    bool has_own_stop_words;
    const struct bytes *stop_words; /* Its own or the default ones; in lower case, and sorted. */
    size_t stop_word_count;
    const struct schema_synonym *synonyms; /* Sorted by word. */
    size_t synonym_count;

    bool skips_initial_scan;
    bool indexes_all; /* INDEXALL, a hint. */
    unsigned hints;   /* enum schema_hint */
};

/* -- Making a schema. The caller gets one reference, or NULL and the text for a client in `error`. -- */

/* From the arguments of FT.CREATE, beginning with the name. The syntax of FILTER and of JSON paths is
 * left to the caller to check. */
const struct schema *schema_parse(const struct bytes *argv, size_t argc, struct buffer *error);

/* Adds the fields that follow SCHEMA ADD in FT.ALTER. `skips_known`: a field that `old` has is left
 * out, and is no error. */
const struct schema *schema_add_fields(const struct schema *old, const struct bytes *argv,
                                       size_t argc, bool skips_known, struct buffer *error);

/* Adds words to a group, as FT.SYNUPDATE does. */
const struct schema *schema_add_synonyms(const struct schema *old, struct bytes group,
                                         const struct bytes *words, size_t word_count,
                                         struct buffer *error);

/* Adds an alias, or removes it. */
const struct schema *schema_set_alias(const struct schema *old, struct bytes alias, bool is_present,
                                      struct buffer *error);

const struct schema *schema_ref(const struct schema *schema); /* Returns its argument. */
void schema_unref(const struct schema *schema);               /* NULL is fine. */

/* -- Reading it -- */

/* By the name in queries, or NULL. O(fields). */
const struct schema_field *schema_find_field(const struct schema *schema, struct bytes name);

bool schema_has_alias(const struct schema *schema, struct bytes alias);

/* Whether the key has one of the prefixes. */
bool schema_covers_key(const struct schema *schema, struct bytes key);

/* `word` is in lower case. O(log n). */
bool schema_is_stop_word(const struct schema *schema, struct bytes word);

/* Calls `visit` for each other word of each group of `word`, so twice for a word that shares two groups
 * with it. O(log n) for a word without a group, and otherwise O(n) for each group. */
void schema_visit_synonyms(const struct schema *schema, struct bytes word,
                           void (*visit)(void *arg, struct bytes synonym), void *arg);

size_t schema_vector_bytes(const struct schema_vector *vector); /* Of one vector. */

const char *schema_type_name(enum field_type type); /* Such as "TEXT". */

#define SCHEMA_LANGUAGE_COUNT 31u

/* In lower case, as libstemmer spells it. That library lacks a few of the languages. */
const char *schema_language_name(unsigned language);

/* Ignores case. False for an unknown language, and for Chinese, which needs a dictionary of words. */
bool schema_find_language(struct bytes name, unsigned *out_language);

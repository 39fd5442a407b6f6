/* Parses a JSONPath or a legacy path. Both have one grammar; they differ in the replies of commands. */
#pragma once

#include "server/types/json/json_arithmetic.h"
#include "server/types/json/json_value.h"

enum {
    JSON_PATH_BYTES_MAX = 128 << 10,
    JSON_PATH_NESTING_MAX = 64, /* Filters, parentheses, calls and prefixes inside each other. */
};

enum json_term_kind {
    /* Steps. `next` is the following step. */
    JSON_STEP_NAME,
    JSON_STEP_INDEX,
    JSON_STEP_UNION, /* `inner` is the first of its names or indexes. */
    JSON_STEP_SLICE,
    JSON_STEP_ALL,
    JSON_STEP_DESCEND,
    JSON_STEP_FILTER, /* `inner` is the test. */
    /* Tests. `inner` is the first of their tests or operands, which `next` links. */
    JSON_TEST_OR,
    JSON_TEST_AND,
    JSON_TEST_EXISTS,
    JSON_TEST_EQUAL,
    JSON_TEST_UNEQUAL,
    JSON_TEST_AT_MOST,
    JSON_TEST_AT_LEAST,
    JSON_TEST_LESS,
    JSON_TEST_GREATER,
    JSON_TEST_REGEX,
    JSON_TEST_IN,
    JSON_TEST_NOT_IN,
    JSON_TEST_SUBSET,
    JSON_TEST_ANY_OF,
    JSON_TEST_NONE_OF,
    JSON_TEST_SIZE,
    JSON_TEST_EMPTY,
    JSON_TEST_NOT,
    /* Operands that select values. `inner` is the first step. */
    JSON_OPERAND_CURRENT,
    JSON_OPERAND_ROOT,
    JSON_OPERAND_LITERAL,
    /* Operands that compute a value. `inner` is the first of their operands. */
    JSON_OPERAND_ARITHMETIC,
    JSON_OPERAND_CALL,
    JSON_OPERAND_TILDE, /* `.a~`: the member "a~" if there is one, or else the names in "a". */
};

/* Terms refer to each other by number, from 1 on; 0 is none. */
struct json_term {
    enum json_term_kind kind;
    uint32_t next;
    uint32_t inner;
    union {
        struct bytes name;
        int64_t index;
        struct {
            int64_t from, to, stride;
        } slice;
        const struct json *literal;
        enum json_operation operation;
        const struct json_function *function;
    };
};

struct json_path {
    uint32_t first; /* Its steps. Without any it is the root. */
    uint32_t last;
    uint32_t projection; /* An operand that computes the result, instead of steps; or 0. */
    bool is_ambiguous;   /* Redis's documentation does not say how it reads this text. */
    bool is_legacy;
    bool is_static;    /* Each step is one name or one index. */
    uint8_t *literals; /* With the names that had escapes. */
    struct json_buffer terms;
};

static inline void json_path_init(struct json_path *path) {
    path->literals = NULL;
    json_buffer_init(&path->terms);
}

void json_path_free_literals(struct json_path *path); /* The slow half of json_path_deinit. */

static inline void json_path_deinit(struct json_path *path) {
    if (path->literals != NULL) json_path_free_literals(path);
    json_buffer_deinit(&path->terms);
}

/* Also true for some projections, which have a $ somewhere. Only parsing tells those apart. */
static inline bool json_path_is_legacy(struct bytes text) {
    return text.len == 0 || text.data[0] != '$' ||
           (text.len > 1 && text.data[1] != '.' && text.data[1] != '[');
}

struct json_path_syntax {
    /* Names after a dot may be any UTF-8. Escapes that only valkey-json has are wrong, and so is all that
     * Redis 8.10 has added. */
    bool is_of_valkey;
    bool
        prefers_projection; /* For a text that is also a path of odd names, such as `-$.a` or `$.a~`. */
    uint64_t seed;          /* For the hashes of names in literals. */
};

/* Replaces the path, which borrows the text. False: the text is wrong at *out_offset. */
MUST_USE bool json_path_parse(struct json_path *path, struct bytes text,
                              struct json_path_syntax syntax, size_t *out_offset);

static inline struct json_term *json_path_term(const struct json_path *path, uint32_t number) {
    return (struct json_term *)path->terms.data + (number - 1);
}

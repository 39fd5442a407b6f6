#include "server/types/json/json_path.h"

enum { END = -1 };

struct parser {
    struct json_path *path;
    struct bytes text;
    size_t at;
    size_t literals_len;
    uint32_t nesting;
    bool is_of_valkey;
    bool has_failed;
};

/* Terms that `next` links. */
struct chain {
    uint32_t first;
    uint32_t last;
};

/* -- input -- */

/* Also drops the rest of the text, which ends every loop. */
static void fail(struct parser *parser) {
    parser->has_failed = true;
    parser->text.len = parser->at;
}

static int current(const struct parser *parser) {
    return parser->at < parser->text.len ? parser->text.data[parser->at] : END;
}

static inline int peek(struct parser *parser) {
    while (current(parser) == ' ')
        parser->at++;
    return current(parser);
}

static ALWAYS_INLINE bool skip(struct parser *parser, const char *token) {
    if (peek(parser) != token[0] || !bytes_start_with(bytes_from(parser->text, parser->at), token))
        return false;
    parser->at += strlen(token);
    return true;
}

static bool is_digit(int byte) {
    return byte >= '0' && byte <= '9';
}

static bool is_quote(int byte) {
    return byte == '"' || byte == '\'';
}

/* -- output -- */

static inline uint32_t add(struct parser *parser, struct json_term term) {
    struct json_buffer *terms = &parser->path->terms;
    *(struct json_term *)json_buffer_extend(terms, sizeof(term)) = term;
    if (term.kind > JSON_STEP_INDEX) parser->path->is_static = false;
    return (uint32_t)(terms->len / sizeof(term));
}

static uint32_t add_around(struct parser *parser, enum json_term_kind kind, uint32_t inner) {
    return add(parser, (struct json_term){.kind = kind, .inner = inner});
}

static void append(struct parser *parser, struct chain *chain, uint32_t term) {
    *(chain->last == 0 ? &chain->first : &json_path_term(parser->path, chain->last)->next) = term;
    chain->last = term;
}

/* Allocated once, since terms point into it. No literal takes three times the bytes of its text. */
static uint8_t *literal_room(struct parser *parser) {
    struct json_path *path = parser->path;
    if (path->literals == NULL) path->literals = mem_alloc(3 * parser->text.len + JSON_NUMBER_MAX);
    return path->literals + parser->literals_len;
}

/* -- names and numbers -- */

static struct bytes unescape(struct parser *parser, struct bytes text, int quote) {
    uint8_t *out = literal_room(parser);
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '\\' && (text.data[i + 1] == '\\' || text.data[i + 1] == quote)) {
            i++;
        } else if (text.data[i] == '\\' && parser->is_of_valkey) {
            fail(parser);
        }
        out[len++] = text.data[i];
    }
    parser->literals_len += len;
    return bytes_of(out, len);
}

static struct bytes parse_quoted(struct parser *parser) {
    int quote = peek(parser);
    size_t start = parser->at + 1;
    bool has_escapes = false;
    for (size_t at = start; is_quote(quote) && at < parser->text.len; at++) {
        if (parser->text.data[at] == '\\') {
            has_escapes = true;
            at++;
        } else if (parser->text.data[at] == quote) {
            struct bytes text = bytes_of(parser->text.data + start, at - start);
            parser->at = at + 1;
            return has_escapes ? unescape(parser, text, quote) : text;
        }
    }
    fail(parser);
    return BYTES_LITERAL("");
}

static bool is_name_byte(const struct parser *parser, uint8_t byte) {
    if ((byte | 32u) - 'a' < 26 || is_digit(byte)) return true;
    switch (byte) {
    case '-':
    case '_':
    case '`':
    case '~':
    case '+':
    case '#':
    case '%':
    case '$':
    case '^':
    case '/':
    case ':':
        return true;
    default:
        return byte >= 0x80 && parser->is_of_valkey;
    }
}

static uint32_t parse_bare_name(struct parser *parser) {
    struct bytes rest = bytes_from(parser->text, parser->at);
    size_t len = 0;
    while (len < rest.len && is_name_byte(parser, rest.data[len]))
        len++;
    parser->at += len;
    if (len == 0) fail(parser);
    return add(parser,
               (struct json_term){.kind = JSON_STEP_NAME, .name = bytes_of(rest.data, len)});
}

/* Stops growing beyond the length of any array. */
static int64_t parse_digits(struct parser *parser) {
    int64_t value = 0;
    if (!is_digit(current(parser))) fail(parser);
    for (; is_digit(current(parser)); parser->at++)
        if (value <= UINT32_MAX) value = value * 10 + (current(parser) - '0');
    return value;
}

static int64_t parse_integer(struct parser *parser) {
    return skip(parser, "-") ? -parse_digits(parser) : parse_digits(parser);
}

static int64_t parse_bound(struct parser *parser, int64_t missing) {
    return peek(parser) == ':' || peek(parser) == ']' ? missing : parse_integer(parser);
}

static struct json_number parse_number(struct parser *parser) {
    struct json_number number = {0};
    size_t start = parser->at;
    parse_integer(parser);
    if (current(parser) == '.') {
        parser->at++;
        parse_digits(parser);
    }
    if (!parser->has_failed &&
        !json_number_parse(bytes_of(parser->text.data + start, parser->at - start), &number))
        fail(parser);
    return number;
}

/* -- filters -- */

static void parse_steps(struct parser *parser, struct chain *steps);
static uint32_t parse_test(struct parser *parser);

static uint32_t parse_literal(struct parser *parser) {
    uint8_t *out = literal_room(parser);
    if (is_quote(peek(parser))) {
        struct bytes text = parse_quoted(parser);
        out = literal_room(parser);
        bytes_put(out + json_put_head(out, JSON_STRING, text.len), text);
    } else if (skip(parser, "true")) {
        *out = JSON_TAG_TRUE;
    } else if (skip(parser, "false")) {
        *out = JSON_TAG_FALSE;
    } else if (skip(parser, "null")) {
        *out = JSON_TAG_NULL;
    } else {
        json_put_number(out, parse_number(parser));
    }
    parser->literals_len += json_size(json_at(out));
    return add(parser, (struct json_term){.kind = JSON_OPERAND_LITERAL, .literal = json_at(out)});
}

static uint32_t parse_operand(struct parser *parser) {
    bool is_current = skip(parser, "@");
    if (!is_current && !skip(parser, "$")) return parse_literal(parser);
    struct chain steps = {0};
    parse_steps(parser, &steps);
    return add_around(parser, is_current ? JSON_OPERAND_CURRENT : JSON_OPERAND_ROOT, steps.first);
}

static uint32_t parse_comparison(struct parser *parser) {
    static const char *const operators[] = {
        "==", "!=", "<=", ">=", "<", ">", "=~"}; // As in the enum.
    if (skip(parser, "(")) {
        uint32_t test = parse_test(parser);
        if (!skip(parser, ")")) fail(parser);
        return test;
    }
    struct chain operands = {0};
    append(parser, &operands, parse_operand(parser));
    for (unsigned i = 0; i < ARRAY_COUNT(operators); i++) {
        if (!skip(parser, operators[i])) continue;
        append(parser, &operands, parse_operand(parser));
        return add_around(parser, JSON_TEST_EQUAL + i, operands.first);
    }
    return add_around(parser, JSON_TEST_EXISTS, operands.first);
}

static uint32_t parse_junction(struct parser *parser, enum json_term_kind kind) {
    struct chain tests = {0};
    do {
        append(parser, &tests,
               kind == JSON_TEST_OR ? parse_junction(parser, JSON_TEST_AND)
                                    : parse_comparison(parser));
    } while (skip(parser, kind == JSON_TEST_OR ? "||" : "&&"));
    return tests.first == tests.last ? tests.first : add_around(parser, kind, tests.first);
}

static uint32_t parse_test(struct parser *parser) {
    if (++parser->nesting > JSON_PATH_NESTING_MAX) fail(parser);
    uint32_t test = parse_junction(parser, JSON_TEST_OR);
    parser->nesting--;
    return test;
}

/* -- steps -- */

/* After the first colon. */
static uint32_t parse_slice(struct parser *parser, int64_t from) {
    int64_t to = parse_bound(parser, UINT32_MAX);
    int64_t stride = skip(parser, ":") ? parse_bound(parser, 1) : 1;
    if (stride <= 0) fail(parser);
    return add(parser, (struct json_term){.kind = JSON_STEP_SLICE, .slice = {from, to, stride}});
}

static uint32_t parse_in_brackets(struct parser *parser) {
    if (skip(parser, "*")) return add_around(parser, JSON_STEP_ALL, 0);
    if (skip(parser, "?")) return add_around(parser, JSON_STEP_FILTER, parse_test(parser));
    if (skip(parser, ":")) return parse_slice(parser, 0);
    struct json_term term = {.kind = is_quote(peek(parser)) ? JSON_STEP_NAME : JSON_STEP_INDEX};
    struct chain list = {0};
    do {
        if (term.kind == JSON_STEP_NAME) {
            term.name = parse_quoted(parser);
        } else {
            term.index = parse_integer(parser);
            if (list.first == 0 && skip(parser, ":")) return parse_slice(parser, term.index);
        }
        append(parser, &list, add(parser, term));
    } while (skip(parser, ","));
    return list.first == list.last ? list.first : add_around(parser, JSON_STEP_UNION, list.first);
}

/* After its dots, if it has any. */
static uint32_t parse_step(struct parser *parser) {
    if (skip(parser, "*")) return add_around(parser, JSON_STEP_ALL, 0);
    if (!skip(parser, "[")) return parse_bare_name(parser);
    uint32_t step = parse_in_brackets(parser);
    if (!skip(parser, "]")) fail(parser);
    return step;
}

static void parse_steps(struct parser *parser, struct chain *steps) {
    while (peek(parser) == '[' || skip(parser, ".")) {
        if (current(parser) == '.') {
            parser->at++;
            append(parser, steps, add_around(parser, JSON_STEP_DESCEND, 0));
        }
        append(parser, steps, parse_step(parser));
    }
}

bool json_path_parse(struct json_path *path, struct bytes text, bool is_of_valkey,
                     size_t *out_offset) {
    json_path_deinit(path);
    json_path_init(path);
    path->is_legacy = json_path_is_legacy(text);
    path->is_static = true;
    struct parser parser = {.path = path, .text = text, .is_of_valkey = is_of_valkey};
    struct chain steps = {0};
    if (!path->is_legacy || bytes_equal_text(text, ".")) {
        parser.at = 1;
    } else if (current(&parser) != '.') {
        append(&parser, &steps, parse_step(&parser));
    }
    parse_steps(&parser, &steps);
    path->first = steps.first;
    path->last = steps.last;
    *out_offset = parser.at;
    return !parser.has_failed && parser.at == text.len;
}

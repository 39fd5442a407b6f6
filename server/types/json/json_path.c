#include "server/types/json/json_path.h"

#include "server/types/json/json_builder.h"
#include "server/types/json/json_functions.h"
#include "server/types/json/json_node.h"

enum { END = -1 };

struct parser {
    struct json_path *path;
    struct bytes text;
    size_t at;
    size_t literals_len;
    uint32_t nesting;
    uint32_t filter_depth;
    struct json_path_syntax syntax;
    bool has_root;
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

/* For syntax that came with Redis 8.10. */
static void note_extension(struct parser *parser) {
    if (parser->syntax.is_of_valkey) fail(parser);
}

static void descend(struct parser *parser) {
    if (++parser->nesting > JSON_PATH_NESTING_MAX) fail(parser);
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

static void expect(struct parser *parser, const char *token) {
    if (!skip(parser, token)) fail(parser);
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
        } else if (text.data[i] == '\\' && parser->syntax.is_of_valkey) {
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
        return byte >= 0x80 && parser->syntax.is_of_valkey;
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
    if ((current(parser) | 32) == 'e') {
        parser->at++;
        note_extension(parser);
        if (current(parser) == '+' || current(parser) == '-') parser->at++;
        parse_digits(parser);
    }
    if (!parser->has_failed &&
        !json_number_parse(bytes_of(parser->text.data + start, parser->at - start), &number))
        fail(parser);
    return number;
}

/* -- literals -- */

static void parse_plain_scalar(struct parser *parser, uint8_t out[static JSON_NUMBER_MAX]) {
    *out = skip(parser, "true")    ? JSON_TAG_TRUE
           : skip(parser, "false") ? JSON_TAG_FALSE
           : skip(parser, "null")  ? JSON_TAG_NULL
                                   : 0;
    if (*out == 0) json_put_number(out, parse_number(parser));
}

/* As JSON, but with the quotes and escapes of paths. */
static void build_value(struct parser *parser, struct json_builder *builder) {
    bool is_object = skip(parser, "{");
    if (is_object || skip(parser, "[")) {
        const char *bracket = is_object ? "}" : "]";
        if (!json_builder_open(builder, is_object ? JSON_OBJECT : JSON_ARRAY)) fail(parser);
        for (bool has_entry = peek(parser) != *bracket; has_entry; has_entry = skip(parser, ",")) {
            if (is_object) json_builder_add_name(builder, parse_quoted(parser));
            if (is_object) expect(parser, ":");
            build_value(parser, builder);
        }
        expect(parser, bracket);
        if (parser->has_failed || !json_builder_close(builder)) fail(parser);
    } else if (is_quote(peek(parser))) {
        json_builder_add_string(builder, parse_quoted(parser));
    } else {
        uint8_t *scalar = json_buffer_reserve(&builder->values, JSON_NUMBER_MAX);
        parse_plain_scalar(parser, scalar);
        builder->values.len += json_size(json_at(scalar));
    }
}

static NOINLINE void parse_container(struct parser *parser, uint8_t *out) {
    size_t literals_len = parser->literals_len;
    struct json_builder builder;
    json_builder_init(&builder, parser->syntax.seed, JSON_DEPTH_MAX);
    note_extension(parser);
    build_value(parser, &builder);
    // Only a literal with escapes adds to the length.
    if (parser->literals_len > literals_len) parser->path->is_ambiguous = true;
    parser->literals_len = literals_len;
    *out = JSON_TAG_NULL;
    if (!parser->has_failed) {
        bytes_put(out, json_buffer_view(&builder.values));
        builder.values.len = 0;
    }
    json_builder_deinit(&builder);
}

static uint32_t parse_literal(struct parser *parser) {
    uint8_t *out = literal_room(parser);
    if (is_quote(peek(parser))) {
        struct bytes text = parse_quoted(parser);
        out = literal_room(parser);
        bytes_put(out + json_put_head(out, JSON_STRING, text.len), text);
    } else if (peek(parser) == '[' || peek(parser) == '{') {
        parse_container(parser, out);
    } else {
        parse_plain_scalar(parser, out);
    }
    parser->literals_len += json_size(json_at(out));
    return add(parser, (struct json_term){.kind = JSON_OPERAND_LITERAL, .literal = json_at(out)});
}

void json_path_free_literals(struct json_path *path) {
    for (uint32_t i = 1; i <= path->terms.len / sizeof(struct json_term); i++)
        if (json_path_term(path, i)->kind == JSON_OPERAND_LITERAL)
            json_release(json_bytes(json_path_term(path, i)->literal));
    mem_free(path->literals);
}

/* -- expressions. Parentheses may hold a test or an operand, so each function may return either. -- */

static void parse_steps(struct parser *parser, struct chain *steps);
static uint32_t parse_expression(struct parser *parser);

static bool is_operand(const struct parser *parser, uint32_t term) {
    return json_path_term(parser->path, term)->kind >= JSON_OPERAND_CURRENT;
}

static uint32_t as_test(struct parser *parser, uint32_t term) {
    return is_operand(parser, term) ? add_around(parser, JSON_TEST_EXISTS, term) : term;
}

static uint32_t as_operand(struct parser *parser, uint32_t term) {
    if (!is_operand(parser, term)) fail(parser);
    return term;
}

static uint32_t add_binary(struct parser *parser, struct json_term term, uint32_t left,
                           uint32_t right) {
    term.inner = as_operand(parser, left);
    json_path_term(parser->path, left)->next = as_operand(parser, right);
    return add(parser, term);
}

static uint32_t add_call(struct parser *parser, struct bytes name, uint32_t arguments) {
    const struct json_function *function = json_function_find(name);
    note_extension(parser);
    if (function == NULL) fail(parser);
    return add(parser, (struct json_term){
                           .kind = JSON_OPERAND_CALL, .inner = arguments, .function = function});
}

/* The length of the name, if a call begins here; else 0. */
static size_t call_name_len(const struct parser *parser) {
    struct bytes rest = bytes_from(parser->text, parser->at);
    size_t len = 0;
    while (len < rest.len && rest.data[len] >= 'a' && rest.data[len] <= 'z')
        len++;
    return len < rest.len && rest.data[len] == '(' ? len : 0;
}

/* `receiver` is the operand before the dot, or 0. */
static uint32_t parse_call(struct parser *parser, uint32_t receiver) {
    struct bytes name = bytes_of(parser->text.data + parser->at, call_name_len(parser));
    struct chain arguments = {receiver, receiver};
    parser->at += name.len;
    expect(parser, "(");
    for (bool has_more = peek(parser) != ')'; has_more; has_more = skip(parser, ","))
        append(parser, &arguments, as_operand(parser, parse_expression(parser)));
    expect(parser, ")");
    return add_call(parser, name, arguments.first);
}

/* Whether the steps, which were just parsed, end in a bare name with a tilde. */
static bool ends_in_tilde(const struct parser *parser, struct chain steps) {
    if (steps.last == 0 || parser->has_failed || parser->syntax.is_of_valkey) return false;
    size_t end = parser->at;
    while (parser->text.data[end - 1] == ' ')
        end--;
    return parser->text.data[end - 1] == '~';
}

/* A copy of the steps, without the last byte of the last name. */
static uint32_t strip_tilde(struct parser *parser, struct chain steps) {
    struct chain copy = {0};
    for (uint32_t step = steps.first; step != 0; step = json_path_term(parser->path, step)->next)
        append(parser, &copy, add(parser, *json_path_term(parser->path, step)));
    json_path_term(parser->path, copy.last)->name.len--;
    return copy.first;
}

/* After @ or $. */
static uint32_t parse_query(struct parser *parser, enum json_term_kind kind) {
    struct chain steps = {0};
    parser->has_root = true;
    parse_steps(parser, &steps);
    uint32_t query = add_around(parser, kind, steps.first);
    bool is_in_name = ends_in_tilde(parser, steps);
    if (!is_in_name && !skip(parser, "~")) return query;
    if (peek(parser) == '.') fail(parser);
    if (!is_in_name) return add_call(parser, BYTES_LITERAL("keys"), query);
    uint32_t keys = add_call(parser, BYTES_LITERAL("keys"),
                             add_around(parser, kind, strip_tilde(parser, steps)));
    parser->path->is_ambiguous = true; // The meaning depends on Redis's version.
    return add_binary(parser, (struct json_term){.kind = JSON_OPERAND_TILDE}, query, keys);
}

static uint32_t parse_primary(struct parser *parser) {
    if (parser->filter_depth > 0 && skip(parser, "@"))
        return parse_query(parser, JSON_OPERAND_CURRENT);
    if (skip(parser, "$")) return parse_query(parser, JSON_OPERAND_ROOT);
    if (!skip(parser, "("))
        return call_name_len(parser) > 0 ? parse_call(parser, 0) : parse_literal(parser);
    uint32_t term = parse_expression(parser);
    expect(parser, ")");
    return term;
}

static uint32_t parse_factor(struct parser *parser) {
    int sign = peek(parser);
    struct bytes rest = bytes_from(parser->text, parser->at);
    if (sign == '+' || (sign == '-' && rest.len > 1 && !is_digit(rest.data[1]))) {
        parser->at++;
        descend(parser);
        uint32_t operand = as_operand(parser, parse_factor(parser));
        parser->nesting--;
        return add_call(parser, bytes_of(rest.data, 1), operand);
    }
    uint32_t term = parse_primary(parser);
    while (skip(parser, "."))
        term = parse_call(parser, as_operand(parser, term));
    return term;
}

/* A sum of products, or a product of factors. */
static uint32_t parse_arithmetic(struct parser *parser, bool is_sum) {
    static const char symbols[] = {'+', '-', '*', '/', '%'}; // As in enum json_operation.
    struct json_term term = {.kind = JSON_OPERAND_ARITHMETIC};
    for (uint32_t left = 0;;) {
        uint32_t right = is_sum ? parse_arithmetic(parser, false) : parse_factor(parser);
        left = left == 0 ? right : add_binary(parser, term, left, right);
        const char *symbol = memchr(symbols, peek(parser), sizeof(symbols));
        if (symbol == NULL || is_sum != (symbol - symbols <= JSON_SUBTRACT)) return left;
        term.operation = (enum json_operation)(symbol - symbols);
        parser->at++;
        note_extension(parser);
    }
}

static uint32_t parse_comparison(struct parser *parser) {
    static const struct {
        const char *text;
        enum json_term_kind kind;
    } operators[] = {
        {"==", JSON_TEST_EQUAL},        {"!=", JSON_TEST_UNEQUAL},   {"<=", JSON_TEST_AT_MOST},
        {">=", JSON_TEST_AT_LEAST},     {"<", JSON_TEST_LESS},       {">", JSON_TEST_GREATER},
        {"=~", JSON_TEST_REGEX},        {"in", JSON_TEST_IN},        {"nin", JSON_TEST_NOT_IN},
        {"subsetof", JSON_TEST_SUBSET}, {"anyof", JSON_TEST_ANY_OF}, {"noneof", JSON_TEST_NONE_OF},
        {"sizeof", JSON_TEST_SIZE},     {"size", JSON_TEST_SIZE},    {"empty", JSON_TEST_EMPTY},
    };
    size_t negations = 0;
    for (; skip(parser, "!"); negations++)
        note_extension(parser);
    uint32_t term = parse_arithmetic(parser, true);
    for (size_t i = 0; i < ARRAY_COUNT(operators); i++) {
        if (!skip(parser, operators[i].text)) continue;
        if (operators[i].kind > JSON_TEST_REGEX) note_extension(parser);
        term = add_binary(parser, (struct json_term){.kind = operators[i].kind}, term,
                          parse_arithmetic(parser, true));
        break;
    }
    if (negations > 0) term = as_test(parser, term);
    return negations % 2 == 0 ? term : add_around(parser, JSON_TEST_NOT, term);
}

static uint32_t parse_junction(struct parser *parser, enum json_term_kind kind) {
    struct chain tests = {0};
    for (bool has_more = true; has_more;) {
        uint32_t term =
            kind == JSON_TEST_OR ? parse_junction(parser, JSON_TEST_AND) : parse_comparison(parser);
        has_more = skip(parser, kind == JSON_TEST_OR ? "||" : "&&");
        if (!has_more && tests.first == 0) return term;
        append(parser, &tests, as_test(parser, term));
    }
    return add_around(parser, kind, tests.first);
}

static uint32_t parse_expression(struct parser *parser) {
    descend(parser);
    uint32_t term = parse_junction(parser, JSON_TEST_OR);
    parser->nesting--;
    return term;
}

static uint32_t parse_test(struct parser *parser) {
    parser->filter_depth++;
    uint32_t test = as_test(parser, parse_expression(parser));
    parser->filter_depth--;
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
        } else if (parser->nesting > 0 && call_name_len(parser) > 0) {
            parser->at--; // The dot begins a call.
            return;
        }
        append(parser, steps, parse_step(parser));
    }
}

/* -- the whole text -- */

static inline struct parser begin(struct json_path *path, struct bytes text,
                                  struct json_path_syntax syntax) {
    json_path_deinit(path);
    json_path_init(path);
    path->first = path->last = path->projection = 0;
    path->is_ambiguous = path->is_legacy = false;
    path->is_static = true;
    return (struct parser){.path = path, .text = text, .syntax = syntax};
}

/* A projection, or a path in parentheses. */
static NOINLINE bool parse_as_expression(struct json_path *path, struct bytes text,
                                         struct json_path_syntax syntax, size_t *inout_offset) {
    struct parser parser = begin(path, text, syntax);
    note_extension(&parser);
    uint32_t term = as_operand(&parser, parse_expression(&parser));
    if (parser.at > *inout_offset) *inout_offset = parser.at;
    if (parser.has_failed || parser.at < text.len || !parser.has_root) return false;
    path->is_static = json_path_term(path, term)->kind == JSON_OPERAND_ROOT;
    if (!path->is_static) {
        path->projection = term;
        return true;
    }
    path->first = json_path_term(path, term)->inner;
    for (uint32_t step = path->first; step != 0; step = json_path_term(path, step)->next) {
        path->last = step;
        if (json_path_term(path, step)->kind > JSON_STEP_INDEX) path->is_static = false;
    }
    return true;
}

/* Whether a text is a projection although its operator could be part of a name. */
static bool has_operator_in_name(struct bytes text) {
    if (text.len < 2) return false;
    if (text.data[0] == '-' || text.data[0] == '+')
        return !json_path_is_legacy(bytes_from(text, 1));
    return text.data[text.len - 1] == '~' &&
           !json_path_is_legacy(bytes_of(text.data, text.len - 1));
}

bool json_path_parse(struct json_path *path, struct bytes text, struct json_path_syntax syntax,
                     size_t *out_offset) {
    *out_offset = 0;
    if (syntax.prefers_projection && has_operator_in_name(text))
        return parse_as_expression(path, text, syntax, out_offset);
    struct parser parser = begin(path, text, syntax);
    struct chain steps = {0};
    path->is_legacy = json_path_is_legacy(text);
    if (!path->is_legacy || bytes_equal_text(text, ".")) {
        parser.at = 1;
    } else if (current(&parser) != '.') {
        append(&parser, &steps, parse_step(&parser));
    }
    parse_steps(&parser, &steps);
    path->first = steps.first;
    path->last = steps.last;
    *out_offset = parser.at;
    return (!parser.has_failed && parser.at == text.len) ||
           parse_as_expression(path, text, syntax, out_offset);
}

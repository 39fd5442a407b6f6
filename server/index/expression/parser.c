/* Parses an expression by recursive descent, with one level for each precedence. */
#include <ctype.h>
#include <math.h>

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/index/expression/expression_internal.h"

enum level { LEVEL_OR, LEVEL_AND, LEVEL_COMPARISON, LEVEL_SUM, LEVEL_PRODUCT, LEVEL_POWER };

static const struct {
    char text[3];
    enum level level;
} infixes[] = {
    [INFIX_OR] = {"||", LEVEL_OR},
    [INFIX_AND] = {"&&", LEVEL_AND},
    [INFIX_EQUAL] = {"==", LEVEL_COMPARISON},
    [INFIX_UNEQUAL] = {"!=", LEVEL_COMPARISON},
    [INFIX_AT_MOST] = {"<=", LEVEL_COMPARISON},
    [INFIX_AT_LEAST] = {">=", LEVEL_COMPARISON},
    [INFIX_LESS] = {"<", LEVEL_COMPARISON},
    [INFIX_GREATER] = {">", LEVEL_COMPARISON},
    [INFIX_PLUS] = {"+", LEVEL_SUM},
    [INFIX_MINUS] = {"-", LEVEL_SUM},
    [INFIX_TIMES] = {"*", LEVEL_PRODUCT},
    [INFIX_DIVIDE] = {"/", LEVEL_PRODUCT},
    [INFIX_MODULO] = {"%", LEVEL_PRODUCT},
    [INFIX_POWER] = {"^", LEVEL_POWER},
};

struct parser {
    struct expression *expression;
    struct bytes text;
    size_t at;
    unsigned depth;
    struct buffer *error;
    bool has_failed;
};

/* Records the first failure, and skips to the end of the text, where every loop stops. */
static PRINTF_LIKE(2, 3) struct term fail(struct parser *parser, const char *format, ...) {
    if (!parser->has_failed) {
        va_list args;
        va_start(args, format);
        buffer_append_format(parser->error,
                             "Syntax error at offset %zu of the expression: ", parser->at);
        buffer_append_format_list(parser->error, format, args);
        va_end(args);
    }
    parser->has_failed = true;
    parser->at = parser->text.len;
    return (struct term){0};
}

/* -- tokens -- */

static int peek(const struct parser *parser) {
    return parser->at < parser->text.len ? parser->text.data[parser->at] : 0;
}

static void skip_blanks(struct parser *parser) {
    while (isspace(peek(parser)))
        parser->at++;
}

static bool take(struct parser *parser, const char *token) {
    skip_blanks(parser);
    if (!bytes_start_with(bytes_from(parser->text, parser->at), token)) return false;
    parser->at += strlen(token);
    return true;
}

static void expect(struct parser *parser, const char *token) {
    if (!take(parser, token)) fail(parser, "expected %s", token);
}

static bool take_infix(struct parser *parser, enum level level, enum infix *out) {
    for (enum infix infix = 0; infix < ARRAY_COUNT(infixes); infix++) {
        *out = infix;
        if (infixes[infix].level == level && take(parser, infixes[infix].text)) return true;
    }
    return false;
}

static void skip_character(struct parser *parser) {
    parser->at = min_u64(parser->at + (peek(parser) == '\\' ? 2 : 1), parser->text.len);
}

/* Copies the text read since `start`, without the backslashes before punctuation and blanks. */
static struct bytes unescape(struct parser *parser, size_t start) {
    const uint8_t *text = parser->text.data;
    uint8_t *copy = arena_alloc(&parser->expression->arena, parser->at - start);
    size_t len = 0;
    for (size_t i = start; i < parser->at; i++) {
        if (text[i] == '\\' && i + 1 < parser->at && (ispunct(text[i + 1]) || isspace(text[i + 1])))
            i++;
        copy[len++] = text[i];
    }
    return bytes_of(copy, len);
}

static bool is_of_name(int c) {
    return isalnum(c) || c >= 0x80 || c == '_' || c == '.' || c == '$' || c == '\\';
}

static struct bytes take_name(struct parser *parser) {
    size_t start = parser->at;
    while (is_of_name(peek(parser)))
        skip_character(parser);
    return unescape(parser, start);
}

/* -- terms -- */

static struct term parse_nested(struct parser *parser, enum level level);

static struct term constant(struct value value) {
    return (struct term){.kind = TERM_CONSTANT, .constant = value};
}

static void add_operand(struct parser *parser, struct term *term, struct term operand) {
    term->operands = arena_extend(&parser->expression->arena, term->operands, term->operand_count,
                                  sizeof(operand));
    term->operands[term->operand_count++] = operand;
}

static struct term wrap(struct parser *parser, enum term_kind kind, struct term operand) {
    struct term term = {.kind = kind};
    add_operand(parser, &term, operand);
    return term;
}

static struct term parse_number(struct parser *parser) {
    size_t start = parser->at;
    while (isalnum(peek(parser)) || peek(parser) == '.') {
        bool is_exponent = tolower(peek(parser)) == 'e';
        parser->at++;
        if (is_exponent && (peek(parser) == '+' || peek(parser) == '-')) parser->at++;
    }
    double number;
    if (number_parse_double(bytes_part(parser->text, start, parser->at - start), &number))
        return constant(value_of_number(number));
    parser->at = start;
    return fail(parser, "not a valid number");
}

static struct term parse_text(struct parser *parser, const char *quote) {
    size_t start = parser->at;
    while (parser->at < parser->text.len && peek(parser) != *quote)
        skip_character(parser);
    struct bytes text = unescape(parser, start);
    expect(parser, quote);
    return constant(value_of_text(text));
}

static struct term parse_field(struct parser *parser) {
    struct expression *expression = parser->expression;
    struct bytes name = take_name(parser);
    if (name.len == 0) return fail(parser, "expected the name of a field");
    size_t index = 0;
    while (index < expression->field_count && !bytes_equal(expression->fields[index], name))
        index++;
    if (index == EXPRESSION_FIELDS_MAX)
        return fail(parser, "more than %u fields", EXPRESSION_FIELDS_MAX);
    if (index == expression->field_count) {
        expression->fields =
            arena_extend(&expression->arena, expression->fields, index, sizeof(name));
        expression->fields[expression->field_count++] = name;
    }
    return (struct term){.kind = TERM_FIELD, .field_index = index};
}

static struct term parse_call(struct parser *parser, const struct expression_function *function) {
    struct term call = {.kind = function->kind, .function = function};
    expect(parser, "(");
    do {
        add_operand(parser, &call, parse_nested(parser, LEVEL_OR));
    } while (take(parser, ","));
    if (call.operand_count < function->argc_min || call.operand_count > function->argc_max)
        return fail(parser, "wrong number of arguments for the function '%s'", function->name);
    expect(parser, ")");
    return call;
}

static struct term parse_word(struct parser *parser) {
    size_t start = parser->at;
    struct bytes word = take_name(parser);
    if (bytes_equal_text_nocase(word, "null")) return constant(value_null());
    if (bytes_equal_text_nocase(word, "inf")) return constant(value_of_number(INFINITY));
    const struct expression_function *function = expression_find_function(word);
    if (function != NULL) return parse_call(parser, function);

    bool is_call = take(parser, "(");
    parser->at = start;
    if (!is_call) return fail(parser, "expected a number, a quoted text, a @field or a function");
    if (bytes_equal_text_nocase(word, "matched_terms"))
        return fail(parser, "the function matched_terms is not supported");
    return fail(parser, "unknown function name '%.*s'", BYTES_PRINTED(word));
}

static struct term parse_unsigned(struct parser *parser) {
    if (take(parser, "(")) {
        struct term inner = parse_nested(parser, LEVEL_OR);
        expect(parser, ")");
        return inner;
    }
    if (take(parser, "!")) return wrap(parser, TERM_NOT, parse_nested(parser, LEVEL_COMPARISON));
    if (take(parser, "@")) return parse_field(parser);
    if (take(parser, "'")) return parse_text(parser, "'");
    if (take(parser, "\"")) return parse_text(parser, "\"");
    return isdigit(peek(parser)) || peek(parser) == '.' ? parse_number(parser) : parse_word(parser);
}

static struct term parse_signed(struct parser *parser) {
    if (take(parser, "-")) return wrap(parser, TERM_NEGATE, parse_unsigned(parser));
    take(parser, "+");
    return parse_unsigned(parser);
}

static struct term parse_level(struct parser *parser, enum level level) {
    struct term first =
        level == LEVEL_POWER ? parse_signed(parser) : parse_level(parser, level + 1);
    enum infix infix;
    if (!take_infix(parser, level, &infix)) return first;
    struct term chain = wrap(parser, TERM_CHAIN, first);
    do {
        // Powers group from the right.
        struct term next =
            level == LEVEL_POWER ? parse_nested(parser, level) : parse_level(parser, level + 1);
        next.infix = infix;
        add_operand(parser, &chain, next);
    } while (level != LEVEL_COMPARISON && take_infix(parser, level, &infix));
    return chain;
}

static struct term parse_nested(struct parser *parser, enum level level) {
    if (parser->depth == EXPRESSION_DEPTH_MAX)
        return fail(parser, "nested more than %u deep", EXPRESSION_DEPTH_MAX);
    parser->depth++;
    struct term term = parse_level(parser, level);
    parser->depth--;
    return term;
}

struct expression *expression_parse(struct bytes text, struct buffer *error) {
    if (text.len > EXPRESSION_BYTES_MAX) {
        buffer_append_format(error, "The expression is longer than %u bytes", EXPRESSION_BYTES_MAX);
        return NULL;
    }
    struct expression *expression = mem_alloc_zero(sizeof(*expression));
    struct parser parser = {.expression = expression, .text = text, .error = error};
    expression->root = parse_level(&parser, LEVEL_OR);
    if (parser.at < text.len) fail(&parser, "expected the end");
    if (!parser.has_failed) return expression;
    expression_destroy(expression);
    return NULL;
}

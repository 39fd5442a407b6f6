#include "server/types/vectorset/filter.h"

#include <math.h>

#include "server/base/mem.h"
#include "server/types/vectorset/attributes.h"

enum kind { KIND_VALUE, KIND_FIELD, KIND_LIST, KIND_OPEN, KIND_CLOSE, KIND_OPERATOR };

enum operation {
    OPERATION_OR,
    OPERATION_AND,
    OPERATION_NOT,
    OPERATION_EQUAL,
    OPERATION_DIFFERENT,
    OPERATION_GREATER,
    OPERATION_GREATER_OR_EQUAL,
    OPERATION_LESS,
    OPERATION_LESS_OR_EQUAL,
    OPERATION_IN,
    OPERATION_ADD,
    OPERATION_SUBTRACT,
    OPERATION_MULTIPLY,
    OPERATION_DIVIDE,
    OPERATION_REMAINDER,
    OPERATION_POWER,
};

struct token {
    struct attribute value; /* KIND_VALUE; `text` is the name of a field. */
    uint32_t first;         /* KIND_LIST: its items in `items`. */
    uint32_t count;
    uint8_t kind;
    uint8_t operation;
    uint8_t strength;
};

struct filter {
    struct token *program; /* In the order of evaluation: operands, then their operator. */
    uint32_t program_len;
    struct attribute *items; /* Of all lists. */
    uint32_t item_count;
    struct token *stack; /* While it is made: operators; then values. */
};

/* -- words -- */

/* Those that begin as others do stand behind these. */
static const struct operator_word {
    const char *word;
    uint8_t operation;
    uint8_t strength;
} operator_words[] = {
    {"||", OPERATION_OR, 0},
    {"or", OPERATION_OR, 0},
    {"&&", OPERATION_AND, 1},
    {"and", OPERATION_AND, 1},
    {"==", OPERATION_EQUAL, 2},
    {"!=", OPERATION_DIFFERENT, 2},
    {">=", OPERATION_GREATER_OR_EQUAL, 2},
    {">", OPERATION_GREATER, 2},
    {"<=", OPERATION_LESS_OR_EQUAL, 2},
    {"<", OPERATION_LESS, 2},
    {"in", OPERATION_IN, 2},
    {"+", OPERATION_ADD, 3},
    {"-", OPERATION_SUBTRACT, 3},
    {"**", OPERATION_POWER, 5},
    {"*", OPERATION_MULTIPLY, 4},
    {"/", OPERATION_DIVIDE, 4},
    {"%", OPERATION_REMAINDER, 4},
    {"!", OPERATION_NOT, 6},
    {"not", OPERATION_NOT, 6},
};

struct reader {
    struct bytes left;
    struct filter *filter;
    bool has_operand; /* The last token ends an operand, so a minus is an operator. */
};

static bool is_digit(uint8_t byte) {
    return byte >= '0' && byte <= '9';
}

static bool is_letter(uint8_t byte) {
    uint8_t lower = byte | 0x20;
    return lower >= 'a' && lower <= 'z';
}

static bool is_of_operator(uint8_t byte) {
    return is_letter(byte) || (byte != 0 && strchr("+-*%/!()<>=|&", byte) != NULL);
}

static void skip_spaces(struct bytes *text) {
    while (text->len > 0 &&
           (text->data[0] == ' ' || (text->data[0] >= '\t' && text->data[0] <= '\r')))
        *text = bytes_from(*text, 1);
}

static size_t run_of(struct bytes text, bool (*belongs)(uint8_t byte)) {
    size_t len = 0;
    while (len < text.len && belongs(text.data[len]))
        len++;
    return len;
}

static bool is_of_number(uint8_t byte) {
    return is_digit(byte) || byte == '.' || byte == 'e' || byte == 'E';
}

static bool is_of_field(uint8_t byte) {
    return is_digit(byte) || is_letter(byte) || byte == '_' || byte == '-';
}

static bool begins_number(struct bytes text, bool may_be_negative) {
    if (text.len == 0) return false;
    return is_digit(text.data[0]) ||
           (may_be_negative && text.data[0] == '-' && text.len > 1 && is_digit(text.data[1]));
}

/* The whole run of digits must be a number. */
static bool read_number(struct bytes *text, struct attribute *out) {
    size_t sign = text->data[0] == '-';
    size_t len = sign + run_of(bytes_from(*text, sign), is_of_number);
    struct bytes word = bytes_of(text->data, len);
    *out = (struct attribute){.kind = ATTRIBUTE_NUMBER};
    *text = bytes_from(*text, len);
    return attribute_number(word, &out->number) == len;
}

static bool read_text(struct bytes *text, struct attribute *out) {
    uint8_t quote = text->data[0];
    size_t at = 1;
    while (at < text->len && text->data[at] != quote)
        at += text->data[at] == '\\' ? 2 : 1;
    if (at >= text->len) {
        *text = bytes_from(*text, text->len);
        return false;
    }
    *out = (struct attribute){.kind = ATTRIBUTE_TEXT, .text = bytes_of(text->data + 1, at - 1)};
    *text = bytes_from(*text, at + 1);
    return true;
}

/* An item of a list, where a minus always belongs to a number. */
static bool read_item(struct bytes *text, struct attribute *out) {
    if (text->len == 0) return false;
    uint8_t first = text->data[0];
    if (first == '"' || first == '\'') return read_text(text, out);
    return (is_digit(first) || first == '-') && read_number(text, out);
}

static bool read_list(struct reader *reader, struct token *out) {
    struct bytes *text = &reader->left;
    struct filter *filter = reader->filter;
    *out = (struct token){.kind = KIND_LIST, .first = filter->item_count};
    *text = bytes_from(*text, 1);
    for (;;) {
        skip_spaces(text);
        if (text->len > 0 && text->data[0] == ']') break;
        if (!read_item(text, &filter->items[filter->item_count])) return false;
        filter->item_count++;
        out->count++;
        skip_spaces(text);
        if (text->len > 0 && text->data[0] == ']') break;
        if (text->len == 0 || text->data[0] != ',') return false;
        *text = bytes_from(*text, 1);
    }
    *text = bytes_from(*text, 1);
    return true;
}

static bool read_operator(struct bytes *text, struct token *out) {
    size_t run = run_of(*text, is_of_operator);
    for (size_t i = 0; i < ARRAY_COUNT(operator_words); i++) {
        const struct operator_word *word = &operator_words[i];
        if (!bytes_start_with(*text, word->word)) continue;
        *out = (struct token){
            .kind = KIND_OPERATOR, .operation = word->operation, .strength = word->strength};
        *text = bytes_from(*text, strlen(word->word));
        return true;
    }
    *text = bytes_from(*text, run);
    return false;
}

/* Where reading fails, reader->left begins with what is wrong or follows it. */
static bool read_token(struct reader *reader, struct token *out) {
    struct bytes *text = &reader->left;
    uint8_t first = text->data[0];
    *out = (struct token){.kind = KIND_VALUE};
    if (first == '(' || first == ')') {
        out->kind = first == '(' ? KIND_OPEN : KIND_CLOSE;
        *text = bytes_from(*text, 1);
        return true;
    }
    if (begins_number(*text, !reader->has_operand)) return read_number(text, &out->value);
    if (first == '"' || first == '\'') return read_text(text, &out->value);
    if (first == '[') return read_list(reader, out);
    if (first == '.') {
        size_t len = run_of(bytes_from(*text, 1), is_of_field);
        if (len == 0 && text->len > 1) return false;
        out->kind = KIND_FIELD;
        out->value.text = bytes_of(text->data + 1, len);
        *text = bytes_from(*text, len + 1);
        return true;
    }
    return is_of_operator(first) && read_operator(text, out);
}

/* -- the order of evaluation -- */

struct compiler {
    struct filter *filter;
    uint32_t stacked;  /* Operators that wait on filter->stack. */
    uint32_t operands; /* Values that the program has left so far. */
};

static bool emit(struct compiler *compiler, const struct token *token) {
    if (token->kind == KIND_OPERATOR) {
        uint32_t needed = token->operation == OPERATION_NOT ? 1 : 2;
        if (compiler->operands < needed) return false;
        compiler->operands -= needed;
    }
    compiler->operands++;
    compiler->filter->program[compiler->filter->program_len++] = *token;
    return true;
}

static bool is_stronger(const struct token *waiting, const struct token *next) {
    if (waiting->kind != KIND_OPERATOR) return false;
    if (waiting->strength == next->strength) return next->operation != OPERATION_POWER;
    return waiting->strength > next->strength;
}

static bool close_bracket(struct compiler *compiler) {
    const struct token *stack = compiler->filter->stack;
    while (compiler->stacked > 0 && stack[compiler->stacked - 1].kind != KIND_OPEN)
        if (!emit(compiler, &stack[--compiler->stacked])) return false;
    if (compiler->stacked == 0) return false;
    compiler->stacked--;
    return true;
}

static bool compile_token(struct compiler *compiler, const struct token *token) {
    struct token *stack = compiler->filter->stack;
    if (token->kind == KIND_CLOSE) return close_bracket(compiler);
    if (token->kind != KIND_OPERATOR && token->kind != KIND_OPEN) return emit(compiler, token);
    while (token->kind == KIND_OPERATOR && compiler->stacked > 0 &&
           is_stronger(&stack[compiler->stacked - 1], token))
        if (!emit(compiler, &stack[--compiler->stacked])) return false;
    stack[compiler->stacked++] = *token;
    return true;
}

static bool compile_end(struct compiler *compiler) {
    while (compiler->stacked > 0) {
        const struct token *waiting = &compiler->filter->stack[--compiler->stacked];
        if (waiting->kind == KIND_OPEN || !emit(compiler, waiting)) return false;
    }
    return compiler->operands == 1;
}

/* All tokens are read before their order is looked at, so that a wrong word is named first. */
static bool compile(struct filter *filter, struct bytes text, struct bytes *out_near) {
    struct reader reader = {.left = text, .filter = filter};
    struct compiler compiler = {.filter = filter};
    bool is_ordered = true;
    skip_spaces(&reader.left);
    while (reader.left.len > 0) {
        struct token token;
        if (!read_token(&reader, &token)) {
            *out_near = reader.left.len > 0 ? reader.left : text;
            return false;
        }
        reader.has_operand = token.kind != KIND_OPERATOR && token.kind != KIND_OPEN;
        is_ordered = is_ordered && compile_token(&compiler, &token);
        skip_spaces(&reader.left);
    }
    *out_near = text;
    return is_ordered && compile_end(&compiler);
}

size_t filter_needed_bytes(size_t text_len) {
    const struct filter *filter = NULL;
    size_t each = sizeof(*filter->program) + sizeof(*filter->stack) + sizeof(*filter->items);
    return text_len > FILTER_MAX_BYTES ? 0 : (text_len + 1) * each;
}

struct filter *filter_create(struct bytes text, struct bytes *out_near) {
    *out_near = text;
    if (text.len > FILTER_MAX_BYTES) return NULL;
    // A token or an item has a byte at least.
    struct filter *filter = mem_alloc_zero(sizeof(*filter));
    filter->program = mem_alloc((text.len + 1) * sizeof(*filter->program));
    filter->stack = mem_alloc((text.len + 1) * sizeof(*filter->stack));
    filter->items = mem_alloc((text.len + 1) * sizeof(*filter->items));
    if (compile(filter, text, out_near)) return filter;
    filter_destroy(filter);
    return NULL;
}

void filter_destroy(struct filter *filter) {
    if (filter == NULL) return;
    mem_free(filter->program);
    mem_free(filter->stack);
    mem_free(filter->items);
    mem_free(filter);
}

/* -- evaluation -- */

static struct token of_number(double number) {
    return (struct token){.value = {.kind = ATTRIBUTE_NUMBER, .number = number}};
}

static bool is_list(const struct token *token) {
    return token->kind == KIND_LIST || token->value.kind == ATTRIBUTE_LIST;
}

static bool is_true(const struct token *token) {
    if (is_list(token)) return true;
    if (token->value.kind == ATTRIBUTE_TEXT) return token->value.text.len > 0;
    return token->value.kind == ATTRIBUTE_NUMBER && token->value.number != 0;
}

static double number_of(const struct token *token) {
    double number = 0;
    if (is_list(token) || token->value.kind == ATTRIBUTE_NULL) return 0;
    if (token->value.kind == ATTRIBUTE_NUMBER) return token->value.number;
    bool is_number = attribute_number(token->value.text, &number) == token->value.text.len;
    return is_number ? number : 0;
}

static bool is_equal(const struct token *a, const struct token *b) {
    bool is_null = !is_list(a) && a->value.kind == ATTRIBUTE_NULL;
    bool is_other_null = !is_list(b) && b->value.kind == ATTRIBUTE_NULL;
    if (is_null || is_other_null) return is_null && is_other_null;
    if (!is_list(a) && !is_list(b) && a->value.kind == ATTRIBUTE_TEXT &&
        b->value.kind == ATTRIBUTE_TEXT)
        return attribute_text_equal(&a->value, &b->value);
    return number_of(a) == number_of(b);
}

static bool is_in(const struct filter *filter, const struct token *wanted,
                  const struct token *list) {
    struct token item = {.kind = KIND_VALUE};
    if (list->kind == KIND_LIST) {
        for (uint32_t i = 0; i < list->count; i++) {
            item.value = filter->items[list->first + i];
            if (is_equal(wanted, &item)) return true;
        }
        return false;
    }
    if (list->value.kind != ATTRIBUTE_LIST) return false;
    struct bytes left = list->value.text;
    while (attribute_next(&left, &item.value))
        if (is_equal(wanted, &item)) return true;
    return false;
}

static double calculate(enum operation operation, double a, double b) {
    switch (operation) {
    case OPERATION_GREATER:
        return a > b;
    case OPERATION_GREATER_OR_EQUAL:
        return a >= b;
    case OPERATION_LESS:
        return a < b;
    case OPERATION_LESS_OR_EQUAL:
        return a <= b;
    case OPERATION_ADD:
        return a + b;
    case OPERATION_SUBTRACT:
        return a - b;
    case OPERATION_MULTIPLY:
        return a * b;
    case OPERATION_DIVIDE:
        return a / b;
    case OPERATION_REMAINDER:
        return fmod(a, b);
    default:
        return pow(a, b);
    }
}

static double apply(const struct filter *filter, enum operation operation, const struct token *a,
                    const struct token *b) {
    switch (operation) {
    case OPERATION_OR:
        return is_true(a) || is_true(b);
    case OPERATION_AND:
        return is_true(a) && is_true(b);
    case OPERATION_EQUAL:
        return is_equal(a, b);
    case OPERATION_DIFFERENT:
        return !is_equal(a, b);
    case OPERATION_IN:
        return is_in(filter, a, b);
    default:
        return calculate(operation, number_of(a), number_of(b));
    }
}

bool filter_matches(const struct filter *filter, struct bytes attributes) {
    struct token *stack = filter->stack;
    uint32_t depth = 0;
    for (uint32_t i = 0; i < filter->program_len; i++) {
        const struct token *token = &filter->program[i];
        if (token->kind == KIND_FIELD) {
            stack[depth] = (struct token){.kind = KIND_VALUE};
            if (!attribute_find(attributes, token->value.text, &stack[depth].value)) return false;
            depth++;
        } else if (token->kind != KIND_OPERATOR) {
            stack[depth++] = *token;
        } else if (token->operation == OPERATION_NOT) {
            stack[depth - 1] = of_number(!is_true(&stack[depth - 1]));
        } else {
            depth--;
            stack[depth - 1] =
                of_number(apply(filter, token->operation, &stack[depth - 1], &stack[depth]));
        }
    }
    return is_true(&stack[0]);
}

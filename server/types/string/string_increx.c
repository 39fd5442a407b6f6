/* INCREX: adds to a counter within bounds, and sets its expiry time in the same step. */
#include <float.h>
#include <math.h>

#include "server/base/number.h"
#include "server/types/string/string_internal.h"

/* -- arguments -- */

/* Each kind may be given once. */
enum word_kind {
    AMOUNT,
    LOWER_BOUND,
    UPPER_BOUND,
    EXPIRY,
    SATURATE,
    ONLY_FIRST_EXPIRY,
    IF_MISSING,
    IF_PRESENT,
    KIND_COUNT
};

static const struct option_word {
    const char *word;
    enum word_kind kind;
    bool has_operand;
    bool is_relative; /* Of an expiry time, */
    int64_t unit_ms;  /* which is in this unit. */
} option_words[] = {
    {"BYINT", AMOUNT, true, false, 0},
    {"BYFLOAT", AMOUNT, true, false, 0},
    {"LBOUND", LOWER_BOUND, true, false, 0},
    {"UBOUND", UPPER_BOUND, true, false, 0},
    {"EX", EXPIRY, true, true, 1000},
    {"PX", EXPIRY, true, true, 1},
    {"EXAT", EXPIRY, true, false, 1000},
    {"PXAT", EXPIRY, true, false, 1},
    {"PERSIST", EXPIRY, false, false, 0},
    {"SATURATE", SATURATE, false, false, 0},
    {"ENX", ONLY_FIRST_EXPIRY, false, false, 0},
    {"NX", IF_MISSING, false, false, 0},
    {"XX", IF_PRESENT, false, false, 0},
};

/* Numbers are long doubles, which hold every 64-bit integer exactly. */
_Static_assert(LDBL_MANT_DIG >= 64, "integers would be rounded");

struct request {
    const struct option_word *given[KIND_COUNT]; /* NULL: not given. */
    uint32_t operand[KIND_COUNT];                /* The argument after the word. */
    bool is_float;
    long double amount;
    long double min;
    long double max;
    int64_t deadline_ms; /* 0: none. */
};

static bool parse_number(struct bytes text, bool is_float, long double *out) {
    int64_t integer;
    if (is_float) return number_parse_long_double(text, out);
    if (!number_parse_i64(text, &integer)) return false;
    *out = (long double)integer;
    return true;
}

/* Replies with the error for a text that parse_number has refused. Returns false. */
static bool refuse_number(struct command_context *context, const char *name, bool is_float) {
    reply_error_format(context->reply, "ERR %s is not %s", name,
                       is_float ? "a valid float" : "an integer or out of range");
    return false;
}

static bool refuse(struct command_context *context, const char *error) {
    reply_error(context->reply, error);
    return false;
}

/* Leaves *out as it is if the option is not given. False after an error reply. */
static bool read_operand(struct command_context *context, const struct request *request,
                         enum word_kind kind, long double *out) {
    const struct option_word *word = request->given[kind];
    return word == NULL ||
           parse_number(context->argv[request->operand[kind]], request->is_float, out) ||
           refuse_number(context, kind == AMOUNT ? "Increment" : word->word, request->is_float);
}

static bool persists(const struct request *request) {
    return request->given[EXPIRY] != NULL && !request->given[EXPIRY]->has_operand;
}

/* False after an error reply. */
static bool read_words(struct command_context *context, struct request *request) {
    const struct option_word *end = option_words + ARRAY_COUNT(option_words);
    for (uint32_t i = 2; i < context->argc; i++) {
        const struct option_word *word = option_words;
        while (word < end && !context_argument_is(context, i, word->word))
            word++;
        if (word == end || request->given[word->kind] != NULL ||
            (word->has_operand && i + 1 == context->argc))
            return refuse(context, "ERR syntax error");
        request->given[word->kind] = word;
        if ((persists(request) && request->given[ONLY_FIRST_EXPIRY] != NULL) ||
            (request->given[IF_MISSING] != NULL && request->given[IF_PRESENT] != NULL))
            return refuse(context, "ERR syntax error");
        if (word->has_operand) request->operand[word->kind] = ++i;
        if (word->kind != AMOUNT) continue;
        request->is_float = context_argument_is(context, i - 1, "BYFLOAT");
        if (!read_operand(context, request, AMOUNT, &request->amount)) return false;
        if (isinf(request->amount))
            return refuse(context, "ERR BYFLOAT increment cannot be Infinity");
    }
    return true;
}

/* False after an error reply. */
static bool read_deadline(struct command_context *context, struct request *request) {
    const struct option_word *word = request->given[EXPIRY];
    if (word == NULL && request->given[ONLY_FIRST_EXPIRY] != NULL)
        return refuse(context, "ERR ENX flag requires an expiration");
    if (word == NULL || !word->has_operand) return true;
    int64_t time;
    if (!context_integer(context, request->operand[EXPIRY], &time, NULL)) return false;
    if (time <= 0 || __builtin_mul_overflow(time, word->unit_ms, &time) ||
        (word->is_relative && __builtin_add_overflow(time, context->now_ms, &time)))
        return refuse(context, "ERR invalid expire time in 'increx' command");
    request->deadline_ms = time;
    return true;
}

/* False after an error reply. */
static bool parse_request(struct command_context *context, struct request *request) {
    *request = (struct request){.amount = 1};
    if (!read_words(context, request)) return false;
    request->min = request->is_float ? -LDBL_MAX : (long double)INT64_MIN;
    request->max = request->is_float ? LDBL_MAX : (long double)INT64_MAX;
    if (!read_operand(context, request, LOWER_BOUND, &request->min) ||
        !read_operand(context, request, UPPER_BOUND, &request->max))
        return false;
    if (request->min > request->max)
        return refuse(context, "ERR LBOUND can't be greater than UBOUND");
    return read_deadline(context, request);
}

/* -- the command -- */

/* The number in the string, 0 for a missing key. False after an error reply. */
static bool read_value(struct command_context *context, const struct record *record, bool is_float,
                       long double *out) {
    char scratch[NUMBER_TEXT_MAX];
    *out = 0;
    if (record != NULL && !parse_number(string_view(record, scratch), is_float, out))
        return refuse_number(context, "value", is_float);
    return !isinf(*out) || refuse(context, "ERR value cannot be Infinity");
}

static void reply_result(struct reply_writer *reply, bool is_float, long double value,
                         long double added) {
    reply_array(reply, 2);
    if (is_float) {
        reply_fixed_double(reply, value);
        reply_fixed_double(reply, added);
    } else {
        reply_integer(reply, (int64_t)value);
        reply_integer(reply, (int64_t)added);
    }
}

/* The deadline has passed, so the key is deleted instead of changed. */
static void store_nothing(struct command_context *context, const struct key *key,
                          struct table_entry *entry) {
    if (entry->record == NULL) return;
    context_delete(context, key, entry);
    context_changed(context, key, EVENT_GENERIC, "del");
    const struct bytes effect[] = {BYTES_LITERAL("DEL"), key->name};
    context_propagate(context, effect, ARRAY_COUNT(effect));
}

/* The effect is a SET with the result, which every replica can run. */
static void store(struct command_context *context, const struct key *key, struct table_entry *entry,
                  const struct request *request, long double value) {
    int64_t old_ms = entry->record == NULL ? 0 : record_deadline_ms(entry->record);
    bool keeps = request->given[EXPIRY] == NULL ||
                 (request->given[ONLY_FIRST_EXPIRY] != NULL && old_ms != 0);
    int64_t deadline_ms = keeps ? old_ms : request->deadline_ms;
    bool expires = !keeps && deadline_ms != 0;
    if (expires && deadline_ms <= context->now_ms && context->is_primary) {
        store_nothing(context, key, entry);
        return;
    }
    char text[NUMBER_DOUBLE_TEXT_MAX];
    struct bytes result =
        bytes_of(text, request->is_float ? number_format_human(value, text, sizeof(text))
                                         : number_format_i64((int64_t)value, text));
    context_put_take(
        context, key, entry,
        request->is_float
            ? string_record_create_text(key->name, result, false, deadline_ms != 0, deadline_ms)
            : string_record_create_i64(key->name, (int64_t)value, deadline_ms != 0, deadline_ms));
    context_changed(context, key, EVENT_STRING, request->is_float ? "incrbyfloat" : "incrby");
    if (expires) context_event(context, key, EVENT_GENERIC, "expire");
    if (deadline_ms == 0 && old_ms != 0) context_event(context, key, EVENT_GENERIC, "persist");
    char digits[NUMBER_TEXT_MAX];
    const struct bytes effect[] = {BYTES_LITERAL("SET"), key->name, result,
                                   bytes_of_text(keeps ? "KEEPTTL" : "PXAT"),
                                   bytes_of(digits, number_format_i64(deadline_ms, digits))};
    context_propagate(context, effect, expires ? 5 : keeps ? 4 : 3);
}

void string_increx(struct command_context *context) {
    struct request request;
    struct key key = context_key(context, 0);
    struct table_entry entry;
    long double old;
    if (!parse_request(context, &request) ||
        !context_find_typed_for_write(context, &key, RECORD_STRING, &entry) ||
        !read_value(context, entry.record, request.is_float, &old))
        return;
    long double value = old + request.amount;
    bool is_outside = value < request.min || value > request.max || isinf(value);
    bool is_skipped = request.given[entry.record != NULL ? IF_MISSING : IF_PRESENT] != NULL;
    if (is_skipped || (is_outside && request.given[SATURATE] == NULL)) {
        reply_result(context->reply, request.is_float, old, 0);
        return;
    }
    if (is_outside) value = value <= request.min ? request.min : request.max;
    long double added = value - old;
    if (request.is_float ? isinf(added)
                         : added < (long double)INT64_MIN || added > (long double)INT64_MAX) {
        reply_error(context->reply, request.is_float ? "ERR applied increment would be Infinity"
                                                     : "ERR applied increment would overflow");
        return;
    }
    store(context, &key, &entry, &request, value);
    reply_result(context->reply, request.is_float, value, added);
}

/* The functions that an expression can call. */
#include <math.h>
#include <time.h>

#include "server/base/check.h"
#include "server/base/number.h"
#include "server/index/expression/expression_internal.h"
#include "server/structs/geohash.h"

static struct value fail(const struct expression_call *call, const char *reason) {
    return evaluation_fail(call->evaluation, "%s(): %s", call->function->name, reason);
}

/* Nested calls can double a text again and again, so each one asks before it allocates. */
static bool has_room(const struct expression_call *call, size_t bytes) {
    if (call->evaluation->scratch->used_bytes + bytes <= EXPRESSION_COMPUTED_BYTES_MAX) return true;
    evaluation_fail(call->evaluation, "The values computed for one row exceed %u bytes",
                    EXPRESSION_COMPUTED_BYTES_MAX);
    return false;
}

static struct value copy_text(const struct expression_call *call, struct bytes text) {
    if (!has_room(call, text.len)) return value_null();
    return value_of_text(arena_copy(call->evaluation->scratch, text));
}

static struct bytes text_at(const struct expression_call *call, size_t index) {
    struct value value = call->argv[index];
    char digits[VALUE_NUMBER_TEXT_MAX];
    if (value.kind == VALUE_NUMBER)
        value = copy_text(call, value_format_number(value.number, digits));
    if (value.kind == VALUE_TEXT) return value.len > 0 ? value_text(value) : BYTES_LITERAL("");
    fail(call, "an argument is not a text");
    return BYTES_LITERAL("");
}

static struct bytes optional_text_at(const struct expression_call *call, size_t index,
                                     const char *otherwise) {
    return index < call->argc ? text_at(call, index) : bytes_of_text(otherwise);
}

static double number_at(const struct expression_call *call, size_t index) {
    double number = 0;
    if (!value_to_number(call->argv[index], &number)) fail(call, "an argument is not a number");
    return number;
}

/* -- numbers -- */

static struct value run_math(const struct expression_call *call) {
    double number;
    if (!value_to_number(call->argv[0], &number)) return value_of_number(NAN);
    return value_of_number(call->function->of_number(number));
}

static struct value run_to_number(const struct expression_call *call) {
    return value_of_number(number_at(call, 0));
}

/* Reads "longitude,latitude" or two numbers from the arguments at *inout_at. */
static bool take_point(const struct expression_call *call, size_t *inout_at,
                       struct geo_point *out) {
    if (*inout_at == call->argc) return false;
    struct value first = call->argv[(*inout_at)++];
    if (value_to_number(first, &out->longitude))
        return *inout_at < call->argc && value_to_number(call->argv[(*inout_at)++], &out->latitude);
    if (first.kind != VALUE_TEXT) return false;
    struct bytes text = value_text(first);
    size_t cut = 0;
    while (cut < text.len && text.data[cut] != ',' && text.data[cut] != ' ')
        cut++;
    return cut < text.len && number_parse_double(bytes_part(text, 0, cut), &out->longitude) &&
           number_parse_double(bytes_trim(bytes_from(text, cut + 1)), &out->latitude);
}

static struct value run_geodistance(const struct expression_call *call) {
    struct geo_point from;
    struct geo_point to;
    size_t at = 0;
    if (!take_point(call, &at, &from) || !take_point(call, &at, &to) || at < call->argc)
        return value_of_number(NAN);
    return value_of_number(round(geo_distance(from, to) * 100) / 100);
}

/* -- texts -- */

/* The variant is the first of the 26 letters that change. */
static struct value run_change_case(const struct expression_call *call) {
    struct value value = call->argv[0];
    if (value.kind != VALUE_TEXT || !has_room(call, value.len)) return value_null();
    uint8_t *changed = arena_alloc(call->evaluation->scratch, value.len);
    int first = call->function->variant;
    for (size_t i = 0; i < value.len; i++) {
        uint8_t c = value.text[i];
        changed[i] = c >= first && c < first + 26 ? c ^ ('a' ^ 'A') : c;
    }
    return value_of_text(bytes_of(changed, value.len));
}

static struct value run_strlen(const struct expression_call *call) {
    return value_of_number((double)text_at(call, 0).len);
}

static struct value run_to_str(const struct expression_call *call) {
    return value_of_text(value_exists(call->argv[0]) ? text_at(call, 0) : BYTES_LITERAL(""));
}

/* A position in 0 .. len. A negative one counts from the end. */
static size_t clamp_position(double position, size_t len) {
    position = trunc(position);
    if (position < 0) position += (double)len;
    return (size_t)fmin(fmax(position, 0), (double)len);
}

static struct value run_substr(const struct expression_call *call) {
    struct bytes text = text_at(call, 0);
    text = bytes_from(text, clamp_position(number_at(call, 1), text.len));
    return value_of_text(bytes_part(text, 0, clamp_position(number_at(call, 2), text.len)));
}

static struct value run_format(const struct expression_call *call) {
    struct bytes format = text_at(call, 0);
    struct buffer out = {0};
    size_t next = 1;
    for (size_t i = 0; i < format.len && !call->evaluation->has_failed; i++) {
        struct bytes piece = bytes_part(format, i, 1);
        if (bytes_start_with(bytes_from(format, i), "%s") && next < call->argc) {
            piece = value_exists(call->argv[next]) ? text_at(call, next) : BYTES_LITERAL("(null)");
            next++;
            i++;
        } else if (bytes_start_with(bytes_from(format, i), "%%")) {
            i++;
        } else if (format.data[i] == '%') {
            fail(call, "the format may have only %%, and one %s for each further argument");
        }
        if (has_room(call, out.len + piece.len)) buffer_append_bytes(&out, piece);
    }
    struct value result = copy_text(call, buffer_view(&out));
    buffer_deinit(&out);
    return result;
}

static void mark_bytes(struct bytes text, bool is_marked[static 256]) {
    for (size_t i = 0; i < text.len; i++)
        is_marked[text.data[i]] = true;
}

static struct value run_split(const struct expression_call *call) {
    bool is_separator[256] = {0};
    bool is_trimmed[256] = {0};
    struct bytes text = text_at(call, 0);
    mark_bytes(optional_text_at(call, 1, ","), is_separator);
    mark_bytes(optional_text_at(call, 2, " "), is_trimmed);
    struct value *items = NULL;
    size_t count = 0;
    for (size_t at = 0; at < text.len && has_room(call, count * sizeof(*items)); at++) {
        if (is_separator[text.data[at]] || is_trimmed[text.data[at]]) continue;
        struct bytes piece = bytes_part(text, at, 0);
        for (; at < text.len && !is_separator[text.data[at]]; at++)
            piece.len++;
        while (is_trimmed[piece.data[piece.len - 1]])
            piece.len--;
        items = arena_extend(call->evaluation->scratch, items, count, sizeof(*items));
        items[count++] = value_of_text(piece);
    }
    return value_of_list(items, count);
}

static struct value run_startswith(const struct expression_call *call) {
    struct bytes text = text_at(call, 0);
    struct bytes start = text_at(call, 1);
    return value_of_number(start.len <= text.len &&
                           bytes_equal(bytes_part(text, 0, start.len), start));
}

/* Counts by Knuth, Morris and Pratt: searching anew after each of many overlapping matches would take
 * quadratic time. */
static struct value run_contains(const struct expression_call *call) {
    struct bytes text = text_at(call, 0);
    struct bytes part = text_at(call, 1);
    if (part.len == 0) return value_of_number((double)text.len + 1);
    size_t table_bytes = (part.len + 1) * sizeof(uint32_t);
    if (!has_room(call, table_bytes)) return value_null();
    uint32_t *border = arena_alloc_zero(call->evaluation->scratch, table_bytes);
    for (uint32_t i = 1, matched = 0; i < part.len; i++) {
        while (matched > 0 && part.data[i] != part.data[matched])
            matched = border[matched];
        matched += part.data[i] == part.data[matched];
        border[i + 1] = matched;
    }
    uint32_t count = 0;
    for (uint32_t i = 0, matched = 0; i < text.len; i++) {
        while (matched == part.len || (matched > 0 && text.data[i] != part.data[matched]))
            matched = border[matched];
        matched += text.data[i] == part.data[matched];
        count += matched == part.len;
    }
    return value_of_number(count);
}

/* -- times, in seconds since 1970 and in UTC -- */

enum { TIME_TEXT_MAX = 256, DAY_SECONDS = 86400 };

enum time_part {
    START_OF_MINUTE,
    START_OF_HOUR,
    START_OF_DAY,
    START_OF_MONTH,
    YEAR,
    MONTH_OF_YEAR,
    DAY_OF_MONTH,
    DAY_OF_WEEK,
    DAY_OF_YEAR,
};

static bool read_time(struct value value, time_t *out_seconds, struct tm *out_date) {
    double number;
    if (!value_to_number(value, &number) || !(fabs(number) < 0x1p53)) return false;
    *out_seconds = (time_t)number;
    return gmtime_r(out_seconds, out_date) != NULL;
}

static time_t part_of_time(enum time_part part, time_t seconds, const struct tm *date) {
    switch (part) {
    case START_OF_MINUTE:
        return seconds - seconds % 60;
    case START_OF_HOUR:
        return seconds - seconds % 3600;
    case START_OF_DAY:
        return seconds - seconds % DAY_SECONDS;
    case START_OF_MONTH:
        return (seconds / DAY_SECONDS - (date->tm_mday - 1)) * DAY_SECONDS;
    case YEAR:
        return date->tm_year + 1900;
    case MONTH_OF_YEAR:
        return date->tm_mon;
    case DAY_OF_MONTH:
        return date->tm_mday;
    case DAY_OF_WEEK:
        return date->tm_wday;
    case DAY_OF_YEAR:
        return date->tm_yday;
    }
    UNREACHABLE();
}

static struct value run_time_part(const struct expression_call *call) {
    time_t seconds;
    struct tm date;
    if (!read_time(call->argv[0], &seconds, &date) || seconds < 0) return value_null();
    return value_of_number((double)part_of_time(call->function->variant, seconds, &date));
}

static bool terminate(struct bytes text, char out[static TIME_TEXT_MAX]) {
    return strlen(bytes_to_text(text, out, TIME_TEXT_MAX)) == text.len;
}

static struct value run_timefmt(const struct expression_call *call) {
    char format[TIME_TEXT_MAX];
    char text[TIME_TEXT_MAX];
    time_t seconds;
    struct tm date;
    if (!terminate(optional_text_at(call, 1, "%FT%TZ"), format) ||
        !read_time(call->argv[0], &seconds, &date))
        return value_null();
    size_t len = strftime(text, sizeof(text), format, &date);
    return len == 0 ? value_null() : copy_text(call, bytes_of(text, len));
}

static struct value run_parsetime(const struct expression_call *call) {
    char text[TIME_TEXT_MAX];
    char format[TIME_TEXT_MAX];
    struct tm date = {.tm_mday = 1};
    if (!terminate(text_at(call, 0), text) || !terminate(text_at(call, 1), format) ||
        strptime(text, format, &date) == NULL)
        return value_null();
    long zone_seconds = date.tm_gmtoff; // timegm clears it.
    return value_of_number((double)(timegm(&date) - zone_seconds));
}

static const struct expression_function functions[] = {
    {"abs", 1, 1, TERM_CALL, run_math, .of_number = fabs},
    {"ceil", 1, 1, TERM_CALL, run_math, .of_number = ceil},
    {"floor", 1, 1, TERM_CALL, run_math, .of_number = floor},
    {"sqrt", 1, 1, TERM_CALL, run_math, .of_number = sqrt},
    {"exp", 1, 1, TERM_CALL, run_math, .of_number = exp},
    {"log", 1, 1, TERM_CALL, run_math, .of_number = log},
    {"log2", 1, 1, TERM_CALL, run_math, .of_number = log2},
    {"to_number", 1, 1, TERM_CALL, .run = run_to_number},
    {"geodistance", 2, 4, TERM_CALL, .run = run_geodistance},
    {"upper", 1, 1, TERM_CALL, run_change_case, .variant = 'a'},
    {"lower", 1, 1, TERM_CALL, run_change_case, .variant = 'A'},
    {"strlen", 1, 1, TERM_CALL, .run = run_strlen},
    {"to_str", 1, 1, TERM_CALL, .run = run_to_str},
    {"substr", 3, 3, TERM_CALL, .run = run_substr},
    {"format", 1, SIZE_MAX, TERM_CALL, .run = run_format},
    {"split", 1, 3, TERM_CALL, .run = run_split},
    {"startswith", 2, 2, TERM_CALL, .run = run_startswith},
    {"contains", 2, 2, TERM_CALL, .run = run_contains},
    {"timefmt", 1, 2, TERM_CALL, .run = run_timefmt},
    {"parsetime", 2, 2, TERM_CALL, .run = run_parsetime},
    {"minute", 1, 1, TERM_CALL, run_time_part, .variant = START_OF_MINUTE},
    {"hour", 1, 1, TERM_CALL, run_time_part, .variant = START_OF_HOUR},
    {"day", 1, 1, TERM_CALL, run_time_part, .variant = START_OF_DAY},
    {"month", 1, 1, TERM_CALL, run_time_part, .variant = START_OF_MONTH},
    {"year", 1, 1, TERM_CALL, run_time_part, .variant = YEAR},
    {"monthofyear", 1, 1, TERM_CALL, run_time_part, .variant = MONTH_OF_YEAR},
    {"dayofmonth", 1, 1, TERM_CALL, run_time_part, .variant = DAY_OF_MONTH},
    {"dayofweek", 1, 1, TERM_CALL, run_time_part, .variant = DAY_OF_WEEK},
    {"dayofyear", 1, 1, TERM_CALL, run_time_part, .variant = DAY_OF_YEAR},
    {"exists", 1, 1, .kind = TERM_EXISTS},
    {"case", 3, 3, .kind = TERM_CASE},
};

const struct expression_function *expression_find_function(struct bytes name) {
    for (size_t i = 0; i < ARRAY_COUNT(functions); i++)
        if (bytes_equal_text_nocase(name, functions[i].name)) return &functions[i];
    return NULL;
}

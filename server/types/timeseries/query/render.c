#include "server/types/timeseries/query/render.h"

#include "server/base/number.h"
#include "server/types/json/json_number.h"

enum {
    LINE_BYTES_MAX = 1 + NUMBER_SHORTEST_TEXT_MAX + 2,
    ROW_BYTES_MAX = (2 + ROWS_COLUMNS_MAX) * LINE_BYTES_MAX,
    STEP_BYTES = 2048,
};

static char *put(char *out, const char *text, size_t len) {
    return (char *)bytes_put((uint8_t *)out, bytes_of(text, len));
}

/* Most measurements have a few decimals. Up to 15 digits that read back the same are the shortest. */
static bool find_digits(double magnitude, struct json_number *out) {
    int64_t scaled = magnitude < 1e10 ? (int64_t)(magnitude * 1e4 + 0.5) : 0;
    if ((double)scaled / 1e4 != magnitude) return json_number_of_double(magnitude, JSON_F64, out);
    *out = (struct json_number){.digits = (uint64_t)scaled, .exponent = -4};
    for (; out->digits % 10 == 0; out->digits /= 10)
        out->exponent++;
    return true;
}

static char *put_magnitude(char *out, double magnitude) {
    bool is_plain = magnitude < 0x1p53;
    if (is_plain && magnitude == (double)(int64_t)magnitude)
        return out + number_format_i64((int64_t)magnitude, out);
    struct json_number number;
    if (!find_digits(magnitude, &number)) return put(out, "Infinity", strlen("Infinity"));
    char digits[NUMBER_TEXT_MAX];
    size_t count = number_format_u64(number.digits, digits);
    int64_t point = (int64_t)count + number.exponent;
    is_plain &= point > 0;
    size_t whole = is_plain ? (size_t)point : 1;
    out = put(out, digits, whole);
    if (whole < count) out = put(put(out, ".", 1), digits + whole, count - whole);
    if (is_plain) return out;
    *out++ = 'E';
    return out + number_format_i64(point - 1, out);
}

static char *put_value(char *out, const struct reply_writer *reply, double value) {
    *out++ = reply_is_resp3(reply) ? ',' : '+';
    if (reply_is_resp3(reply)) {
        out += number_format_as(reply->double_format, value, out);
    } else if (isnan(value)) {
        out = put(out, "NaN", strlen("NaN"));
    } else {
        if (signbit(value)) *out++ = '-';
        out = put_magnitude(out, fabs(value));
    }
    return put(out, "\r\n", 2);
}

static char *put_row_head(char *out, uint32_t column_count, uint64_t time) {
    *out++ = '*';
    out = put(out + number_format_u64(1 + column_count, out), "\r\n:", 3);
    return put(out + number_format_u64(time, out), "\r\n", 2);
}

static void send_text(struct reply_writer *reply, const char *text, const char *end) {
    reply_raw(reply, bytes_of(text, (size_t)(end - text)));
}

void render_value(struct reply_writer *reply, double value) {
    char text[LINE_BYTES_MAX];
    send_text(reply, text, put_value(text, reply, value));
}

void render_sample(struct reply_writer *reply, struct sample sample) {
    char text[ROW_BYTES_MAX];
    send_text(reply, text, put_value(put_row_head(text, 1, sample.time), reply, sample.value));
}

void render_rows(struct reply_writer *reply, const struct range *range, struct rows_reader *reader,
                 uint64_t *inout_left) {
    char text[STEP_BYTES + ROW_BYTES_MAX];
    char *at = text;
    for (; *inout_left > 0 && at < text + STEP_BYTES; --*inout_left) {
        if (UNLIKELY(!rows_reader_next(reader))) {
            at = stpcpy(at, "-" DAMAGED_PART_ERROR "\r\n");
            continue;
        }
        at = put_row_head(at, reader->column_count, range_row_time(range, reader->row->time));
        for (uint32_t i = 0; i < reader->column_count; i++)
            at = put_value(at, reply, rows_reader_value(reader, i));
    }
    if (at > text) send_text(reply, text, at);
}

void render_labels_head(struct reply_writer *reply, size_t count) {
    if (reply_is_resp3(reply)) return reply_map(reply, count);
    reply_array(reply, count);
}

void render_label(struct reply_writer *reply, struct bytes name, const struct bytes *value) {
    if (!reply_is_resp3(reply)) reply_array(reply, 2);
    reply_bulk(reply, name);
    if (value == NULL) return reply_null(reply);
    reply_bulk(reply, *value);
}

void render_labels(struct reply_writer *reply, struct bytes labels) {
    render_labels_head(reply, labels_count(labels));
    for (struct label label; label_take(&labels, &label);)
        render_label(reply, label.name, &label.value);
}

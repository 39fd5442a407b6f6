#include "server/rdb/rdb_array.h"

#include <math.h>
#include <string.h>

#include "server/base/number.h"

enum { SHORT_STRING_MAX = 7 };

/* Redis keeps numbers beside two bits of its own in one word. */
#define INTEGER_LIMIT ((int64_t)1 << 61)
#define DOUBLE_TAG_BITS 3u

/* -- doubles as text -- */

/* The text that Redis gives for a double in an array: an integer gets a decimal point, too. */
static unsigned format_double(double value, char out[RDB_ARRAY_NUMBER_TEXT_MAX]) {
    unsigned len = number_format_shortest(value, out);
    if (!isfinite(value) || memchr(out, '.', len) != NULL || memchr(out, 'e', len) != NULL)
        return len;
    out[len++] = '.';
    out[len++] = '0';
    return len;
}

bool rdb_array_parse_double(struct bytes text, double *out) {
    char again[RDB_ARRAY_NUMBER_TEXT_MAX];
    uint64_t bits;
    if (text.len < 3 || text.len > sizeof(again) ||
        (text.data[0] != '-' && (unsigned)(text.data[0] - '0') > 9) ||
        memchr(text.data, '.', text.len) == NULL || memchr(text.data, 'e', text.len) != NULL ||
        !number_parse_double(text, out))
        return false;
    memcpy(&bits, out, sizeof(bits));
    return (bits & DOUBLE_TAG_BITS) == 0 &&
           bytes_equal(text, bytes_of(again, format_double(*out, again)));
}

/* -- reading -- */

enum status rdb_array_init(struct rdb_array *array, struct rdb_reader *reader) {
    uint64_t has_next = 0;
    *array = (struct rdb_array){.reader = reader};
    enum status status = rdb_read_count(reader, &array->left);
    if (status == STATUS_OK) status = rdb_read_length(reader, &has_next);
    if (status != STATUS_OK || has_next == 0) return status;
    if (has_next != 1) return rdb_reader_fail(reader, STATUS_BAD_FORMAT, "Invalid array cursor");
    status = rdb_read_length(reader, &array->next_index);
    array->next_index++;
    return status;
}

static enum status read_number(struct rdb_array *array, uint64_t tag, struct bytes *out) {
    int64_t integer = 0;
    double real = 0;
    enum status status = tag == RDB_ARRAY_INTEGER ? rdb_read_ms(array->reader, &integer)
                                                  : rdb_read_double(array->reader, &real);
    unsigned len = tag == RDB_ARRAY_INTEGER ? number_format_i64(integer, array->text)
                                            : format_double(real, array->text);
    *out = bytes_of(array->text, len);
    return status;
}

enum status rdb_array_next(struct rdb_array *array, uint64_t *out_index, struct bytes *out_value) {
    if (array->left == 0) return STATUS_NOT_FOUND;
    array->left--;
    struct rdb_reader *reader = array->reader;
    uint64_t tag = 0;
    enum status status = rdb_read_length(reader, out_index);
    if (status == STATUS_OK) status = rdb_read_length(reader, &tag);
    if (status != STATUS_OK) return status;
    if (*out_index == UINT64_MAX || *out_index < array->min_index)
        return rdb_reader_fail(reader, STATUS_BAD_FORMAT, "Array indexes are not in order");
    array->min_index = *out_index + 1;
    if (tag > RDB_ARRAY_SHORT_STRING)
        return rdb_reader_fail(reader, STATUS_BAD_FORMAT, "Unknown array element tag");
    if (tag == RDB_ARRAY_INTEGER || tag == RDB_ARRAY_DOUBLE)
        return read_number(array, tag, out_value);
    return rdb_read_view(reader, out_value);
}

/* -- writing -- */

void rdb_array_write_head(struct rdb_writer *writer, uint64_t count, uint64_t next_index) {
    rdb_write_length(writer, count);
    rdb_write_length(writer, next_index != 0);
    if (next_index != 0) rdb_write_length(writer, next_index - 1);
}

void rdb_array_write_value(struct rdb_writer *writer, uint64_t index, struct bytes value) {
    int64_t integer;
    double real;
    rdb_write_length(writer, index);
    if (number_parse_i64(value, &integer) && integer >= -INTEGER_LIMIT && integer < INTEGER_LIMIT) {
        rdb_write_length(writer, RDB_ARRAY_INTEGER);
        rdb_write_ms(writer, integer);
    } else if (rdb_array_parse_double(value, &real)) {
        rdb_write_length(writer, RDB_ARRAY_DOUBLE);
        rdb_write_double(writer, real);
    } else {
        rdb_write_length(writer,
                         value.len <= SHORT_STRING_MAX ? RDB_ARRAY_SHORT_STRING : RDB_ARRAY_STRING);
        rdb_write_string(writer, value);
    }
}

#include "server/types/element.h"

struct bytes element_text(const struct listpack_value *element, char *scratch) {
    if (element->text.data != NULL) return element->text;
    return bytes_of(scratch, number_format_i64(element->number, scratch));
}

void element_reply(struct reply_writer *reply, const struct listpack_value *element) {
    if (element->text.data == NULL) {
        reply_bulk_integer(reply, element->number);
    } else {
        reply_bulk(reply, element->text);
    }
}

enum { SHORT_MAX = 99, SHORT_FRAME = sizeof("$99\r\n\r\n") - 1, GATHERED_MAX = 2048 };

static inline uint8_t *put_line_end(uint8_t *at) {
    at[0] = '\r';
    at[1] = '\n';
    return at + 2;
}

static inline uint8_t *put_short_bulk(uint8_t *at, struct bytes text) {
    uint8_t len = (uint8_t)text.len;
    *at++ = '$';
    if (len >= 10) *at++ = (uint8_t)('0' + len / 10);
    *at++ = (uint8_t)('0' + len % 10);
    at = put_line_end(at);
    return put_line_end(bytes_put(at, text));
}

void element_reply_all(struct reply_writer *reply, const struct listpack_value *elements,
                       size_t count) {
    uint8_t gathered[GATHERED_MAX + SHORT_MAX + SHORT_FRAME];
    uint8_t *end = gathered;
    for (size_t i = 0; i < count; i++) {
        char scratch[NUMBER_TEXT_MAX];
        struct bytes text = elements[i].text;
        if (UNLIKELY(text.data == NULL)) text = element_text(&elements[i], scratch);
        if (LIKELY(text.len <= SHORT_MAX && end <= gathered + GATHERED_MAX)) {
            end = put_short_bulk(end, text);
            continue;
        }
        if (end != gathered) reply_raw(reply, bytes_of(gathered, (size_t)(end - gathered)));
        end = gathered;
        reply_bulk(reply, text);
    }
    if (end != gathered) reply_raw(reply, bytes_of(gathered, (size_t)(end - gathered)));
}

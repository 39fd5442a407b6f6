/* Splits nodes.conf into lines and tokens. */
#pragma once

#include <string.h>

#include "server/base/bytes.h"

/* Takes the bytes up to `end` (or the rest) from `rest`. */
static inline struct bytes conf_take_until(struct bytes *rest, char end) {
    const uint8_t *at = rest->len == 0 ? NULL : memchr(rest->data, end, rest->len);
    size_t len = at == NULL ? rest->len : (size_t)(at - rest->data);
    struct bytes token = bytes_of(rest->data, len);
    *rest = bytes_from(*rest, at == NULL ? len : len + 1);
    return token;
}

/* The next line without its end; editors may have written "\r\n". */
static inline struct bytes conf_take_line(struct bytes *text) {
    struct bytes line = conf_take_until(text, '\n');
    if (line.len > 0 && line.data[line.len - 1] == '\r') line.len--;
    return line;
}

/* The next token, separated by blanks. Empty at the end. */
static inline struct bytes conf_take_word(struct bytes *line) {
    struct bytes word = {NULL, 0};
    while (line->len > 0 && word.len == 0)
        word = conf_take_until(line, ' ');
    return word;
}

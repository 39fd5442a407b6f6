#include "server/index/text/tokenizer.h"

#include <utf8proc.h>

enum { CHARACTER_BYTES_MAX = 4, FOLDED_CHARACTERS_MAX = 4 };

size_t tokenizer_word_length(struct bytes text) {
    size_t len = 0;
    while (len < text.len) {
        if (tokenizer_is_letter(text.data[len])) {
            len++;
        } else if (text.data[len] == '\\' && len + 1 < text.len) {
            len += 2;
        } else {
            break;
        }
    }
    return len;
}

bool tokenizer_next(struct bytes *rest, struct bytes *out_word) {
    for (; rest->len > 0; *rest = bytes_from(*rest, 1)) {
        size_t len = tokenizer_word_length(*rest);
        if (len == 0) continue;
        *out_word = bytes_part(*rest, 0, len);
        *rest = bytes_from(*rest, len);
        return true;
    }
    return false;
}

int32_t tokenizer_next_character(struct bytes *rest) {
    int32_t character = rest->data[0];
    utf8proc_ssize_t len = 1;
    if (character >= 0x80)
        len = utf8proc_iterate(rest->data, (utf8proc_ssize_t)rest->len, &character);
    if (len < 0) {
        character = -rest->data[0];
        len = 1;
    }
    *rest = bytes_from(*rest, (size_t)len);
    return character;
}

static void append_character(struct buffer *out, int32_t character) {
    uint8_t *end = buffer_reserve(out, CHARACTER_BYTES_MAX);
    out->len += (size_t)utf8proc_encode_char(character, end);
}

static void spell_character(int32_t character, unsigned spelling, struct buffer *out) {
    if (character < 0) {
        buffer_append_u8(out, (uint8_t)-character);
    } else if (spelling & SPELL_FOLDED) {
        int32_t folded[FOLDED_CHARACTERS_MAX];
        utf8proc_ssize_t count = utf8proc_decompose_char(character, folded, FOLDED_CHARACTERS_MAX,
                                                         UTF8PROC_CASEFOLD, NULL);
        for (utf8proc_ssize_t i = 0; i < count && i < FOLDED_CHARACTERS_MAX; i++)
            append_character(out, folded[i]);
    } else {
        append_character(out, utf8proc_tolower(character));
    }
}

static bool drops_backslash_before(uint8_t byte, unsigned spelling) {
    bool is_sign = byte == '_' || !tokenizer_is_letter(byte);
    return (spelling & SPELL_UNESCAPED) || ((spelling & SPELL_UNESCAPED_SIGNS) && is_sign);
}

void tokenizer_spell(struct bytes text, unsigned spelling, struct buffer *out) {
    bool keeps_case = !(spelling & (SPELL_LOWER | SPELL_FOLDED));
    while (text.len > 0) {
        uint8_t *end = buffer_reserve(out, text.len);
        size_t i = 0;
        for (; i < text.len; i++) {
            if (text.data[i] == '\\' && i + 1 < text.len &&
                drops_backslash_before(text.data[i + 1], spelling))
                i++;
            if (text.data[i] >= 0x80 && !keeps_case) break;
            *end++ = keeps_case ? text.data[i] : (uint8_t)ascii_lower((char)text.data[i]);
        }
        out->len = (size_t)(end - out->data);
        text = bytes_from(text, i);
        if (text.len > 0) spell_character(tokenizer_next_character(&text), spelling, out);
    }
}

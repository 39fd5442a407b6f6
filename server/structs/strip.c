#include "server/structs/strip.h"

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/structs/listpack_entry.h"

#define RISING_4(first) (first), (first) + 1, (first) + 2, (first) + 3
#define RISING_16(first)                                                                           \
    RISING_4(first), RISING_4((first) + 4), RISING_4((first) + 8), RISING_4((first) + 12)
#define SAME_4(len) len, len, len, len
#define SAME_16(len) SAME_4(len), SAME_4(len), SAME_4(len), SAME_4(len)

const uint8_t strip_entry_lengths[256] = {
    RISING_16(1), RISING_16(17), RISING_16(33), RISING_16(49), RISING_16(65), // Strings.
    SAME_16(1),   SAME_16(1),    SAME_16(1),                                  // Small integers.
    SAME_16(2),   SAME_16(3),    SAME_16(4),    SAME_16(5),    SAME_16(6),
    SAME_16(7),   SAME_16(8),    RISING_4(2),   RISING_4(6),   [STRIP_TAG_DECIMAL] = 9,
};

const uint8_t *strip_read_rare(const uint8_t *entry, struct listpack_value *out) {
    ASSERT(entry[0] >= STRIP_TAG_SIGNED && entry[0] < STRIP_TAG_DECIMAL);
    const uint8_t *next = strip_next(entry);
    if (entry[0] < STRIP_TAG_STRING_16) {
        size_t unused_bits = 64 - 8 * (size_t)(next - entry - 1);
        *out = (struct listpack_value){.number = (int64_t)strip_word_before(next) >> unused_bits};
    } else {
        const uint8_t *text = entry + (entry[0] == STRIP_TAG_STRING_16 ? 3 : 5);
        *out = (struct listpack_value){.text = {text, (size_t)(next - text)}};
    }
    return next;
}

/* -- writing -- */

static ALWAYS_INLINE void encode_number(int64_t number, struct strip_entry *out) {
    uint64_t bits = (uint64_t)number;
    if (bits < STRIP_TAG_UNSIGNED - STRIP_TAG_SMALL) {
        *out = (struct strip_entry){.tag = (uint8_t)(STRIP_TAG_SMALL + bits)};
    } else if (LIKELY(bits >> 60 == 0)) {
        unsigned width = (unsigned)(71 - __builtin_clzll(bits >> 4)) / 8;
        *out = (struct strip_entry){
            (uint8_t)((width + 7) << 4 | (bits & 15)), (uint8_t)width, bits >> 4, {NULL, 0}};
    } else {
        unsigned width = (unsigned)(71 - __builtin_clrsbll(number)) / 8;
        *out = (struct strip_entry){
            (uint8_t)(STRIP_TAG_SIGNED + width - 1), (uint8_t)width, bits, {NULL, 0}};
    }
}

void strip_encode_number(int64_t number, struct strip_entry *out) {
    encode_number(number, out);
}

static ALWAYS_INLINE void encode_string(struct bytes text, struct strip_entry *out) {
    if (LIKELY(text.len < STRIP_TAG_SMALL)) {
        *out = (struct strip_entry){.tag = (uint8_t)text.len, .text = text};
    } else if (text.len <= UINT16_MAX) {
        *out = (struct strip_entry){STRIP_TAG_STRING_16, 2, text.len, text};
    } else {
        ASSERT(text.len <= UINT32_MAX);
        *out = (struct strip_entry){STRIP_TAG_STRING_32, 4, text.len, text};
    }
}

/* Most texts are not integers, which their length or one of their ends shows. */
static inline bool may_be_integer(struct bytes text) {
    return text.len - 1 < NUMBER_TEXT_MAX - 1 && text.data[0] <= '9' &&
           text.data[text.len - 1] <= '9';
}

static NOINLINE void encode_possible_integer(struct bytes text, struct strip_entry *out) {
    int64_t number;
    if (number_parse_i64(text, &number)) {
        encode_number(number, out);
    } else {
        encode_string(text, out);
    }
}

void strip_encode(struct bytes text, struct strip_entry *out) {
    if (may_be_integer(text)) return encode_possible_integer(text, out);
    encode_string(text, out);
}

static ALWAYS_INLINE uint8_t *write_head(uint8_t *at, const struct strip_entry *entry) {
    at[0] = entry->tag;
    return bytes_put(at + 1, bytes_of(&entry->word, entry->word_len & 15));
}

static NOINLINE uint8_t *write_long_string(uint8_t *at, const struct strip_entry *entry) {
    at = write_head(at, entry);
    mem_copy_last_use(at, entry->text);
    return at + entry->text.len;
}

uint8_t *strip_write(uint8_t *at, const struct strip_entry *entry) {
    if (entry->text.len == 0) return write_head(at, entry);
    if (UNLIKELY(entry->word_len != 0)) return write_long_string(at, entry);
    at[0] = entry->tag;
    return bytes_put(at + 1, entry->text);
}

/* -- searching -- */

static ALWAYS_INLINE struct strip_match find(const uint8_t *entry, size_t count,
                                             const struct strip_entry *wanted, bool has_pairs) {
    // The tag and the last byte exclude most entries.
    const size_t len = strip_entry_len(wanted);
    const struct bytes tail =
        wanted->text.len > 0 ? wanted->text : bytes_of(&wanted->word, wanted->word_len & 15);
    const uint8_t tag = wanted->tag;
    const uint8_t last = tail.len > 0 ? tail.data[tail.len - 1] : tag;
    for (size_t index = 0; index < count; index++) {
        const uint8_t *next = strip_next(entry);
        if (entry[0] == tag && next[-1] == last && entry + len == next &&
            bytes_equal(bytes_of(next - tail.len, tail.len), tail))
            return (struct strip_match){entry, index};
        entry = has_pairs ? strip_next(next) : next;
    }
    return (struct strip_match){NULL, 0};
}

struct strip_match strip_find(const uint8_t *strip, size_t count,
                              const struct strip_entry *wanted) {
    return find(strip, count, wanted, false);
}

struct strip_match strip_find_pair(const uint8_t *strip, size_t count,
                                   const struct strip_entry *wanted) {
    return find(strip, count, wanted, true);
}

/* -- decimals --
 *
 * The word has the digits as an integer, and in its lowest bits how many of them follow the point. */

enum { SCALE_BITS = 5, SCALE_MAX = 19 };

static const uint64_t powers_of_ten[SCALE_MAX + 1] = {
    1,
    10,
    100,
    1000,
    10000,
    100000,
    1000000,
    10000000,
    100000000,
    1000000000,
    10000000000,
    100000000000,
    1000000000000,
    10000000000000,
    100000000000000,
    1000000000000000,
    10000000000000000,
    100000000000000000,
    1000000000000000000,
    10000000000000000000u,
};

/* False unless format_decimal would give the same text. */
static bool parse_decimal(struct bytes text, uint64_t *out_word) {
    if (text.len <= sizeof(*out_word) || text.len > SCALE_MAX + (text.data[0] == '0' ? 2u : 1u) ||
        text.data[0] == '.' || (text.data[0] == '0' && text.data[1] != '.'))
        return false;
    const uint8_t *end = text.data + text.len;
    const uint8_t *point = NULL;
    uint64_t digits = 0; // Nineteen of them can't overflow, also after a leading zero.
    for (const uint8_t *at = text.data; at < end; at++) {
        uint64_t digit = *at - (uint64_t)'0';
        if (LIKELY(digit <= 9)) {
            digits = digits * 10 + digit;
        } else if (*at == '.' && point == NULL) {
            point = at;
        } else {
            return false;
        }
    }
    if (point == NULL || point + 1 == end || digits >> 57 != 0) return false;
    *out_word = digits << SCALE_BITS | (uint64_t)(end - point - 1);
    return true;
}

static struct bytes format_decimal(uint64_t word, char out[static STRIP_DECIMAL_TEXT_MAX]) {
    size_t scale = word % (1u << SCALE_BITS);
    char digits[NUMBER_TEXT_MAX];
    size_t count = number_format_u64(word >> SCALE_BITS, digits);
    if (count <= scale) {
        memset(out, '0', STRIP_DECIMAL_TEXT_MAX);
        out[1] = '.';
        memcpy(out + 2 + scale - count, digits, count);
        return bytes_of(out, 2 + scale);
    }
    memcpy(out, digits, count - scale);
    out[count - scale] = '.';
    memcpy(out + count - scale + 1, digits + count - scale, scale);
    return bytes_of(out, count + 1);
}

void strip_encode_score(struct bytes text, struct strip_entry *out) {
    uint64_t word;
    if (parse_decimal(text, &word)) {
        *out = (struct strip_entry){STRIP_TAG_DECIMAL, sizeof(word), word, {NULL, 0}};
    } else {
        strip_encode(text, out);
    }
}

double strip_decimal_value(const uint8_t *entry) {
    uint64_t word = strip_word_before(entry + 1 + sizeof(word));
    uint64_t digits = word >> SCALE_BITS;
    uint64_t divisor = powers_of_ten[word % (1u << SCALE_BITS)];
    // Both operands are exact as doubles, so the quotient is rounded correctly.
    if (digits >> 53 == 0) return (double)digits / (double)divisor;
    // Otherwise the quotient gets 61 to 63 bits. Its lowest bit is set if there is a remainder.
    int shift = 62 + __builtin_clzll(digits) - __builtin_clzll(divisor);
    __uint128_t dividend = (__uint128_t)digits << shift;
    uint64_t quotient = (uint64_t)(dividend / divisor);
    quotient |= (__uint128_t)quotient * divisor != dividend;
    uint64_t factor_bits = (uint64_t)(1023 - shift) << 52; // 2 to the power of -shift.
    double factor;
    memcpy(&factor, &factor_bits, sizeof(factor));
    return (double)(int64_t)quotient * factor;
}

static ALWAYS_INLINE const uint8_t *read_any(const uint8_t *entry, struct listpack_value *out,
                                             char scratch[static STRIP_DECIMAL_TEXT_MAX]) {
    if (LIKELY(entry[0] != STRIP_TAG_DECIMAL)) return strip_read(entry, out);
    const uint8_t *next = strip_next(entry);
    *out = (struct listpack_value){.text = format_decimal(strip_word_before(next), scratch)};
    return next;
}

const uint8_t *strip_read_score(const uint8_t *entry, struct listpack_value *out,
                                char scratch[static STRIP_DECIMAL_TEXT_MAX]) {
    return read_any(entry, out, scratch);
}

/* -- listpacks -- */

/* The text may overlap the entry. */
static NOINLINE uint8_t *write_text_in_place(uint8_t *at, struct bytes text, bool is_score) {
    struct strip_entry entry;
    if (is_score) {
        strip_encode_score(text, &entry);
    } else {
        strip_encode(text, &entry);
    }
    if (entry.text.len > 0) memmove(at + 1 + entry.word_len, entry.text.data, entry.text.len);
    return write_head(at, &entry) + entry.text.len;
}

size_t strip_from_listpack(uint8_t *block, size_t count, bool has_scores) {
    uint8_t *begin = block + LISTPACK_HEADER_BYTES;
    uint8_t *at = begin;
    const uint8_t *next = begin;
    for (bool is_score = false; count > 0; count--, is_score ^= has_scores) {
        struct listpack_value value;
        ASSERT(next != NULL);
        next = listpack_entry_read(next, &value);
        if (value.text.data == NULL) {
            struct strip_entry entry;
            encode_number(value.number, &entry);
            at = write_head(at, &entry);
        } else if (is_score || value.text.len >= STRIP_TAG_SMALL || may_be_integer(value.text)) {
            at = write_text_in_place(at, value.text, is_score);
        } else {
            memmove(at + 1, value.text.data, value.text.len);
            at[0] = (uint8_t)value.text.len;
            at += 1 + value.text.len;
        }
    }
    return (size_t)(at - begin);
}

static ALWAYS_INLINE void read_in_turn(struct strip_sequence *sequence, struct listpack_value *out,
                                       char scratch[static STRIP_DECIMAL_TEXT_MAX]) {
    const uint8_t *next = read_any(sequence->first, out, scratch);
    sequence->count--;
    if (sequence->second == NULL) {
        sequence->first = next;
    } else {
        sequence->first = sequence->second;
        sequence->second = next;
    }
}

void strip_sequence_read(struct strip_sequence *sequence, struct listpack_value *out,
                         char scratch[static STRIP_DECIMAL_TEXT_MAX]) {
    read_in_turn(sequence, out, scratch);
}

void strip_to_listpack(const struct strip_sequence *sequence, uint8_t *block) {
    uint8_t *at = block + LISTPACK_HEADER_BYTES;
    for (struct strip_sequence rest = *sequence; rest.count > 0;) {
        struct listpack_value value;
        char scratch[STRIP_DECIMAL_TEXT_MAX];
        read_in_turn(&rest, &value, scratch);
        at = listpack_entry_put(at, &value);
    }
    *at = LISTPACK_END;
    listpack_put_header(block, (size_t)(at + 1 - block), sequence->count);
}

uint8_t *strip_create_listpack(const struct strip_sequence *sequence) {
    uint8_t *block = mem_alloc(strip_listpack_bytes_max(sequence));
    strip_to_listpack(sequence, block);
    listpack_shrink(&block);
    return block;
}

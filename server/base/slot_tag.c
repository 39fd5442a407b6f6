#include "server/base/slot_tag.h"

#include "server/base/compiler.h"
#include "server/base/processor.h"

/* CRC16 is linear: a bit that changes in the text always changes the same bits of the slot. So six
 * octal digits (a number of 18 bits) reach every slot from that of "000000", and for each bit of
 * the slot there is a number whose bits change it alone. */
enum { SLOT_OF_ZEROS = 14824 };
static const uint32_t changes_bit[] = {0240607, 061230, 041324, 042553,  0200233, 0201162, 0221743,
                                       041320,  01104,  041657, 0240717, 061010,  041764,  0240571};

void slot_tag_write(uint16_t slot, char out[SLOT_TAG_LENGTH + 1]) {
    uint32_t number = 0;
    for (unsigned bit = 0; bit < ARRAY_COUNT(changes_bit); bit++) {
        if (((slot ^ SLOT_OF_ZEROS) >> bit & 1) != 0) number ^= changes_bit[bit];
    }
    for (int i = SLOT_TAG_LENGTH - 1; i >= 0; i--, number >>= 3)
        out[i] = (char)('0' + (number & 7));
    out[SLOT_TAG_LENGTH] = '\0';
}

static NOINLINE uint16_t slot_of_any_name(struct bytes name) {
    const uint8_t *open = name.len == 0 ? NULL : (const uint8_t *)memchr(name.data, '{', name.len);
    if (open != NULL) {
        size_t start = (size_t)(open - name.data) + 1;
        const uint8_t *close = (const uint8_t *)memchr(name.data + start, '}', name.len - start);
        if (close != NULL && close > open + 1)
            name = bytes_of(open + 1, (size_t)(close - open) - 1);
    }
    return crc16(name) & (SLOT_TAG_SLOTS - 1);
}

/* True when a name of 16 to 32 bytes has no hash tag: cheaper than a call of memchr. */
static inline bool is_short_and_untagged(struct bytes name) {
    const size_t width = PROCESSOR_MATCH_BYTES;
    if (name.len < width || name.len > 2 * width) return false;
    return (processor_match_bytes(name.data, '{') |
            processor_match_bytes(name.data + name.len - width, '{')) == 0;
}

uint16_t slot_of_name(struct bytes name) {
    return is_short_and_untagged(name) ? crc16(name) % SLOT_TAG_SLOTS : slot_of_any_name(name);
}

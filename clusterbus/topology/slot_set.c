#include "clusterbus/topology/slot_set.h"

void slot_set_encode(const struct slot_set *set, struct buffer *out) {
    const uint8_t *bytes = (const uint8_t *)set->words;
    size_t start = slot_set_next(set, 0) / 8;
    size_t end = sizeof(*set);
    while (end > start && bytes[end - 1] == 0)
        end--;
    codec_write(out, 2, start);
    codec_write(out, 2, end - start);
    buffer_append(out, bytes + start, end - start);
}

void slot_set_decode(struct codec_reader *reader, struct slot_set *out_set) {
    size_t start = codec_read(reader, 2, sizeof(*out_set));
    struct bytes bits = codec_read_bytes(reader, codec_read(reader, 2, sizeof(*out_set) - start));
    codec_require(reader, bits.len > 0 && bits.data[0] != 0 && bits.data[bits.len - 1] != 0);
    *out_set = (struct slot_set){0};
    memcpy((uint8_t *)out_set->words + start, bits.data, bits.len);
}

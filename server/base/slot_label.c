#include "server/base/slot_label.h"

static const char *const names[SLOT_LABEL_COUNT] = {"none", "exporting", "importing", "discardable",
                                                    "granted"};

bool slot_label_next_line(enum slot_label label, const struct slot_set *slots, unsigned *from,
                          struct buffer *out) {
    struct slot_range range;
    unsigned first = *from;
    buffer_clear(out);
    buffer_append_text(out, names[label]);
    while (out->len + sizeof(" 16383-16383") <= SLOT_LABEL_LINE_MAX &&
           slot_set_next_range(slots, *from, &range)) {
        buffer_append_format(out, " %u-%u", range.first, range.last);
        *from = range.last + 1u;
    }
    return *from != first;
}

bool slot_label_parse(struct bytes line, enum slot_label *out_label, struct slot_set *out_slots) {
    const uint8_t *space = line.len == 0 ? NULL : memchr(line.data, ' ', line.len);
    if (space == NULL) return false;
    struct bytes name = bytes_of(line.data, (size_t)(space - line.data));
    *out_label = SLOT_LABEL_NONE;
    for (enum slot_label label = 0; label < SLOT_LABEL_COUNT; label++)
        if (bytes_equal_text(name, names[label])) *out_label = label;
    return slot_set_read(bytes_from(line, name.len + 1), out_slots);
}

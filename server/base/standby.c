#include "server/base/standby.h"

#include "server/base/number.h"

enum { MEMBERS = sizeof(struct position) / sizeof(uint64_t) };

void position_write(const struct position *position, struct buffer *out) {
    uint64_t members[MEMBERS];
    memcpy(members, position, sizeof(members));
    for (size_t i = 0; i < MEMBERS; i++)
        buffer_append_format(out, ":%llu", (unsigned long long)members[i]);
}

/* Takes the text before the next separator, and that separator. */
static struct bytes take_word(struct bytes *text, char separator) {
    const uint8_t *end = text->len == 0 ? NULL : memchr(text->data, separator, text->len);
    struct bytes word = end == NULL ? *text : bytes_of(text->data, (size_t)(end - text->data));
    if (text->len > 0) *text = bytes_from(*text, word.len + (end != NULL));
    return word;
}

bool position_read(struct bytes text, struct position *out) {
    uint64_t members[MEMBERS];
    if (take_word(&text, ':').len > 0) return false;
    for (size_t i = 0; i < MEMBERS; i++)
        if (!number_parse_u64(take_word(&text, ':'), &members[i])) return false;
    memcpy(out, members, sizeof(members));
    return text.len == 0 && out->state <= POSITION_HALTED;
}

void positions_write(const struct position *positions, const struct slot_set *slots,
                     struct buffer *out) {
    unsigned written = HASH_SLOT_COUNT;
    SLOT_SET_FOR_EACH (slot, slots) {
        if (written == HASH_SLOT_COUNT || !position_equal(&positions[written], &positions[slot])) {
            if (written != HASH_SLOT_COUNT) buffer_append_u8(out, ' ');
            written = slot;
            position_write(&positions[slot], out);
        }
        unsigned first = slot;
        while (slot + 1 < HASH_SLOT_COUNT && slot_set_has(slots, slot + 1) &&
               position_equal(&positions[written], &positions[slot + 1]))
            slot++;
        buffer_append_format(out, " %u-%u", first, slot);
    }
}

/* With `positions` NULL it only checks. */
static bool read_runs(struct bytes text, struct position *positions, struct slot_set *slots) {
    struct position position = {0};
    *slots = (struct slot_set){0};
    for (uint64_t end = 0; text.len > 0;) {
        struct bytes word = take_word(&text, ' ');
        uint64_t first;
        uint64_t last;
        if (bytes_start_with(word, ":")) {
            if (!position_read(word, &position)) return false;
            continue;
        }
        if (!number_parse_u64(take_word(&word, '-'), &first) || !number_parse_u64(word, &last) ||
            first < end || first > last || last >= HASH_SLOT_COUNT)
            return false;
        for (end = first; end <= last; end++) {
            slot_set_add(slots, (unsigned)end);
            if (positions != NULL) positions[end] = position;
        }
    }
    return true;
}

bool positions_read(struct bytes text, struct position *positions, struct slot_set *out_slots) {
    return read_runs(text, NULL, out_slots) && read_runs(text, positions, out_slots);
}

const char *standby_undecided_advice(enum standby_role role) {
    if (role == STANDBY_TAKING_OVER)
        return "This cluster was asked to take over, and its source may refuse writes. If that "
               "lasts, start the follower or restore its link. Without a follower, --cluster "
               "switchover here calls the request off, and --cluster promote at the source lets "
               "that take writes again.";
    if (role == STANDBY_HANDING_OVER)
        return "This cluster is handing over and refuses writes, and its standby may take them "
               "already. If that lasts, start the follower or restore its link. Without a "
               "follower, run --cluster check at the standby. Only if that takes no writes, run "
               "--cluster promote here.";
    return NULL;
}

#include "server/aof/history_note.h"

#include <limits.h>
#include <string.h>

#include "server/base/number.h"

#define PRIMARY_PREFIX "#HISTORY:primary:"
#define REPLICA_PREFIX "#HISTORY:replica:"

void history_note_write(const struct history_note *note, struct buffer *out) {
    buffer_append_text(out, note->has_own_writes ? PRIMARY_PREFIX : REPLICA_PREFIX);
    buffer_append_text(out, note->id);
    if (note->has_offset)
        buffer_append_format(out, ":%llu:%d", (unsigned long long)note->offset, note->database);
    buffer_append_text(out, "\r\n");
}

static bool parse_id(struct bytes text, struct history_note *note) {
    if (text.len < HISTORY_NOTE_ID_LEN) return false;
    for (size_t i = 0; i < HISTORY_NOTE_ID_LEN; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~') return false;
        note->id[i] = (char)text.data[i];
    }
    return true;
}

/* ":<offset>:<database>" */
static bool parse_position(struct bytes text, struct history_note *note) {
    if (text.data[0] != ':') return false;
    text = bytes_from(text, 1);
    const uint8_t *colon = text.len == 0 ? NULL : memchr(text.data, ':', text.len);
    if (colon == NULL) return false;
    size_t len = (size_t)(colon - text.data);
    uint64_t database = 0;
    if (!number_parse_u64(bytes_of(text.data, len), &note->offset) || note->offset >= INT64_MAX ||
        !number_parse_u64(bytes_from(text, len + 1), &database) || database > INT_MAX)
        return false;
    note->database = (int)database;
    note->has_offset = true;
    return true;
}

bool history_note_parse(struct bytes text, struct history_note *out) {
    struct history_note note = {.has_own_writes = bytes_start_with(text, PRIMARY_PREFIX)};
    if (!note.has_own_writes && !bytes_start_with(text, REPLICA_PREFIX)) return false;
    text = bytes_from(text, strlen(note.has_own_writes ? PRIMARY_PREFIX : REPLICA_PREFIX));
    if (!parse_id(text, &note)) return false;
    text = bytes_from(text, HISTORY_NOTE_ID_LEN);
    if (text.len > 0 && !parse_position(text, &note)) return false;
    *out = note;
    return true;
}

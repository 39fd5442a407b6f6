#include "server/forward/note.h"

#include "server/base/ledger.h"

enum { NUMBER_BYTES = 3 * 8 };

void note_send(struct mux_stream *stream, const struct note *note) {
    struct buffer bytes = {.account = LEDGER_CLIENTS};
    uint8_t start[1 + NUMBER_BYTES] = {note->type};
    for (unsigned i = 0; i < NUMBER_BYTES; i++)
        start[1 + i] = (uint8_t)(note->numbers[i / 8] >> i % 8 * 8);
    buffer_append(&bytes, start, sizeof(start));
    buffer_append_bytes(&bytes, note->text);
    mux_send_note(stream, buffer_view(&bytes));
    buffer_deinit(&bytes);
}

bool note_parse(struct bytes bytes, struct note *out) {
    if (bytes.len <= NUMBER_BYTES) return false;
    *out = (struct note){.type = bytes.data[0], .text = bytes_from(bytes, 1 + NUMBER_BYTES)};
    for (unsigned i = 0; i < NUMBER_BYTES; i++)
        out->numbers[i / 8] |= (uint64_t)bytes.data[1 + i] << i % 8 * 8;
    return true;
}

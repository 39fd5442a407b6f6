/* Any annotation is refused, or is read as a note that survives being written and read again.
 *
 * Run: history_note_fuzz CORPUS_FOLDER
 */
#include <string.h>

#include "server/aof/history_note.h"
#include "server/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct history_note note;
    struct history_note again;
    if (!history_note_parse(bytes_of(data, size), &note)) return 0;
    struct buffer text = {0};
    history_note_write(&note, &text);
    ASSERT(history_note_parse(bytes_of(text.data, text.len - strlen("\r\n")), &again));
    ASSERT(strcmp(note.id, again.id) == 0 && note.has_own_writes == again.has_own_writes);
    ASSERT(note.has_offset == again.has_offset && note.offset == again.offset);
    ASSERT(note.database == again.database);
    buffer_deinit(&text);
    return 0;
}

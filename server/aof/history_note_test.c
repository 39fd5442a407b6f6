#include <criterion/criterion.h>

#include "server/aof/history_note.h"

#define ID "0123456789012345678901234567890123456789"

Test(history_note, what_is_read_is_written_the_same_way) {
    static const char *const lines[] = {"#HISTORY:primary:" ID ":4711:3\r\n",
                                        "#HISTORY:replica:" ID "\r\n"};
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        struct history_note note;
        struct buffer text = {0};
        cr_assert(history_note_parse(bytes_of(lines[i], strlen(lines[i]) - 2), &note));
        cr_expect(note.has_own_writes == (i == 0) && note.has_offset == (i == 0));
        history_note_write(&note, &text);
        cr_expect(bytes_equal_text(buffer_view(&text), lines[i]));
        buffer_deinit(&text);
    }
}

Test(history_note, other_and_damaged_annotations_are_refused) {
    static const char *const lines[] = {
        "#TS:1",
        "#HISTORY:other:" ID,
        "#HISTORY:primary:0123",
        "#HISTORY:primary:" ID "0",
        "#HISTORY:primary:" ID ":",
        "#HISTORY:primary:" ID ":47",
        "#HISTORY:primary:" ID ":47:-1",
        "#HISTORY:primary:" ID ":47:2147483648",
        "#HISTORY:primary:" ID ":9223372036854775807:0",
    };
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        struct history_note note;
        cr_expect_not(history_note_parse(bytes_of_text(lines[i]), &note), "%s", lines[i]);
    }
}

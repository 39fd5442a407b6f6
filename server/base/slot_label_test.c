#include <criterion/criterion.h>

#include "server/base/slot_label.h"

Test(slot_label, scattered_slots_take_several_lines) {
    struct slot_set slots = {0};
    struct slot_set all = {0};
    struct buffer line = {0};
    for (unsigned slot = 1; slot < HASH_SLOT_COUNT; slot += 2)
        slot_set_add(&slots, slot);
    for (unsigned from = 0; slot_label_next_line(SLOT_LABEL_IMPORTING, &slots, &from, &line);) {
        enum slot_label label;
        struct slot_set part;
        cr_assert_leq(line.len, SLOT_LABEL_LINE_MAX);
        cr_assert(slot_label_parse(buffer_view(&line), &label, &part));
        cr_assert_eq(label, SLOT_LABEL_IMPORTING);
        slot_set_add_all(&all, &part);
    }
    cr_assert_arr_eq(&all, &slots, sizeof(all));
    buffer_deinit(&line);
}

Test(slot_label, unknown_means_keep) {
    enum slot_label label;
    struct slot_set slots;
    cr_assert(slot_label_parse(BYTES_LITERAL("future 1-2"), &label, &slots));
    cr_assert_eq(label, SLOT_LABEL_NONE);
    cr_assert_not(slot_label_parse(BYTES_LITERAL("discardable 1-"), &label, &slots));
    cr_assert_not(slot_label_parse(BYTES_LITERAL(""), &label, &slots));
}

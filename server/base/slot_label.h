/* The part of a slot's state that is stored with its keys (docs/internals/slot-migration.md).
 *
 * The replication stream, snapshots and append-only files all carry it as lines of this form:
 *
 *     importing 0-9 20-20
 */
#pragma once

#include "server/base/slot_set.h"

enum slot_label {
    SLOT_LABEL_NONE, /* The keys are kept, whoever owns the slot. */
    SLOT_LABEL_EXPORTING,
    SLOT_LABEL_IMPORTING,
    SLOT_LABEL_DISCARDABLE,
    SLOT_LABEL_GRANTED, /* Exporting, and the target may have claimed the slot by gossip. */
    SLOT_LABEL_COUNT,
};

#define SLOT_LABEL_RDB_FIELD "dunlin-slots"
#define SLOT_LABEL_ANNOTATION "#SLOTS:"

/* Other servers read annotations of up to 1024 bytes. */
enum { SLOT_LABEL_LINE_MAX = 1000 };

/* Replaces the contents of `out` with a line for the slots from `*from` on, as many as fit, and
 * advances `*from`. False: no slots are left. */
bool slot_label_next_line(enum slot_label label, const struct slot_set *slots, unsigned *from,
                          struct buffer *out);

/* False: the line is damaged. An unknown label is read as SLOT_LABEL_NONE. */
bool slot_label_parse(struct bytes line, enum slot_label *out_label, struct slot_set *out_slots);

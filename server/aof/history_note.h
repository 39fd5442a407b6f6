/* The annotation that places an append-only file in a replication history (adr/0069):
 *
 *     #HISTORY:primary:<replication id>:<offset>:<database>
 *     #HISTORY:replica:<replication id>
 *
 * Offset and database describe the data at this point of the file. They may be missing with either
 * role. The role and the id also hold for the commands that follow.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"

enum { HISTORY_NOTE_ID_LEN = 40 };

struct history_note {
    char id[HISTORY_NOTE_ID_LEN + 1]; /* "": there is no note. */
    bool has_own_writes;              /* The data may have writes that it took as a primary. */
    bool has_offset;
    uint64_t offset;
    int database; /* Selected in the stream at `offset`. */
};

/* Appends the annotation with its line end. */
void history_note_write(const struct history_note *note, struct buffer *out);

/* `text` is an annotation without its line end. False: it is another one, or damaged, and `out` is
 * unchanged. */
bool history_note_parse(struct bytes text, struct history_note *out);

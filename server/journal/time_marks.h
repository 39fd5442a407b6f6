/* Time marks in the replication stream, for an archiver (base/archive_marks.h).
 *
 * A *dated* journal writes one before the first unit of each millisecond. The append-only file gets no
 * marks. Any thread.
 */
#pragma once

#include "server/journal/journal.h"

enum journal_dating {
    JOURNAL_UNDATED,
    JOURNAL_DATED,
    JOURNAL_NEWLY_DATED, /* The next mark says that earlier writes may have no time. */
};

void journal_set_dating(struct journal *journal, enum journal_dating dating);
bool journal_is_dated(const struct journal *journal); /* One relaxed load. */

/* The mark follows the next time mark, which precedes the next unit at the latest. */
void journal_queue_mark(struct journal *journal, const struct bytes *argv, uint32_t argc);
bool journal_has_queued_marks(struct journal *journal);
/* Writes a time mark and the queued marks now. Returns their length, and the offset after them. */
uint64_t journal_write_marks(struct journal *journal, uint64_t *out_end);

/* The command with which the server deletes a key by its own decision. */
struct bytes journal_expiry_command(const struct journal *journal, bool is_lazy);

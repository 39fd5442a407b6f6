/* The names of keys that have moved to another node since the last dump.
 *
 * A node without an append-only file starts from its last dump. That dump still contains the keys
 * that were migrated since then, with values that the new owner may have changed or deleted long
 * ago. So each MIGRATE writes the names of the moved keys to a file beside nodes.conf. At the next
 * start these keys are deleted before any client can read them, and before the cluster takes them
 * for the slot's data.
 *
 * Every note has a *number*, and numbers only rise. A dump contains the last number at its time;
 * notes up to that number are no longer needed. A key that comes back is noted, too: then the
 * dump's value is better than none.
 *
 * The file is written, but not synced: it survives the end of the process, but a power cut may lose
 * its last seconds. Functions may be called from any thread, except where it says otherwise.
 *
 * The file is a sequence of records, little endian:
 *
 *   8 CRC64 of the rest | 8 number | 4 database, top bit: came back | 4 length | name
 *
 * The labels that slots have got since the dump are noted too, as keys of MOVED_LABELS that came back
 * (earlier releases skip those). The name is a line of server/base/slot_label.h.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/unsharded.h"

struct moved_keys;

#define MOVED_LABELS UINT32_C(0x7fffffff)

struct moved_key {
    uint32_t db;
    struct bytes name;
};

/* `path`: of the file, which is created with the first note. */
struct moved_keys *moved_keys_create(const char *path, const struct unsharded *unsharded);
void moved_keys_destroy(struct moved_keys *moved); /* NULL is fine. Leaves the file. */

/* Notes that keys have left, or come back. `dump_number` is the last dump's: notes that it contains
 * are dropped first. Returns the number of the last note. A disk error is logged, and the keys are
 * not noted. Cost: one write; after a new dump also a rewrite of the notes that are still needed.
 */
uint64_t moved_keys_note(struct moved_keys *moved, uint64_t dump_number,
                         const struct moved_key *keys, uint32_t count, bool has_come_back);

/* Whether a key with this hash slot may have been noted. O(1), without a lock. */
bool moved_keys_has_slot(const struct moved_keys *moved, uint16_t slot);

/* Drops all notes if the dump covers them, since they would be wrong for a restored older dump.
 * Never waits for the lock. */
void moved_keys_tidy(struct moved_keys *moved, uint64_t dump_number);

/* Drops all notes, because the data is about to be replaced. */
void moved_keys_forget(struct moved_keys *moved);

/* Calls `visit` for each key that must be deleted from a dump of this number, sorted by database.
 * The names are valid during the call. Returns the last number, which the next dump covers. Call
 * this at the start, before the first note. */
typedef void moved_keys_visit(void *arg, const struct moved_key *keys, uint32_t count);
uint64_t moved_keys_each(struct moved_keys *moved, uint64_t dump_number, moved_keys_visit *visit,
                         void *arg);
/* After moved_keys_each: visits the labels that such a dump lacks, oldest first. */
void moved_keys_each_label(struct moved_keys *moved, uint64_t dump_number,
                           void (*visit)(void *arg, struct bytes line), void *arg);

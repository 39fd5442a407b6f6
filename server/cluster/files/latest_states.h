/* `nodes.conf.latest`: the newest states of nodes.conf, in preallocated disk space.
 *
 * Replacing nodes.conf durably takes two fsyncs, each with a commit of the file system's journal.
 * Overwriting allocated space needs no sync to survive a crash of the process, and one short
 * fdatasync to survive a power cut. So a new state is written here first, and to nodes.conf later.
 *
 * The file has four *cells*, each for a whole state. A new state never overwrites the last one that
 * was written, the last one that is durable, or the one that is being synced. So the newest state
 * survives a crash of the process, and the newest durable one survives a power cut.
 *
 *   8 "DUNLINST" | 8 number | 8 length | 8 checksum of the text | 2 x 8 bases | 8 unused
 *   | 8 checksum of these 56 bytes | the text
 *
 * A *base* is the checksum (conf_edits.h) of the nodes.conf that a state replaces. There are two
 * while nodes.conf is being written. If nodes.conf matches neither at a start, it has been edited,
 * or another server has written it.
 *
 * The caller serialises all calls except latest_states_sync.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"

enum { LATEST_BASE_COUNT = 2 };

struct latest_states;

struct latest_state {
    uint64_t number; /* Higher is newer. */
    uint64_t bases[LATEST_BASE_COUNT];
    struct bytes text;
};

/* Opens the file, read-only if it is not writable. Returns NULL with errno, which is EINVAL for a
 * file of another format. */
struct latest_states *latest_states_open(const char *path);

/* Creates a new file for states of `text_bytes` and somewhat more, durable and without a state. It
 * replaces the file at `path`. NULL: errno has the reason; the old file still exists.
 */
struct latest_states *latest_states_create(const char *path, size_t text_bytes);
void latest_states_close(struct latest_states *states); /* NULL is fine. The file stays. */

/* How a file's newest state relates to the nodes.conf that a start finds. */
enum latest_relation {
    LATEST_NONE,        /* There is no state that nodes.conf does not have. */
    LATEST_NEWER,       /* The state is newer than this nodes.conf. */
    LATEST_READDRESSED, /* The same, but addresses in nodes.conf were edited since. */
    LATEST_OTHER,       /* nodes.conf was changed in another way, or the state is older. */
};

/* Finds the newest intact state for the nodes.conf with this checksum, and appends it to
 * `out_text`. `out_number` is the highest number in the file, or 0. */
enum latest_relation latest_states_find(struct latest_states *states, uint64_t base,
                                        uint64_t *out_number, struct buffer *out_text);

/* Writes a state, which then survives a crash of the process. False: it is too long, or errno has
 * the reason. Earlier states stay intact. */
MUST_USE bool latest_states_put(struct latest_states *states, const struct latest_state *state);
/* Whether a text of this length fits into a cell. */
bool latest_states_fits(const struct latest_states *states, size_t text_bytes);

/* The three steps that make the last state durable. Only latest_states_sync waits for the disk. It
 * needs no lock, so other states can be written meanwhile. */
void latest_states_begin_sync(struct latest_states *states);
MUST_USE bool latest_states_sync(const struct latest_states *states);
void latest_states_end_sync(struct latest_states *states, bool is_synced);

/* Whether `path` still names this file. */
bool latest_states_is_named(const struct latest_states *states, const char *path);

/* Tells the dump file that this server wrote from one that an operator has put in its place. Only the
 * nodes of a cluster do so: docs/internals/spec/cluster-bus.md 10.4.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct snapshotter;

/* Of the size and both ends: a dump begins with its time and ends with its checksum. 0: no file. */
uint64_t file_digest(int folder, const char *name);

/* From now on, `keep` gets each dump file that is about to be overwritten, unless it has this digest
 * or this process wrote it. Before the first save. */
void snapshot_guard_dump(struct snapshotter *snapshotter, uint64_t digest,
                         void (*keep)(void *state, int folder, const char *name), void *state);
/* The digest of the server's own last dump; after a change of dbfilename, that of the present file. */
uint64_t snapshot_own_dump(const struct snapshotter *snapshotter);

/* Renames `temporary` to the dump file `name`. False with errno. Any thread. */
bool snapshot_replace_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                           const char *name);
/* Appends a line to the server's own dump, so that it differs from every backup that was made of it.
 * Loaders read nothing after the checksum. A dump with other contents is left alone. Call it when no
 * save can follow. */
void snapshot_mark_dump_outdated(struct snapshotter *snapshotter);
/* Schedules a save if there are save points. Everything is parked. */
void snapshot_renew_dump(struct snapshotter *snapshotter);

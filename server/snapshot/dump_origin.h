/* Tells the dump file that this server wrote from one that an operator has put in its place. Only the
 * nodes of a cluster do so: docs/internals/whose-data-wins.md.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct snapshotter;

/* What a new primary without save points does with its own dump. */
enum dump_kind {
    DUMP_SAVED,   /* An operator wants it: it stays. */
    DUMP_OF_SYNC, /* Left by a full synchronisation: it is deleted. */
    DUMP_UNKNOWN, /* A replica has loaded it, and it may be either: it goes to `keep`. */
};

/* Of the size and both ends: a dump begins with its time and ends with its checksum. 0: no file. */
uint64_t file_digest(int folder, const char *name);

/* From now on, `keep` gets each dump file that is about to be overwritten, unless it has this digest
 * or this process wrote it. Before the first save. */
void snapshot_guard_dump(struct snapshotter *snapshotter, uint64_t digest,
                         void (*keep)(void *state, int folder, const char *name), void *state);
/* Without save points the dump outlasts the stop, and its digest does not show that an equal backup
 * was copied over it. So the file is watched for writes. Call it after each save. */
void snapshot_watch_dump(struct snapshotter *snapshotter);
/* The digest of the server's own last dump; after a change of dbfilename, that of the present file. */
uint64_t snapshot_own_dump(const struct snapshotter *snapshotter);

/* Renames `temporary` to the dump file `name`. False with errno. Any thread. */
bool snapshot_replace_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                           const char *name, bool is_from_sync);
/* Appends a line to the server's own dump, so that it differs from every backup that was made of it.
 * Loaders read nothing after the checksum. A dump that another process has written is left alone, and no longer counts as the server's. Call it when no save can follow. */
void snapshot_mark_dump_outdated(struct snapshotter *snapshotter);
/* For the dump that was loaded, which otherwise counts as DUMP_SAVED. */
void snapshot_set_dump_kind(struct snapshotter *snapshotter, enum dump_kind kind);
/* That of the present dump file. A file that is not the server's own counts as DUMP_SAVED. */
enum dump_kind snapshot_dump_kind(const struct snapshotter *snapshotter);
/* For a new primary, which would serve its old dump after a restart. Schedules a save, or without save
 * points goes by the dump's kind. Everything is parked. */
void snapshot_renew_dump(struct snapshotter *snapshotter);

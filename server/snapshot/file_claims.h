/* Tells whether another running server owns a data file.
 *
 * A dump is replaced at each save, so it can't hold a lock. A server takes a shared lock on one byte
 * of the folder instead, at the hash of the file's name. That leaves no file and ends with the process.
 * On a file system without locks, no file has another owner. Any thread.
 */
#pragma once

#include <stdbool.h>

struct snapshotter;

/* Ends all claims of this server. Later ones refer to the present working folder. */
void file_claims_reset(struct snapshotter *snapshotter);

/* Claims a name, also if another server has claimed it. */
void file_claims_add(const struct snapshotter *snapshotter, const char *name);

/* Whether another process has claimed the name. */
bool file_claims_is_foreign(const struct snapshotter *snapshotter, const char *name);

enum dump_use {
    DUMP_USE_OWNED,
    DUMP_USE_SHARED,   /* A replica writes the dump of another server, but never claims it. */
    DUMP_USE_OPTIONAL, /* A server without persistence writes no dump that another one has claimed. */
};

void file_claims_set_dump_use(struct snapshotter *snapshotter, enum dump_use use);
void file_claims_add_dump(const struct snapshotter *snapshotter, const char *name);
bool file_claims_may_write_dump(const struct snapshotter *snapshotter, const char *name);

/* Tells the dump file that this server wrote from one that an operator has put in its place. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct snapshotter;

/* Of the size and both ends: a dump begins with its time and ends with its checksum. 0: no file. */
uint64_t file_digest(int folder, const char *name);

/* Which file is the dump, and what it contains. */
struct dump_identity {
    uint64_t name;   /* The CRC of dbfilename. */
    uint64_t digest; /* 0: there is no file. */
};
struct dump_identity dump_identify(int folder, const char *name);
/* That of the dump that this process has written last, or was given by snapshot_guard_dump. Any thread. */
struct dump_identity snapshot_own_identity(const struct snapshotter *snapshotter);

#define DUMP_RECEIVED UINT64_MAX

/* A new file takes the place of the dump. */
struct dump_change {
    int folder;
    uint64_t save_number; /* DUMP_RECEIVED: the file is a primary's, and was not loaded yet. */
    struct dump_identity old, fresh;
    bool is_log_behind; /* Set by `before`, for `after`. */
};
struct dump_change dump_change_of(int folder, const char *temporary, const char *name,
                                  uint64_t save_number);

/* Both run on the thread that has written the file, and may wait for the disk. */
struct dump_watcher {
    void (*before)(void *state, struct dump_change *change); /* Before the rename. */
    /* The save is durable, and not reported yet. False: it has failed. Not for a received file. */
    bool (*after)(void *state, const struct dump_change *change);
    void *state;
};
void snapshot_watch_dump(struct snapshotter *snapshotter, const struct dump_watcher *watcher);

/* From now on, `keep` gets each dump file that is about to be overwritten, unless it has this digest
 * or this process wrote it. Before the first save. */
void snapshot_guard_dump(struct snapshotter *snapshotter, uint64_t digest,
                         void (*keep)(void *state, int folder, const char *name), void *state);
/* The digest of the server's own last dump; after a change of dbfilename, that of the present file. */
uint64_t snapshot_own_dump(const struct snapshotter *snapshotter);
/* The size of the dump that was written last, or found at the start; 0: none. Any thread. */
uint64_t snapshot_dump_bytes(const struct snapshotter *snapshotter);

/* Renames `temporary` to the dump file `name`. False with errno. Any thread. */
bool snapshot_replace_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                           const char *name);
/* Schedules a save if there are save points. Everything is parked. */
void snapshot_renew_dump(struct snapshotter *snapshotter);

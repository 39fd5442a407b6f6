/* The file `<dbfilename>.origin`, which tells the server's own data files from those that an operator
 * has put in place (adr/0130).
 *
 * Contents alone can't tell, because a backup may equal the last dump. So the record also has the dump's
 * inode and times. They are only compared for equality, and only while the record itself was not copied.
 *
 * A record that can't be written is removed, and the origin of the files is then unknown. These functions
 * use the dump's name in the working folder, and may wait for the disk. Any thread.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/lifecycle/core/startup.h"

struct snapshotter;

/* Identifies an append-only file. */
struct log_identity {
    uint64_t name;   /* Of appenddirname and appendfilename. */
    uint64_t folder; /* See origin_inode_id; 0: there is none. */
    uint64_t digest; /* Of the listed files. */
};

/* Distinguishes an open file or folder from others, also from a later one with its inode number. */
uint64_t origin_inode_id(int file);

/* Takes the dump's name from dbfilename. The options do not change meanwhile. */
void origin_record_follow_name(struct snapshotter *snapshotter);

/* Compares the record with the files. Changes nothing. Before the first save. */
struct startup_origins origin_record_read(const struct snapshotter *snapshotter,
                                          const struct log_identity *log);

struct origin_start {
    struct log_identity log;
    bool is_log_configured;
    bool is_restored; /* Later starts count as restores too, until origin_record_note_replica. */
    uint64_t offset;  /* Of the loaded data, in replication. */
};

/* After the load, and before the first write: the files are the server's own from now on. */
void origin_record_note_start(struct snapshotter *snapshotter, const struct origin_start *start);

/* The append-only file has a new folder. Call it before that folder lists any data. */
void origin_record_note_log(struct snapshotter *snapshotter, const struct log_identity *log);

/* Another server has the data too. Only the first call of a process has an effect, which it leaves to a
 * thread of its own. It never waits. */
void origin_record_note_replica(struct snapshotter *snapshotter);

/* The files no longer change. `has_saved`: the dump has all data. Otherwise the dump gets another
 * modification time, so that a backup which has preserved the former one is recognized. */
void origin_record_note_stop(struct snapshotter *snapshotter, const struct log_identity *log,
                             bool has_saved);

/* These three are for the dump `name` in `folder`. The caller holds name_lock, or no save can run. */

enum startup_origin origin_record_judge_dump(int folder, const char *name);
/* Renames `temporary` to the dump. After a crash at any point, the dump is the server's own. False
 * with errno. */
bool origin_record_rename_dump(struct snapshotter *snapshotter, int folder, const char *temporary,
                               const char *name);
void origin_record_remove(int folder, const char *name);

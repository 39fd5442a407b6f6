/* Data of modules, which Dunlin can't hold: keys and auxiliary data in RDB files, and commands in
 * append-only files and replication streams. It is refused by default. With skip-module-data it is
 * left out and logged, and the files that have it get a second name, so that no save replaces them.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/rdb/rdb_file.h"
#include "server/rdb/rdb_module.h"

#define MODULE_DATA_LISTED_MAX 1000u /* Keys of one file that the log names. */

struct command;
struct session;
struct snapshot_loaded;
struct snapshotter;

/* What the reading of one RDB file has met. The caller sets `logs_keys`; the rest starts as zero. */
struct module_data {
    bool logs_keys;
    uint64_t db;
    uint64_t metadata_keys; /* Includes metadata that may be ignored, unlike the tally. */
    struct rdb_module_tally tally;
};

/* Looks at each item of the file. If it is a module's key, counts it, reads past it and sets
 * `*out_is_taken`. */
MUST_USE enum status module_data_take(struct module_data *data, struct rdb_reader *reader,
                                      const struct rdb_item *item, bool *out_is_taken);

/* Call at the end of a file that was read without an error. STATUS_UNSUPPORTED, with the reason in
 * `out`, if it has module data and `may_skip` is false. */
MUST_USE enum status module_data_conclude(const struct module_data *data, bool may_skip,
                                          struct snapshot_loaded *out);

/* Whether a command that this server does not know looks like a module's, as TS.ADD does. */
bool module_data_is_command(struct bytes name);
/* Whether the writer of the session's stream or file meant a module that Dunlin lacks, whose command has
 * the same name as `row`. */
bool module_data_is_namesake(const struct session *session, const struct command *row);
#define MODULE_DATA_NAMESAKE_TEXT "the filters of valkey-bloom have another hash and layout"
bool module_data_may_skip(const struct snapshotter *snapshotter);

/* Makes the file `name` of the folder `from` durable as `kept` in the folder `to`: as a hard link,
 * or else as a copy. An existing `kept` stays. False: errno has the reason. */
MUST_USE bool module_data_keep_file(int from, const char *name, int to, const char *kept);

/* Finds the files of a backup that hold another shard than the one they are listed for.
 *
 * Dunlin 0.2.0 and other tools fetch a file from whichever node answers at the entry address. Such
 * a file is intact and has the listed checksum. Two things show it up: it shares its replication
 * id with another file, and its keys lie in other slots. Keys of other slots alone prove nothing,
 * since a node may hold unowned keys or import a slot. Pure.
 */
#pragma once

#include "tools/cluster/plan/backup_manifest.h"

/* True when the file does not hold the shard of its slots. `*out_source` is then the file whose
 * shard it holds, or NULL. The `content` of all files is filled in, where they could be read.
 * O(files). */
bool backup_file_is_foreign(const struct backup_manifest *manifest, const struct backup_file *file,
                            const struct backup_file **out_source);

/* Appends a sentence about a foreign file. */
void backup_file_describe_foreign(const struct backup_file *file, const struct backup_file *source,
                                  struct buffer *out);

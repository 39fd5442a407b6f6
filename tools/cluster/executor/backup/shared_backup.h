/* Saves the users and options of cluster-shared-state as parts of a backup.
 *
 * The users are an ACL file and the options a configuration file, so that a node without shared
 * state can use them, too.
 */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/backup_manifest.h"

/* What --cluster-shared says. The first reports a value that is none. */
MUST_USE bool executor_check_shared_option(const struct executor *executor);
bool executor_skips_shared(const struct executor *executor);
bool executor_requires_shared(const struct executor *executor);

enum shared_mode {
    SHARED_NO_ANSWER,
    SHARED_OFF,
    SHARED_UNKNOWN, /* The user may not ask. */
    SHARED_WAITING,
    SHARED_FROZEN,
    SHARED_ON,
};

/* Asks all nodes. `*out_member` has the newest state, if there is one. */
enum shared_mode executor_find_shared_state(struct executor *executor, struct member **out_member);

/* Reads the cluster_id of the member; 0 if the nodes have not agreed on one. Reports a failure. */
MUST_USE bool executor_read_cluster_id(struct executor *executor, const struct member *member,
                                       uint64_t *out);

/* Appends the part as the member has it: a line for each user or option. Returns STATUS_OK,
 * STATUS_UNSUPPORTED when the user may not read it, or STATUS_IO_ERROR; `error` gets the reason. */
MUST_USE enum status executor_read_shared_part(const struct member *member,
                                               enum backup_part_kind kind, struct buffer *out,
                                               struct buffer *error);

/* Writes the parts as `<name>.new` and notes them in the manifest. One that the user may not read
 * is a warning, unless it is required. With --plan nothing is written. */
MUST_USE bool executor_save_shared(struct executor *executor, const char *folder,
                                   struct backup_manifest *manifest);

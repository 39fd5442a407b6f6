/* Reads a finished backup from its folder and checks all of it, without a cluster and without
 * writing. */
#pragma once

#include "tools/cluster/executor/executor.h"
#include "tools/cluster/plan/backup_manifest.h"

struct backup_set_file {
    char *path;            /* Owned. */
    struct buffer problem; /* Empty: the file is good. */
    bool has_other_sha256; /* Than the manifest, which is all that is wrong with it. */
};

/* All zero: not read. */
struct backup_set {
    struct backup_manifest manifest;        /* Made from nodes.json, if the folder has none. */
    struct backup_set_file *files;          /* Owned; one for each file of the manifest. */
    struct buffer parts[BACKUP_PART_COUNT]; /* The texts of the good parts. */
    struct buffer nodes;                    /* The text of nodes.json; empty if it can't be read. */
    struct slot_set missing;                /* Slots whose file has a problem. */
    struct slot_set unassigned;             /* Slots that no node had. */
    size_t problem_count;                   /* Of files and parts. */
    size_t good_count;                      /* Files with slots or keys, and no problem. */
};

/* Reads every file and reports each problem and the missing slots: as errors, or with
 * --cluster-restore-partial as warnings. A part with a problem becomes absent. False when the
 * folder has no backup at all. Two passes over all bytes, a thread for each file. */
MUST_USE bool backup_set_read(struct executor *executor, const char *folder,
                              struct backup_set *out);

void backup_set_deinit(struct backup_set *set);

/* Names the slots that no file is listed for, if there are any. */
void executor_warn_of_unassigned(struct executor *executor, const struct backup_manifest *manifest);

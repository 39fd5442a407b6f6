/* The control groups (cgroups) of this process, version 1 and version 2: containers and systemd
 * keep their limits there.
 *
 * A limit may be set on the process's own group or on any group above it. Inside a container only
 * a part of the tree is mounted, and a cgroup namespace gives the groups other names.
 */
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdio.h>

/* The first thing that a walk could not read. A limit may have been missed because of it. */
struct cgroup_failure {
    int error;           /* An errno; 0: the walk was complete. */
    char path[PATH_MAX]; /* A file, or words for the mount that is missing. */
};

/* One group on the way from the process to the top. */
struct cgroup {
    const char *folder;
    bool is_unified;                /* Version 2. */
    struct cgroup_failure *failure; /* NULL: failures are not recorded. */
};

/* Calls `visit` for the process's group and each visible group above it, in the hierarchy that has
 * `controller` ("cpu", "memory"). `root` is a prefix for the names of all files: "" except in
 * tests. The walk goes on after a failure. It also fails if no mount shows the process's group. */
void cgroup_walk(const char *root, const char *controller,
                 void (*visit)(void *arg, struct cgroup *group), void *arg,
                 struct cgroup_failure *out_failure);

/* Opens one of the group's files for reading. NULL if it can't, which is a failure unless the file
 * is absent: a group has the files of its enabled controllers only. */
FILE *cgroup_open(struct cgroup *group, const char *name);

/* Reads a file that has one line of numbers, or "max" in place of the first. False if the file is
 * absent, or after a failure. */
bool cgroup_read_numbers(struct cgroup *group, const char *name, char *out_line, int cap);

/* -- the kernel's formats -- */

struct cgroup_hierarchy {
    bool is_unified;
    char root[PATH_MAX];    /* The group that the mounted folder shows. */
    char folder[PATH_MAX];  /* Where it is mounted. */
    char process[PATH_MAX]; /* The group of the process. */
};

/* Parses a line of /proc/self/mountinfo, and fills all but `process`. False unless it mounts a
 * hierarchy that may have `controller`. */
bool cgroup_parse_mount(const char *line, const char *controller, struct cgroup_hierarchy *out);

/* Parses a line of /proc/self/cgroup, and fills `process`. False if it is of another hierarchy. */
bool cgroup_parse_membership(const char *line, const char *controller,
                             struct cgroup_hierarchy *inout);

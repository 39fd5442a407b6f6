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

/* One group on the way from the process to the top. */
struct cgroup {
    const char *folder;
    bool is_unified; /* Version 2. */
    bool has_failed; /* Set by cgroup_open: a file exists, but could not be opened. */
};

/* Calls `visit` for the process's group and each visible group above it, in every hierarchy that
 * may have `controller` ("cpu", "memory"). `root` is a prefix for the names of all files: "" except
 * in tests. Returns false if a file could not be opened for another reason than its absence, such
 * as a lack of file descriptors: a limit may have been missed then. */
bool cgroup_walk(const char *root, const char *controller,
                 void (*visit)(void *arg, struct cgroup *group), void *arg);

/* Opens one of the group's files for reading. NULL if it can't. */
FILE *cgroup_open(struct cgroup *group, const char *name);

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

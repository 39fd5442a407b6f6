/* How much memory the process may use before the kernel kills or stalls it. */
#pragma once

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>

struct cgroup_failure;

/* The lowest memory limit of the process's control groups (containers, systemd's MemoryMax and
 * MemoryHigh), in bytes; 0: there is none. `root` and `out_failure` are as for cgroup_walk. The
 * limits that can be read count after a failure too, and `known_bytes`, the previous result, stands
 * in for the others. */
uint64_t memory_limit_read(const char *root, uint64_t known_bytes,
                           struct cgroup_failure *out_failure);

/* The process's own group. */
struct memory_group {
    char folder[PATH_MAX];   /* Empty: there is none with a memory controller. */
    bool is_unified;         /* Version 2. */
    bool has_hidden_parents; /* A cgroup namespace hides groups above it, and their limits. */
};

void memory_limit_find_group(const char *root, struct memory_group *out);

/* What the kernel holds for the group and can't take back: buffers of sockets, page tables and the
 * like. 0 if it does not tell. */
uint64_t memory_limit_kernel_bytes(const struct memory_group *group);

/* At most so much is charged for the kernel's objects, such as idle sockets. It includes caches of the
 * file system. UINT64_MAX if the kernel does not tell. */
uint64_t memory_limit_kernel_objects_max(const struct memory_group *group);

/* Parses the value in a group's file. 0 for "max", for the huge number that means the same in
 * version 1, and for anything that is not a number. */
uint64_t memory_limit_parse(const char *text);

struct resident_memory {
    uint64_t bytes;
    uint64_t file_bytes; /* The part that is pages of files. */
};

/* Zeros if the kernel does not tell. Allocates nothing, so a signal handler may call it. */
struct resident_memory memory_limit_resident(void);

/* The resident memory of the process that the kernel can't take back: all but pages of files. */
uint64_t memory_limit_usage(void);

uint64_t memory_limit_of_machine(void); /* Physical memory, in bytes. */

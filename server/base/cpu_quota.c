#include "server/base/cpu_quota.h"

#include <sched.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/cgroup.h"

/* Reads the first number of a file, and the second one when `out_second` is not NULL. */
static bool read_numbers(struct cgroup *group, const char *name, int64_t *out_first,
                         int64_t *out_second) {
    char line[64];
    if (!cgroup_read_numbers(group, name, line, sizeof(line))) return false;
    char *rest;
    *out_first = strtoll(line, &rest, 10); // "max 100000", which means no limit, gives 0.
    if (out_second != NULL) *out_second = strtoll(rest, NULL, 10);
    return true;
}

static void lower_to_quota(void *arg, struct cgroup *group) {
    unsigned *lowest = arg;
    int64_t quota_us = 0;
    int64_t period_us = 0;
    bool is_read = group->is_unified
                       ? read_numbers(group, "cpu.max", &quota_us, &period_us)
                       : read_numbers(group, "cpu.cfs_quota_us", &quota_us, NULL) &&
                             read_numbers(group, "cpu.cfs_period_us", &period_us, NULL);
    if (!is_read || quota_us <= 0 || period_us <= 0) return;
    int64_t count = quota_us / period_us + (quota_us % period_us != 0);
    unsigned limit = count > UINT16_MAX ? UINT16_MAX : (unsigned)count;
    if (*lowest == 0 || limit < *lowest) *lowest = limit;
}

unsigned cpu_quota_read(const char *root, struct cgroup_failure *out_failure) {
    unsigned lowest = 0;
    cgroup_walk(root, "cpu", lower_to_quota, &lowest, out_failure);
    return lowest;
}

unsigned cpu_count_usable(void) {
    cpu_set_t cpus;
    // A set of this size is too small on a machine with more than 1024 processors.
    long count = sched_getaffinity(0, sizeof(cpus), &cpus) == 0 ? CPU_COUNT(&cpus)
                                                                : sysconf(_SC_NPROCESSORS_ONLN);
    struct cgroup_failure failure; // The server reports it at its start.
    unsigned quota = cpu_quota_read("", &failure);
    if (quota != 0 && quota < count) return quota;
    return count < 1 ? 1 : (unsigned)count;
}

#include "server/base/cpu_quota.h"

#include <sched.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/cgroup.h"
#include "server/base/minmax.h"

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
    uint32_t *lowest = arg;
    int64_t quota_us = 0;
    int64_t period_us = 0;
    bool is_read = group->is_unified
                       ? read_numbers(group, "cpu.max", &quota_us, &period_us)
                       : read_numbers(group, "cpu.cfs_quota_us", &quota_us, NULL) &&
                             read_numbers(group, "cpu.cfs_period_us", &period_us, NULL);
    if (!is_read || quota_us <= 0 || period_us <= 0) return;
    // No real quota reaches the first bound, which keeps the product from overflowing.
    uint64_t scaled = min_u64((uint64_t)quota_us, UINT64_C(1) << 40) * CPU_QUOTA_UNIT;
    uint32_t limit = (uint32_t)min_u64((scaled - 1) / (uint64_t)period_us + 1,
                                       (uint64_t)UINT16_MAX * CPU_QUOTA_UNIT);
    if (*lowest == 0 || limit < *lowest) *lowest = limit;
}

uint32_t cpu_quota_read_exact(const char *root, struct cgroup_failure *out_failure) {
    uint32_t lowest = 0;
    cgroup_walk(root, "cpu", lower_to_quota, &lowest, out_failure);
    return lowest;
}

unsigned cpu_quota_read(const char *root, struct cgroup_failure *out_failure) {
    return (cpu_quota_read_exact(root, out_failure) + CPU_QUOTA_UNIT - 1) / CPU_QUOTA_UNIT;
}

unsigned cpu_count_allowed(void) {
    cpu_set_t cpus;
    // A set of this size is too small on a machine with more than 1024 processors.
    long count = sched_getaffinity(0, sizeof(cpus), &cpus) == 0 ? CPU_COUNT(&cpus)
                                                                : sysconf(_SC_NPROCESSORS_ONLN);
    return count < 1 ? 1 : (unsigned)count;
}

unsigned cpu_count_usable(void) {
    unsigned count = cpu_count_allowed();
    struct cgroup_failure failure; // The server reports it at its start.
    unsigned quota = cpu_quota_read("", &failure);
    return quota != 0 && quota < count ? quota : count;
}

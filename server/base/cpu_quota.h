/* How much processor time the process may use, as limited by control groups (containers, systemd's
 * CPUQuota). */
#pragma once

#include <stdint.h>

struct cgroup_failure;

/* The processor time that the group may use, in processors, rounded up. 0: no limit was found.
 * `root` and `out_failure` are as for cgroup_walk. */
unsigned cpu_quota_read(const char *root, struct cgroup_failure *out_failure);

/* The same in thousandths of a processor. */
enum { CPU_QUOTA_UNIT = 1000 };
uint32_t cpu_quota_read_exact(const char *root, struct cgroup_failure *out_failure);

/* The number of processors that the calling thread may run on. At least 1. */
unsigned cpu_count_allowed(void);

/* How many threads can run at once: the processors that the calling thread may run on, or fewer
 * when its time is limited. At least 1. */
unsigned cpu_count_usable(void);

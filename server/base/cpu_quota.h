/* How much processor time the process may use, as limited by control groups (containers, systemd's
 * CPUQuota). */
#pragma once

struct cgroup_failure;

/* The processor time that the group may use, in processors, rounded up. 0: no limit was found.
 * `root` and `out_failure` are as for cgroup_walk. */
unsigned cpu_quota_read(const char *root, struct cgroup_failure *out_failure);

/* How many threads can run at once: the processors that the calling thread may run on, or fewer
 * when its time is limited. At least 1. */
unsigned cpu_count_usable(void);

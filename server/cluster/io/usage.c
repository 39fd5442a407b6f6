/* Measures what this server uses, so that the bus does not mistake an overloaded server for a sick
 * machine. On the bus's thread. */
#include "server/base/cgroup.h"
#include "server/base/clock.h"
#include "server/base/cpu_quota.h"
#include "server/cluster/node.h"
#include "server/net/io/traffic.h"

/* The quota can change at any time, and reading it takes several files. It matters only when it has
 * held the process up. A quota that can't be read stays as it was. */
static void update_quota(struct usage_meter *meter, uint64_t now_ms) {
    if (now_ms - meter->measured_ms < UINT64_C(2) * BUS_TICK_MS) return;
    struct cgroup_failure failure;
    uint32_t quota = cpu_quota_read_exact("", &failure);
    if (quota != 0 || failure.error == 0) meter->cpu_quota = quota;
}

struct bus_usage cluster_measure_usage(struct cluster *cluster, uint64_t tick_began_ms) {
    struct usage_meter *meter = &cluster->io.usage;
    uint64_t now_ms = clock_monotonic_ms();
    update_quota(meter, now_ms);
    meter->measured_ms = now_ms;
    _Static_assert(CPU_QUOTA_UNIT == 1000, "the bus takes thousandths");
    return (struct bus_usage){.cpu_us = clock_process_us(),
                              .sent_bytes = traffic_total(TRAFFIC_SENT),
                              .received_bytes = traffic_total(TRAFFIC_RECEIVED),
                              .cpu_quota_permille = meter->cpu_quota,
                              .was_stalled = now_ms - tick_began_ms >= BUS_TICK_MS};
}

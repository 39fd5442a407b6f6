/* Decides which reasons for not being ready must not count during a rollout.
 *
 * From Kubernetes 1.37 on, a rollout deletes every pod that fails its readiness probe. A healthy node must
 * therefore pass the probe while other nodes are missing, or the rollout could delete a shard's last copy. A
 * node that is cut off must still fail it, so that it leaves its Service. Both miss their peers; they differ
 * in whether those peers have exited or have fallen silent.
 *
 * The result is used only for that probe (GET /readyz?mode=rollout), never for failure detection.
 * All functions need the cluster's lock.
 */
#pragma once

#include <stdatomic.h>

#include "clusterbus/bus.h"
#include "server/base/buffer.h"

struct rollout_guard {
    struct buffer closures;          /* One record for each peer that has closed a link. */
    _Atomic uint32_t exempt_reasons; /* Bits of enum unready_reason. Any thread may read it. */
};

void rollout_guard_deinit(struct rollout_guard *guard);

/* Call this before the bus learns that `link` has closed. `error` is an errno, or 0 for end of stream. */
void rollout_guard_note_closed_link(struct rollout_guard *guard, const struct bus *bus,
                                    uint64_t link, int error);

/* Recomputes `exempt_reasons`. O(nodes) while this node does not serve. */
void rollout_guard_update(struct rollout_guard *guard, const struct bus *bus,
                          const struct bus_facts *facts, bool is_serving);

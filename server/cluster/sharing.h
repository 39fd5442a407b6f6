/* cluster-shared-state: users, libraries and options that hold on every node
 * (docs/internals/spec/shared-state.md).
 *
 * A node *holds* the latest committed state that it knows, keeps it in a file, and makes its own
 * users, libraries and options equal to it. While the metadata log has a state, that is the one.
 * Otherwise nothing changes, members pass the highest version on, and the leader of a new log
 * proposes it when all have answered.
 *
 * All of this runs on the node's loop with everything parked, unless a function says otherwise.
 */
#pragma once

#include "clusterbus/bus.h"
#include "server/dispatch/modules.h"
#include "server/metrics/metric.h"

struct sharing;

/* Reads the file, after the bus was created. NULL: `error` says why the server must not start. */
struct sharing *sharing_create(struct cluster *cluster, char *error, size_t cap);
void sharing_start(struct sharing *sharing);   /* When the bus starts. */
void sharing_destroy(struct sharing *sharing); /* NULL is fine. */

/* Any thread; the cluster's lock is held. */
void sharing_note_step(struct sharing *sharing);
void sharing_note_options(struct sharing *sharing);
void sharing_take_note(struct sharing *sharing, const struct bus_effect *effect);
bool sharing_needs_log(const struct sharing *sharing);
bool sharing_is_due(const struct sharing *sharing);
bool sharing_is_applied(const struct sharing *sharing); /* No committed state waits for a run. */

/* Does what is due. Never within a command: it replaces libraries and users. */
void sharing_run(struct sharing *sharing);
uint64_t sharing_tend(struct command_modules *modules); /* A task. */

bool sharing_is_on(const struct sharing *sharing); /* In a turn. */
/* Whether the node refuses clients because it may lack a change. Any thread. */
bool sharing_keeps_clients_out(const struct sharing *sharing);

extern const struct metric_group sharing_group; /* Its state is the cluster. */

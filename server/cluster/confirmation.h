/* Synchronous replication (confirm-writes), between the bus and the server. Before each step, the
 * bus gets the replicas' offsets. After it, the workers learn which replicas a reply must wait for,
 * acknowledgements get their incarnation, and files get their position.
 *
 * Source: docs/internals/spec/cluster-bus.md, section 9.
 */
#pragma once

#include "clusterbus/bus.h"

struct cluster;
struct cluster_confirmation;

/* Confirmed replies are held until the first step. The cluster's event loop must exist. */
struct cluster_confirmation *cluster_confirmation_create(struct cluster *cluster);
void cluster_confirmation_destroy(struct cluster_confirmation *confirmation); /* NULL is fine. */

/* Call this before the step for the loaded data. `noted` is the position in the loaded file. No
 * worker runs during this function and the next. */
void cluster_confirmation_start(struct cluster_confirmation *confirmation,
                                struct bus_position noted);
void cluster_confirmation_stop(struct cluster_confirmation *confirmation);

/* Adds the facts about replicas and confirmation; `repl_offset` is set already. They are valid
 * until the next call. The cluster's lock is held from here until the step is published. */
void cluster_confirmation_fill_facts(struct cluster_confirmation *confirmation,
                                     struct bus_facts *facts);
/* Publishes the step's result, before any of its effects is applied. */
void cluster_confirmation_publish(struct cluster_confirmation *confirmation);
/* With confirm-writes: whether the whole in-sync set is connected and has acknowledged the offset.
 * Otherwise true. Takes the cluster's lock. */
bool cluster_confirmation_has_reached(struct cluster_confirmation *confirmation, uint64_t offset);
/* Applies BUS_EFFECT_REFUSE_HELD. No held reply is released before that. The world is stopped. */
void cluster_confirmation_refuse_held(struct cluster_confirmation *confirmation);

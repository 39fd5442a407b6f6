/* Confirmed writes, between the bus and the server (spec/agreed-topology.md). Before each step the bus
 * learns what the replicas have. After it the gate learns what replies wait for, acknowledgements
 * get their incarnation, and files their position. */
#pragma once

#include "clusterbus/bus.h"

struct cluster;
struct cluster_confirmation;

/* Closes the gate until the first step. The cluster's loop exists. */
struct cluster_confirmation *cluster_confirmation_create(struct cluster *cluster);
void cluster_confirmation_destroy(struct cluster_confirmation *confirmation); /* NULL is fine. */

/* Before the step for the loaded data. `noted` is the position that the loaded file has told.
 * No worker runs during this call and the next. */
void cluster_confirmation_start(struct cluster_confirmation *confirmation,
                                struct bus_position noted);
void cluster_confirmation_stop(struct cluster_confirmation *confirmation);

/* Adds the facts about replicas and confirmation to those with repl_offset. They are valid until the
 * next call. The cluster's lock is held from here until the step is published. */
void cluster_confirmation_fill_facts(struct cluster_confirmation *confirmation,
                                     struct bus_facts *facts);
/* Puts the step's result in force, before any of its effects is applied. */
void cluster_confirmation_publish(struct cluster_confirmation *confirmation);
/* With confirm-writes: whether the whole in-sync set is connected and has acknowledged the offset.
 * Otherwise true. Takes the cluster's lock. */
bool cluster_confirmation_has_reached(struct cluster_confirmation *confirmation, uint64_t offset);
/* Applies BUS_EFFECT_REFUSE_HELD, for which the gate has stayed closed. Everything is parked. */
void cluster_confirmation_refuse_held(struct cluster_confirmation *confirmation);

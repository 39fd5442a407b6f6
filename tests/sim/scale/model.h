/* A cluster of up to some thousand real buses, in which work takes time.
 *
 * The simulation in the folder above looks for faults, and its steps are free. This one counts: each
 * node has a core, a network interface and a disk of its own, and queues in front of them. The only
 * fault is the death of a process. Replicas are always in sync, and there are no clients.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define MODEL_NODE_TIMEOUT_MS 15000u

struct model_counts {
    uint64_t packets, bytes, steps, dials;
    uint64_t epoch; /* The highest. */
};

struct model;

/* Nodes 0 to count / 2 - 1 are the primaries, each with one replica. All start from nodes.conf. */
struct model *model_create(uint32_t node_count, bool has_log, uint64_t seed);
void model_destroy(struct model *model);

void model_run(struct model *model, uint64_t duration_ms);
/* Kills so many primaries, drawn at random. */
void model_kill(struct model *model, uint32_t count);
/* Every living node is up, has its log if one is wanted, and names a living owner for every slot. */
bool model_is_served(struct model *model);
struct model_counts model_counts_view(const struct model *model);

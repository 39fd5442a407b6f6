/* How many bytes the process has sent and received on its connections, above TLS and below compression.
 * A cluster node compares that with its lateness (clusterbus/gossip/load.c). */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum traffic_direction { TRAFFIC_SENT, TRAFFIC_RECEIVED, TRAFFIC_DIRECTION_COUNT };

void traffic_add(enum traffic_direction direction, size_t bytes);

/* Since the start. It lacks less than 4 KB of each thread. Any thread. */
uint64_t traffic_total(enum traffic_direction direction);

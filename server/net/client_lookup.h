/* Finds a client of another worker without stopping that worker. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct network;

/* Any thread. The result may be outdated at once. */
bool network_has_client(struct network *network, uint64_t id);

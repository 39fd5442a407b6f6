/* A set of slots in an entry of the log. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/raft/codec.h"
#include "server/base/slot_set.h"

#define TOPOLOGY_SLOT_COUNT HASH_SLOT_COUNT

/* The bitmap without the zero bytes at its ends: offset (2), length (2), bytes. The decoder
 * refuses an empty set. */
void slot_set_encode(const struct slot_set *set, struct buffer *out);
void slot_set_decode(struct codec_reader *reader, struct slot_set *out_set);

/* The cursor of CLUSTERSCAN: `<maker>-{<tag>}-<place>`, or "0" at the start and at the end.
 *
 * Clients route a cursor like a key: the tag belongs to the slot in which the scan continues. The
 * place is a position in an order of hashes that differs on each node, unless they have the same
 * hash-seed. So the maker names that order, and a node with another one (a promoted replica, a new
 * owner) starts the slot again. That may return keys twice, but misses none.
 *
 * While a slot moves, its keys are on two nodes. The scan visits the old owner first. Then the
 * maker is odd, and the old owner redirects the cursor with ASK: keys that move from now on were
 * already returned.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

enum {
    CURSOR_BY_NOBODY = 0,   /* The beginning of a slot. */
    CURSOR_BY_IMPORTER = 1, /* The same, after the old owner's keys were scanned. */
};

struct cluster_cursor {
    uint16_t slot;
    uint64_t maker; /* Even: an owner of the slot. Odd: the node that imports it. */
    uint64_t place; /* As in struct scan_position, reduced to what a cursor can hold. */
};

/* Parses a cursor other than "0". Returns false if it is invalid. Another server's maker is treated
 * as that of an unknown importing node. */
bool cluster_cursor_parse(struct bytes text, struct cluster_cursor *out);

void cluster_cursor_write(const struct cluster_cursor *cursor, struct buffer *out);

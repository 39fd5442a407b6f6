/* The cursor of SCAN: a slot, and a place in the slot's table.
 *
 * The slot has 14 bits, and below it are the upper 32 bits of the place. So a cursor is less than
 * 10^14: a double holds it, and Lua's "%.14g" prints all its digits. A table has fewer than 2^32
 * buckets, so each bucket contains a place that a cursor can name. 0 is the beginning and the end.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/structs/table.h"

#define SCAN_PLACE_BITS 32u
#define SCAN_PLACE_CUT (64u - SCAN_PLACE_BITS)
#define SCAN_SLOT_MAX 16383u

_Static_assert(((uint64_t)SCAN_SLOT_MAX + 1) << SCAN_PLACE_BITS <= 100000000000000,
               "a cursor has at most 14 digits");

struct scan_position {
    uint32_t slot;
    uint64_t place;
};

static inline uint64_t scan_cursor_of(struct scan_position position) {
    return (uint64_t)position.slot << SCAN_PLACE_BITS | position.place >> SCAN_PLACE_CUT;
}

/* The place rounded down as in a cursor. */
static inline uint64_t scan_place_cut(uint64_t place) {
    return place >> SCAN_PLACE_CUT << SCAN_PLACE_CUT;
}

static inline struct scan_position scan_position_of(uint64_t cursor) {
    return (struct scan_position){
        .slot = (uint32_t)(cursor >> SCAN_PLACE_BITS),
        .place = cursor << SCAN_PLACE_CUT,
    };
}

/* The place about `buckets` buckets after `place`, rounded up to one that a cursor can name; 0: the
 * end. `buckets` is at least 1, and the result is greater than `place`. */
uint64_t scan_place_after(const struct table *table, uint64_t place, uint32_t buckets);

/* Parses a cursor: decimal digits only. False when it is none; *out is then unchanged. Any number
 * is a valid position, also one that no scan has returned. */
bool scan_cursor_parse(struct bytes text, uint64_t *out);

/* The part of a pattern that determines the slot in a cluster, if all matching keys must be in one
 * slot: its hash tag, or the whole pattern when it has no special characters. False when they may
 * be in any slot. */
bool scan_pattern_tag(struct bytes pattern, struct bytes *out_tag);

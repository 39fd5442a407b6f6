/* Which node serves which hash slot, as far as this node knows.
 *
 * Every slot has at most one owner. Owners are *members*: small numbers that the node table gives
 * to nodes, so that forgetting a node cannot leave a dangling pointer; 0 means none. Each member
 * has the config epoch under which it claims its slots. Only a claim with a higher epoch takes a
 * slot from another member, unless the owner has stopped claiming it. A slot may also be open:
 * migrating to a member, importing from one, or both.
 *
 * Bitmaps have BUS_SLOT_BYTES bytes; slot s is bit s % 8 of byte s / 8, as on the wire.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "clusterbus/bus.h"
#include "server/base/status.h"

#define SLOT_WORDS (BUS_SLOT_COUNT / 64)
#define MEMBER_NONE 0u

struct slot_map;

/* Creates an empty map. Never NULL. Release with slot_map_destroy. */
struct slot_map *slot_map_create(void);
void slot_map_destroy(struct slot_map *map); /* NULL is fine. */

/* True if another member still claims the slot, with this epoch or a higher one (specification 5.4,
 * step 2). `slot` is below BUS_SLOT_COUNT. */
bool slot_map_claim_is_stale(const struct slot_map *map, uint16_t slot, uint16_t owner,
                             uint64_t epoch);

/* Assigns a slot to a member, whatever the epochs and the old owner are. MEMBER_NONE leaves it
 * unassigned. Clears the mark "stopped claiming". Open states stay. */
void slot_map_assign(struct slot_map *map, uint16_t slot, uint16_t owner);
/* Whether the 64 slots from a multiple of 64 on have the same owner, or all have none. */
bool slot_map_is_uniform(const struct slot_map *map, uint16_t first);
/* slot_map_assign for each of 64 such slots. */
void slot_map_assign_word(struct slot_map *map, uint16_t first, uint16_t owner);

uint16_t slot_map_owner(const struct slot_map *map, uint16_t slot);
uint32_t slot_map_count(const struct slot_map *map, uint16_t member);
uint32_t slot_map_assigned_count(const struct slot_map *map);
uint32_t slot_map_owner_count(const struct slot_map *map); /* Members with slots. */

/* The slots of a member; all zero when it has none. Valid until the next change. */
const uint8_t *slot_map_bitmap_view(const struct slot_map *map, uint16_t member);

/* Differs after each change of that bitmap. No two members with slots have the same. */
uint64_t slot_map_version(const struct slot_map *map, uint16_t member);

/* The config epoch of a member: 0 at first. */
void slot_map_set_epoch(struct slot_map *map, uint16_t member, uint64_t epoch);

/* Records that the owner has stopped (or resumed) claiming the slot. It keeps the slot until
 * another member claims it. */
void slot_map_mark_unclaimed(struct slot_map *map, uint16_t slot, bool is_unclaimed);
/* True when the slot has no owner, or its owner has stopped claiming it. */
bool slot_map_is_unclaimed(const struct slot_map *map, uint16_t slot);
/* Copies the slots that the member has and still claims. */
void slot_map_copy_claimed(const struct slot_map *map, uint16_t member, uint8_t *out_bitmap);
/* True when a claim of these slots by the member would change nothing. */
bool slot_map_has_claim(const struct slot_map *map, uint16_t member, const uint8_t *bitmap);

/* Open slots. MEMBER_NONE closes. */
void slot_map_set_migrating(struct slot_map *map, uint16_t slot, uint16_t target);
void slot_map_set_importing(struct slot_map *map, uint16_t slot, uint16_t source);
uint16_t slot_map_migrating(const struct slot_map *map, uint16_t slot);
uint16_t slot_map_importing(const struct slot_map *map, uint16_t slot);
uint32_t slot_map_migrating_count(const struct slot_map *map);
uint32_t slot_map_importing_count(const struct slot_map *map);
static inline uint32_t slot_map_open_count(const struct slot_map *map) {
    return slot_map_migrating_count(map) + slot_map_importing_count(map);
}
/* The first open slot at or after `slot`; BUS_SLOT_COUNT when there is none. Slots may be closed
 * during such a walk. */
uint32_t slot_map_next_open(const struct slot_map *map, uint32_t slot);

#define FOR_EACH_OPEN_SLOT(slot, map)                                                              \
    for (uint16_t slot = (uint16_t)slot_map_next_open(map, 0); (slot) < BUS_SLOT_COUNT;            \
         (slot) = (uint16_t)slot_map_next_open(map, (slot) + 1u))
#define FOR_EACH_SLOT_IN(slot, bitmap)                                                             \
    for (uint16_t slot = (uint16_t)slot_bits_next(bitmap, 0, true); (slot) < BUS_SLOT_COUNT;       \
         (slot) = (uint16_t)slot_bits_next(bitmap, (slot) + 1u, true))

static inline bool slot_bits_overlap(const uint8_t *a, const uint8_t *b) {
    for (uint32_t i = 0; i < SLOT_WORDS; i++)
        if (slot_bits_word(a, i) & slot_bits_word(b, i)) return true;
    return false;
}

/* Frees the member's number. The caller has unassigned its slots and closed its open ones. */
void slot_map_release(struct slot_map *map, uint16_t member);

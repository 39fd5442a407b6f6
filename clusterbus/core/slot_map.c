#include "clusterbus/core/slot_map.h"

#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"

struct member {
    uint64_t epoch;
    uint64_t version;
    uint32_t slot_count;
    uint8_t *bitmap; /* NULL until the member gets a slot; most members are replicas. */
};

/* An all-zero map is a valid empty one, so untouched pages cost nothing. */
struct slot_map {
    uint16_t owner[BUS_SLOT_COUNT];
    uint16_t migrating[BUS_SLOT_COUNT];
    uint16_t importing[BUS_SLOT_COUNT];
    uint8_t unclaimed[BUS_SLOT_BYTES]; /* Valid only for slots with an owner. */
    uint8_t open[BUS_SLOT_BYTES];      /* Migrating or importing. */
    uint32_t assigned_count;
    uint32_t owner_count;
    uint64_t last_version;
    uint32_t migrating_count;
    uint32_t importing_count;
    struct member *members;
    uint32_t member_cap;
};

static const uint8_t empty_bitmap[BUS_SLOT_BYTES];

struct slot_map *slot_map_create(void) {
    return mem_alloc_zero(sizeof(struct slot_map));
}

void slot_map_destroy(struct slot_map *map) {
    if (map == NULL) return;
    for (uint32_t i = 0; i < map->member_cap; i++)
        mem_free(map->members[i].bitmap);
    mem_free(map->members);
    mem_free(map);
}

static struct member *member_at(struct slot_map *map, uint16_t number) {
    ASSERT(number != MEMBER_NONE);
    if (number >= map->member_cap) {
        uint32_t cap = map->member_cap == 0 ? 16 : map->member_cap * 2;
        while (cap <= number)
            cap *= 2;
        map->members = mem_realloc(map->members, cap * sizeof(struct member));
        memset(map->members + map->member_cap, 0, (cap - map->member_cap) * sizeof(struct member));
        map->member_cap = cap;
    }
    return &map->members[number];
}

static const struct member *member_view(const struct slot_map *map, uint16_t number) {
    static const struct member nobody;
    return number < map->member_cap ? &map->members[number] : &nobody;
}

bool slot_map_claim_is_stale(const struct slot_map *map, uint16_t slot, uint16_t owner,
                             uint64_t epoch) {
    ASSERT(slot < BUS_SLOT_COUNT);
    uint16_t holder = map->owner[slot];
    if (holder == owner || slot_map_is_unclaimed(map, slot)) return false;
    return member_view(map, holder)->epoch >= epoch;
}

void slot_map_assign(struct slot_map *map, uint16_t slot, uint16_t owner) {
    ASSERT(slot < BUS_SLOT_COUNT);
    slot_bits_remove(map->unclaimed, slot);
    uint16_t before = map->owner[slot];
    if (before == owner) return;
    if (before != MEMBER_NONE) {
        struct member *loser = member_at(map, before);
        slot_bits_remove(loser->bitmap, slot);
        loser->slot_count--;
        loser->version = ++map->last_version;
        map->owner_count -= loser->slot_count == 0;
        map->assigned_count--;
    }
    map->owner[slot] = owner;
    if (owner == MEMBER_NONE) return;
    struct member *winner = member_at(map, owner);
    if (winner->bitmap == NULL) winner->bitmap = mem_alloc_zero(BUS_SLOT_BYTES);
    slot_bits_add(winner->bitmap, slot);
    map->owner_count += winner->slot_count == 0;
    winner->slot_count++;
    winner->version = ++map->last_version;
    map->assigned_count++;
}

bool slot_map_is_uniform(const struct slot_map *map, uint16_t first) {
    ASSERT(first < BUS_SLOT_COUNT && first % 64 == 0);
    uint16_t owner = map->owner[first];
    if (owner != MEMBER_NONE)
        return slot_bits_word(map->members[owner].bitmap, first / 64) == UINT64_MAX;
    return memcmp(&map->owner[first], &map->owner[first + 1], 63 * sizeof(*map->owner)) == 0;
}

void slot_map_assign_word(struct slot_map *map, uint16_t first, uint16_t owner) {
    ASSERT(slot_map_is_uniform(map, first));
    memset(map->unclaimed + first / 8, 0, 8);
    if (map->owner[first] != MEMBER_NONE) {
        struct member *loser = member_at(map, map->owner[first]);
        memset(loser->bitmap + first / 8, 0, 8);
        loser->slot_count -= 64;
        loser->version = ++map->last_version;
        map->owner_count -= loser->slot_count == 0;
        map->assigned_count -= 64;
    }
    for (uint32_t i = 0; i < 64; i++)
        map->owner[first + i] = owner;
    if (owner == MEMBER_NONE) return;
    struct member *winner = member_at(map, owner);
    if (winner->bitmap == NULL) winner->bitmap = mem_alloc_zero(BUS_SLOT_BYTES);
    memset(winner->bitmap + first / 8, 0xff, 8);
    map->owner_count += winner->slot_count == 0;
    winner->slot_count += 64;
    winner->version = ++map->last_version;
    map->assigned_count += 64;
}

uint16_t slot_map_owner(const struct slot_map *map, uint16_t slot) {
    ASSERT(slot < BUS_SLOT_COUNT);
    return map->owner[slot];
}

uint32_t slot_map_count(const struct slot_map *map, uint16_t member) {
    return member_view(map, member)->slot_count;
}

uint32_t slot_map_assigned_count(const struct slot_map *map) {
    return map->assigned_count;
}

uint32_t slot_map_owner_count(const struct slot_map *map) {
    return map->owner_count;
}

const uint8_t *slot_map_bitmap_view(const struct slot_map *map, uint16_t member) {
    const struct member *found = member_view(map, member);
    return found->bitmap != NULL ? found->bitmap : empty_bitmap;
}

uint64_t slot_map_version(const struct slot_map *map, uint16_t member) {
    return member_view(map, member)->version;
}

void slot_map_set_epoch(struct slot_map *map, uint16_t member, uint64_t epoch) {
    member_at(map, member)->epoch = epoch;
}

void slot_map_mark_unclaimed(struct slot_map *map, uint16_t slot, bool is_unclaimed) {
    ASSERT(slot < BUS_SLOT_COUNT && map->owner[slot] != MEMBER_NONE);
    if (is_unclaimed)
        slot_bits_add(map->unclaimed, slot);
    else
        slot_bits_remove(map->unclaimed, slot);
}

bool slot_map_is_unclaimed(const struct slot_map *map, uint16_t slot) {
    ASSERT(slot < BUS_SLOT_COUNT);
    return map->owner[slot] == MEMBER_NONE || slot_bits_has(map->unclaimed, slot);
}

void slot_map_copy_claimed(const struct slot_map *map, uint16_t member,
                           uint8_t *restrict out_bitmap) {
    const uint8_t *bitmap = slot_map_bitmap_view(map, member);
    for (uint32_t i = 0; i < BUS_SLOT_BYTES; i++)
        out_bitmap[i] = (uint8_t)(bitmap[i] & ~map->unclaimed[i]);
}

bool slot_map_has_claim(const struct slot_map *map, uint16_t member, const uint8_t *bitmap) {
    const uint8_t *owned = slot_map_bitmap_view(map, member);
    uint64_t changes = 0;
    for (uint32_t i = 0; i < SLOT_WORDS; i++) {
        uint64_t word = slot_bits_word(owned, i);
        changes |= (word ^ slot_bits_word(bitmap, i)) | (word & slot_bits_word(map->unclaimed, i));
    }
    return changes == 0;
}

static void set_peer(struct slot_map *map, uint16_t *peers, uint32_t *count, uint16_t slot,
                     uint16_t peer) {
    ASSERT(slot < BUS_SLOT_COUNT);
    *count -= peers[slot] != MEMBER_NONE;
    *count += peer != MEMBER_NONE;
    peers[slot] = peer;
    if (map->migrating[slot] != MEMBER_NONE || map->importing[slot] != MEMBER_NONE)
        slot_bits_add(map->open, slot);
    else
        slot_bits_remove(map->open, slot);
}

void slot_map_set_migrating(struct slot_map *map, uint16_t slot, uint16_t target) {
    set_peer(map, map->migrating, &map->migrating_count, slot, target);
}

void slot_map_set_importing(struct slot_map *map, uint16_t slot, uint16_t source) {
    set_peer(map, map->importing, &map->importing_count, slot, source);
}

uint32_t slot_map_next_open(const struct slot_map *map, uint32_t slot) {
    return slot_bits_next(map->open, slot, true);
}

uint16_t slot_map_migrating(const struct slot_map *map, uint16_t slot) {
    ASSERT(slot < BUS_SLOT_COUNT);
    return map->migrating[slot];
}

uint16_t slot_map_importing(const struct slot_map *map, uint16_t slot) {
    ASSERT(slot < BUS_SLOT_COUNT);
    return map->importing[slot];
}

uint32_t slot_map_migrating_count(const struct slot_map *map) {
    return map->migrating_count;
}

uint32_t slot_map_importing_count(const struct slot_map *map) {
    return map->importing_count;
}

void slot_map_release(struct slot_map *map, uint16_t member) {
    struct member *gone = member_at(map, member);
    ASSERT(gone->slot_count == 0);
    mem_free(gone->bitmap);
    *gone = (struct member){0};
}

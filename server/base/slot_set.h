/* A set of hash slots, as a plain value. An all-zero struct is empty. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "server/base/buffer.h"

#define HASH_SLOT_COUNT 16384u

struct slot_set {
    uint64_t words[HASH_SLOT_COUNT / 64];
};

struct slot_range {
    uint16_t first;
    uint16_t last; /* Inclusive. */
};

/* -- the bytes of a set, as packets carry them: slot s is bit s % 8 of byte s / 8 -- */

/* 64 slots from slot 64 * index on; slot 64 * index is the lowest bit. */
static inline uint64_t slot_bits_word(const uint8_t *bitmap, uint32_t index) {
    uint64_t word;
    memcpy(&word, bitmap + (size_t)index * 8, 8);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    word = __builtin_bswap64(word);
#endif
    return word;
}

/* The first slot at or after `slot` that is in the bitmap, or with `is_in` false is not.
 * HASH_SLOT_COUNT: none. */
static inline uint32_t slot_bits_next(const uint8_t *bitmap, uint32_t slot, bool is_in) {
    if (slot >= HASH_SLOT_COUNT) return HASH_SLOT_COUNT;
    uint64_t flip = is_in ? 0 : UINT64_MAX;
    uint64_t rest = (slot_bits_word(bitmap, slot / 64) ^ flip) >> slot % 64;
    if (rest != 0) return slot + (uint32_t)__builtin_ctzll(rest);
    for (uint32_t i = slot / 64 + 1; i < HASH_SLOT_COUNT / 64; i++) {
        uint64_t word = slot_bits_word(bitmap, i);
        if (word != flip) return i * 64 + (uint32_t)__builtin_ctzll(word ^ flip);
    }
    return HASH_SLOT_COUNT;
}

static inline bool slot_bits_has(const uint8_t *bitmap, uint16_t slot) {
    return (bitmap[slot / 8] >> (slot % 8)) & 1;
}

static inline void slot_bits_add(uint8_t *bitmap, uint16_t slot) {
    bitmap[slot / 8] = (uint8_t)(bitmap[slot / 8] | (1u << (slot % 8)));
}

static inline void slot_bits_remove(uint8_t *bitmap, uint16_t slot) {
    bitmap[slot / 8] = (uint8_t)(bitmap[slot / 8] & ~(1u << (slot % 8)));
}

/* -- sets -- */

static inline bool slot_set_has(const struct slot_set *set, unsigned slot) {
    return slot_bits_has((const uint8_t *)set, (uint16_t)slot);
}

static inline void slot_set_add(struct slot_set *set, unsigned slot) {
    slot_bits_add((uint8_t *)set, (uint16_t)slot);
}

static inline void slot_set_remove(struct slot_set *set, unsigned slot) {
    slot_bits_remove((uint8_t *)set, (uint16_t)slot);
}

/* The first slot of the set at or after `slot`; HASH_SLOT_COUNT if there is none. */
uint32_t slot_set_next(const struct slot_set *set, uint32_t slot);

#define SLOT_SET_FOR_EACH(slot, set)                                                               \
    for (uint32_t slot = slot_set_next(set, 0); (slot) < HASH_SLOT_COUNT;                          \
         (slot) = slot_set_next(set, (slot) + 1))

bool slot_set_is_empty(const struct slot_set *set);
bool slot_set_overlaps(const struct slot_set *a, const struct slot_set *b);
bool slot_set_contains(const struct slot_set *whole, const struct slot_set *part);
void slot_set_add_all(struct slot_set *set, const struct slot_set *other);
void slot_set_remove_all(struct slot_set *set, const struct slot_set *other);

/* The next run of slots at or after `from`. False: there is none. */
bool slot_set_next_range(const struct slot_set *slots, unsigned from, struct slot_range *out);

/* All runs. Returns how many; free them with mem_free. */
uint32_t slot_set_ranges(const struct slot_set *slots, struct slot_range **out);

/* Appends "0-9 20-20"; nothing for an empty set. */
void slot_set_write(const struct slot_set *slots, struct buffer *out);
/* Reads such a text. False: it is none; `out` is undefined then. */
bool slot_set_read(struct bytes text, struct slot_set *out);

/* The words of a command: `first`, up to a NULL, then both ends of each run. */
struct slot_words {
    char *digits; /* What `argv` refers to. */
    struct bytes *argv;
    uint32_t argc;
};
void slot_words_init(struct slot_words *words, const char *const *first,
                     const struct slot_set *slots);
void slot_words_deinit(struct slot_words *words);

/* Reads such numbers from `from` on. False: one is no slot, or an end is missing. */
bool slot_set_read_words(const struct bytes *argv, uint32_t argc, uint32_t from,
                         struct slot_set *out);

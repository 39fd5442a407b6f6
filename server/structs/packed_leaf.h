/* A packed leaf: the entries of a listpack without what they have in common (adr/0056).
 *
 * Texts lose their common prefix and suffix, and their lengths if these are all the same. Integers
 * become distances from the smallest one, in as few bytes as the largest distance needs. Any
 * element is read in O(1), and elements can be dropped at both ends. Every other change needs the
 * listpack back.
 *
 * A leaf is one allocation without pointers: copy or move its bytes, and free it with mem_free.
 */
#pragma once

#include "server/structs/listpack.h"

enum {
    PACKED_LEAF_TEXT_MAX = 255,
    PACKED_LEAF_ROOM = PACKED_LEAF_TEXT_MAX + 16, /* For reading a text. */
};

struct packed_leaf;

/* NULL when the block mixes texts and integers, has a longer text than PACKED_LEAF_TEXT_MAX or more
 * than 64 KB, or when packing would save less than an eighth. O(n) */
MUST_USE struct packed_leaf *packed_leaf_create(const uint8_t *block);

/* A listpack of the elements that are left. O(n) */
MUST_USE uint8_t *packed_leaf_unpack(const struct packed_leaf *leaf);
size_t packed_leaf_unpacked_bytes(const struct packed_leaf *leaf); /* Its size. O(1) */

/* The element at `index`, counted among those that are left. A text is a view into `room`. */
struct listpack_value packed_leaf_get(const struct packed_leaf *leaf, size_t index,
                                      uint8_t room[PACKED_LEAF_ROOM]);

/* The same for `count` elements in a row. `room` holds their texts and 16 bytes more. */
void packed_leaf_read(const struct packed_leaf *leaf, size_t index,
                      struct listpack_value *out_values, size_t count, uint8_t *room);

/* Drops the element at an end, which is not the only one, and returns it as packed_leaf_get does. */
struct listpack_value packed_leaf_pop(struct packed_leaf *leaf, bool at_head,
                                      uint8_t room[PACKED_LEAF_ROOM]);

/* Drops `count` elements, fewer than are left. Their memory stays in use. O(count) */
void packed_leaf_drop(struct packed_leaf *leaf, size_t count, bool at_head);

/* The name of a node or of a shard: 40 bytes of 0-9a-z. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "server/base/bytes.h"

#define NODE_ID_LENGTH 40

/* Not terminated. All zero: no node. */
struct node_id {
    char text[NODE_ID_LENGTH];
};

static inline int node_id_compare(const struct node_id *a, const struct node_id *b) {
    /* Ids are random, so the first byte mostly decides, without a call. */
    if (a->text[0] != b->text[0]) return (uint8_t)a->text[0] - (uint8_t)b->text[0];
    return memcmp(a->text, b->text, NODE_ID_LENGTH);
}

static inline bool node_id_equal(const struct node_id *a, const struct node_id *b) {
    return memcmp(a->text, b->text, NODE_ID_LENGTH) == 0;
}

static inline bool node_id_is_zero(const struct node_id *id) {
    return node_id_equal(id, &(struct node_id){0});
}

/* True when every byte is valid in an id. */
static inline bool node_id_is_valid(const struct node_id *id) {
    uint8_t bad = 0; /* No branches: digits and letters alternate at random. */
    for (int i = 0; i < NODE_ID_LENGTH; i++)
        bad |= (uint8_t)(((uint8_t)(id->text[i] - '0') > 9) & ((uint8_t)(id->text[i] - 'a') > 25));
    return bad == 0;
}

/* Parses an id that fills the whole text. False otherwise; `out` is then unchanged. */
static inline bool node_id_parse(struct bytes text, struct node_id *out) {
    struct node_id id;
    if (text.len != NODE_ID_LENGTH) return false;
    memcpy(id.text, text.data, NODE_ID_LENGTH);
    if (!node_id_is_valid(&id)) return false;
    *out = id;
    return true;
}

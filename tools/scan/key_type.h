/* The types of values that every server has, and how long a value of each is. */
#pragma once

#include <stddef.h>

#include "server/base/bytes.h"

struct key_type {
    const char *name;           /* As TYPE answers. */
    const char *length_command; /* One or two words: "LLEN". */
    const char *unit;           /* The unit of its length: "items". */
};

#define KEY_TYPE_COUNT 6u

/* In the order of reports. */
extern const struct key_type key_types[KEY_TYPE_COUNT];

/* NULL for the types of most modules: nothing is known of their length. */
const struct key_type *key_type_find(struct bytes name);

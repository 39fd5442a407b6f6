/* A set of binary names. */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"

/* All zero: empty. */
struct name_set {
    void *root;
};

/* Copies the name. False: it was there already. O(log n). */
bool name_set_add(struct name_set *set, struct bytes name);
bool name_set_has(const struct name_set *set, struct bytes name);
void name_set_remove(struct name_set *set, struct bytes name); /* `name` may be absent. */
void name_set_clear(struct name_set *set);

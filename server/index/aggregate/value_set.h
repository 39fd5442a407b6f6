/* A hash set of values in a workspace's arena. An all-zero struct is empty. */
#pragma once

#include "server/index/aggregate/workspace.h"
#include "server/index/expression/value.h"

struct value_set {
    struct value *items; /* In the order in which they were added. */
    uint32_t *buckets;   /* An index into `items` plus 1, or 0. */
    uint32_t count;
    uint32_t bucket_count;
};

/* Adds a copy of the value if it is new. Returns its index in `items`. */
uint32_t value_set_add(struct value_set *set, struct workspace *workspace, struct value value);

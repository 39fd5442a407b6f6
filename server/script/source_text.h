/* What can be seen in the text of a script or a library without running it. */
#pragma once

#include "server/base/bytes.h"

enum source_reach {
    SOURCE_NAMES_KEYS,
    SOURCE_MATCHES_KEYS,  /* It calls KEYS or SCAN, and none of its strings has a hash tag. */
    SOURCE_USES_ALL_KEYS, /* It calls DBSIZE, RANDOMKEY, FLUSHDB or FLUSHALL. */
};

/* Sees only calls that name their command literally. O(length). */
enum source_reach source_find_reach(struct bytes text);

/* The lines from `first` to `last`, counted from 1. */
struct bytes source_lines(struct bytes text, int first, int last);

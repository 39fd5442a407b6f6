/* Where the data of a replication history has come from (docs/internals/spec/standby.md). A server
 * tells this to followers. Histories are digests of replication ids. */
#pragma once

#include "server/base/slot_set.h"

#define LINEAGE_WHOLE_PARENT ((uint64_t)INT64_MAX) /* As an offset: the parent has ended there. */

/* The data at `offset` of `history` is the data at `parent_offset` of `parent`. */
struct lineage_entry {
    uint64_t parent;
    uint64_t parent_offset;
    uint64_t history;
    uint64_t offset;
    /* The slots of an atomic move. Empty for a fork, which is about the whole shard. */
    struct slot_set slots;
};

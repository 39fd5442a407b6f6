/* Moves the keys of a slot, with their values, to fuller runs of pages (base/mem_mover.h).
 *
 * Each step runs with the slot locked until the mover is spent. A value that takes longer is
 * continued in steps of its own. Everything may change between steps, since only places are
 * remembered. Keys that move past them wait for the next round.
 *
 * With a recoder the same walk moves nothing, and offers the values for compression instead.
 */
#pragma once

#include "server/keyspace/keyspace.h"

enum { COMPACTION_LARGE_MAX = 32 };

struct compaction {
    struct mem_mover mover;
    struct recoder *recoder;              /* NULL: values are moved. */
    uint64_t moved_keys;                  /* Values of which a part has been moved; */
    uint64_t stayed_keys;                 /* 0: none. */
    bool has_skipped;                     /* Something was in use. The caller clears it. */
    uint64_t place;                       /* The slot in work: where to continue in its table, */
    uint64_t large[COMPACTION_LARGE_MAX]; /* after the values of the keys with these orders. */
    uint32_t large_count;
    struct save_walk walk; /* Through the last of them. */
    bool has_moved;        /* A part of it. */
};

/* False when this build's allocator can't tell which blocks are worth moving (mem_mover_init). */
bool compaction_init(struct compaction *compaction);

/* A walk for this recoder (keyspace/recoder.h). A step may be repeated: assign a copy of the struct that
 * was made before it. */
void compaction_init_recoding(struct compaction *compaction, struct recoder *recoder);

/* Forgets the slot in work, so that the next step begins a new one. */
void compaction_begin_slot(struct compaction *compaction);

/* The same, but the next steps visit only the key with this order. */
void compaction_begin_key(struct compaction *compaction, uint64_t order);

/* Runs the next step in the slot, some 50 us. True when the slot is done. The slot is locked. */
bool compaction_step(struct compaction *compaction, const struct databases *databases,
                     struct keyspace *keyspace, uint16_t slot);

/* Flow control of a slot move: when the source's writers wait, and when the move is given up. Pure.
 *
 * A move ends only if the target takes changes faster than writers make them. So while the target
 * is behind, writers get half of what it takes. Waiting for a target that takes nothing would be
 * useless: then writers go on and their changes are queued, up to a limit at which the move fails.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SLOT_PACE_BURST_BYTES = 16 << 20, /* What writers may add beyond their half. */
    SLOT_PACE_STALL_MS = 100,         /* After so long without progress the target is stalled. */
    SLOT_PACE_GIVE_UP_MS = 1000,      /* How long writers wait for a stalled target at the limit. */
};

struct slot_pace_view {
    uint64_t now_ms;
    uint64_t writer_bytes; /* Since the beginning: what writers have added, */
    uint64_t sent_bytes;   /* what the target has taken, */
    uint64_t answers;      /* and how many requests it has answered. */
    size_t queued_bytes;   /* In memory now, */
    size_t limit_bytes;    /* and the most that may be. */
    bool is_caught_up;     /* The target is so close that writers need no limit. */
    bool is_idle;          /* Nothing waits for the target. */
};

/* An all-zero struct is the beginning. */
struct slot_pace {
    struct slot_pace_view last;
    uint64_t progress_ms;
    uint64_t debt_bytes; /* What writers have added beyond their half. */
    bool is_slowing;
};

enum slot_pace_verdict { SLOT_PACE_GO, SLOT_PACE_SLOW, SLOT_PACE_GIVE_UP };

enum slot_pace_verdict slot_pace_judge(struct slot_pace *pace, const struct slot_pace_view *view);

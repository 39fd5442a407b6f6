/* Decides from repeated looks at a key on two sides whether it differs. It does no IO.
 *
 * A write reaches the other side a little later, so one unequal look means nothing. But if one side
 * has stood still for longer than a write takes to arrive, some look must have been equal.
 */
#pragma once

#include "tools/payload/fingerprint.h"

enum side { SIDE_SOURCE, SIDE_TARGET, SIDE_COUNT };

/* Two servers' deadlines for one key differ by the time between two commands, and by their clocks. */
enum { DEADLINE_TOLERANCE_MS = 1000 };

/* A key as one side had it at one moment. */
struct sight {
    enum { SIGHT_FAILED, SIGHT_ABSENT, SIGHT_PRESENT } state;
    struct fingerprint fingerprint;
    int64_t deadline_ms; /* A Unix time; 0: none. */
};

enum verdict {
    VERDICT_OPEN, /* Look again. */
    VERDICT_EQUAL,
    VERDICT_BUSY,    /* Both sides change all the time, so the key can't be compared. */
    VERDICT_MISSING, /* At the target. */
    VERDICT_EXTRA,
    VERDICT_VALUE,
    VERDICT_DEADLINE,
    VERDICT_UNREADABLE,
};

/* The looks at one key. All zero: none yet. */
struct looks {
    unsigned count;
    uint64_t first_ms;
    struct sight last[SIDE_COUNT];
    uint64_t changed_ms[SIDE_COUNT];
};

/* What one look shows: never VERDICT_OPEN or VERDICT_BUSY. */
enum verdict verdict_of(const struct sight sights[SIDE_COUNT]);

/* Adds a look. `settle_ms` is the longest that a write may take to the other side. */
enum verdict looks_add(struct looks *looks, const struct sight sights[SIDE_COUNT], uint64_t now_ms,
                       uint64_t settle_ms);

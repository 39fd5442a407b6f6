#include "tools/cluster/compare/verdict.h"

#include <stdlib.h>

/* With fewer looks, a key that comes and goes could seem to stand still. */
enum { LOOKS_MIN = 4 };

static enum verdict compare(const struct sight *source, const struct sight *target) {
    if (source->state == SIGHT_FAILED || target->state == SIGHT_FAILED) return VERDICT_UNREADABLE;
    if (source->state != target->state)
        return target->state == SIGHT_ABSENT ? VERDICT_MISSING : VERDICT_EXTRA;
    if (source->state == SIGHT_ABSENT) return VERDICT_EQUAL;
    if (!fingerprint_equal(&source->fingerprint, &target->fingerprint)) return VERDICT_VALUE;
    bool is_same = (source->deadline_ms == 0) == (target->deadline_ms == 0) &&
                   llabs(source->deadline_ms - target->deadline_ms) < DEADLINE_TOLERANCE_MS;
    return is_same ? VERDICT_EQUAL : VERDICT_DEADLINE;
}

enum verdict verdict_of(const struct sight sights[SIDE_COUNT]) {
    return compare(&sights[SIDE_SOURCE], &sights[SIDE_TARGET]);
}

enum verdict looks_add(struct looks *looks, const struct sight sights[SIDE_COUNT], uint64_t now_ms,
                       uint64_t settle_ms) {
    enum verdict verdict = verdict_of(sights);
    bool has_settled = false;
    if (verdict == VERDICT_EQUAL) return verdict;
    if (looks->count++ == 0) looks->first_ms = now_ms;
    for (unsigned side = 0; side < SIDE_COUNT; side++) {
        // A failed look counts as a change, since it may have hidden one.
        if (verdict == VERDICT_UNREADABLE ||
            compare(&looks->last[side], &sights[side]) != VERDICT_EQUAL) {
            looks->last[side] = sights[side];
            looks->changed_ms[side] = now_ms;
        }
        has_settled |= now_ms >= looks->changed_ms[side] + settle_ms;
    }
    if (looks->count < LOOKS_MIN) return VERDICT_OPEN;
    if (has_settled) return verdict;
    if (now_ms < looks->first_ms + 2 * settle_ms) return VERDICT_OPEN;
    return verdict == VERDICT_UNREADABLE ? verdict : VERDICT_BUSY;
}

#include "tools/cluster/archive/core/recordings.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/slot_set.h"
#include "tools/cluster/archive/core/segmenter.h"
#include "tools/cluster/archive/core/timeline.h"

/* For so long another replica of a failed primary may yet be promoted in the place of the first. */
enum { ENDED_KEPT_MS = 60 * 1000 };

static void remove_at(struct recording **place) {
    struct recording *recording = *place;
    *place = recording->older;
    buffer_deinit(&recording->texts);
    mem_free(recording);
}

void recordings_deinit(struct recordings *recordings) {
    while (recordings->newest != NULL)
        remove_at(&recordings->newest);
    recordings->restorable_steady_ms = 0;
}

struct recording *recordings_find(const struct recordings *recordings, uint64_t history) {
    struct recording *each = recordings->newest;
    while (each != NULL && each->checkpoint.next.history != history)
        each = each->older;
    return each;
}

void recording_advance(struct recording *recording, const struct segment *next) {
    struct checkpoint *checkpoint = &recording->checkpoint;
    if (next->end_ms < checkpoint->next.end_ms) // The clock was set back.
        checkpoint->snapshot_ms = min_u64(checkpoint->snapshot_ms, next->end_ms);
    checkpoint->next = *next;
    segment_keep_texts(&recording->checkpoint.next, &recording->texts);
}

struct recording *recordings_put(struct recordings *recordings,
                                 const struct checkpoint *checkpoint) {
    struct recording *recording = recordings_find(recordings, checkpoint->next.history);
    if (recording == NULL) {
        recording = mem_alloc_zero(sizeof(*recording));
        recording->older = recordings->newest;
        recording->steady_ms = checkpoint->next.end_ms;
        recordings->newest = recording;
    }
    recording->checkpoint = *checkpoint;
    recording_advance(recording, &checkpoint->next);
    return recording;
}

const struct recording *recordings_latest(const struct recordings *recordings) {
    const struct recording *latest = NULL;
    for (const struct recording *each = recordings->newest; each != NULL; each = each->older)
        if (recording_has_segments(each) && (latest == NULL || each->steady_ms > latest->steady_ms))
            latest = each;
    return latest;
}

bool stream_offer_descends(const struct stream_offer *offer, uint64_t history) {
    uint64_t ancestor = offer->history;
    for (size_t i = offer->fork_count; ancestor != history && i-- > 0;)
        if (offer->forks[i].history == ancestor) ancestor = offer->forks[i].parent;
    return ancestor == history;
}

/* -- invariant 4: where a reader begins -- */

/* Returns the nearest recorded ancestor, and the last offset that it shares with the offered stream. */
static const struct recording *find_ancestor(const struct recordings *recordings,
                                             const struct stream_offer *offer,
                                             uint64_t *out_offset) {
    uint64_t history = offer->history;
    uint64_t offset = offer->offset;
    for (size_t i = offer->fork_count; i-- > 0;) {
        const struct history_fork *fork = &offer->forks[i];
        if (fork->history != history) continue;
        if (fork->offset > offset) return NULL; // The offsets have begun anew, or skipped writes.
        const struct recording *parent = recordings_find(recordings, fork->parent);
        if (parent != NULL) {
            uint64_t end = parent->checkpoint.next.end;
            *out_offset = min_u64(fork->offset, end);
            // Inside a segment the database and the time are known only where a node was promoted.
            return fork->offset >= end || history == offer->history ? parent : NULL;
        }
        history = fork->parent;
        offset = fork->offset;
    }
    return NULL;
}

const struct recording *recordings_resume(const struct recordings *recordings,
                                          const struct stream_offer *offer,
                                          struct checkpoint *out) {
    const struct recording *from = recordings_find(recordings, offer->history);
    uint64_t offset = from != NULL ? from->checkpoint.next.end : 0;
    // A replica that is reset has a parent, too, but is no successor.
    if (from == NULL && offer->has_slots) from = find_ancestor(recordings, offer, &offset);
    if (from == NULL || !recording_has_segments(from) || offset < offer->backlog_begin ||
        offset > offer->offset ||
        offset < max_u64(from->checkpoint.snapshot_offset, from->checkpoint.next.fork)) {
        *out = (struct checkpoint){
            .next = {.history = offer->history, .begin = offer->offset, .end = offer->offset},
            .snapshot_offset = offer->offset};
        return NULL;
    }
    *out = from->checkpoint;
    if (out->next.history == offer->history) return from;
    // A history without a byte in the archive can be no parent.
    if (out->next.parent == 0 || out->next.end > out->next.fork)
        out->next.parent = out->next.history;
    out->next.history = offer->history;
    out->next.fork = out->next.begin = out->next.end = offset;
    return from;
}

/* -- snapshots -- */

/* Invariant 5. */
enum snapshot_verdict recordings_offer_snapshot(struct recordings *recordings,
                                                const struct archived_snapshot *snapshot) {
    struct recording *recording = recordings_find(recordings, snapshot->history);
    if (recording == NULL || snapshot->offset < recording->checkpoint.snapshot_offset)
        return SNAPSHOT_USELESS;
    struct checkpoint *checkpoint = &recording->checkpoint;
    bool is_reached = recording_has_segments(recording) && checkpoint->next.end >= snapshot->offset;
    if (recording->is_read && (!is_reached || checkpoint->next.end_ms < snapshot->time_ms))
        return SNAPSHOT_AHEAD;
    if (!is_reached) return SNAPSHOT_USELESS;
    checkpoint->snapshot_offset = snapshot->offset;
    checkpoint->snapshot_ms = snapshot->time_ms;
    checkpoint->has_base = true;
    recording->snapshot_failure_count = 0;
    return SNAPSHOT_TAKEN;
}

void recordings_begin_generation(struct recordings *recordings) {
    for (struct recording *each = recordings->newest; each != NULL; each = each->older)
        each->checkpoint.has_base = false;
}

/* -- the last restorable moment -- */

/* An end of a recording by both clocks. All zero: there is none. */
struct end {
    uint64_t time_ms;
    uint64_t steady_ms;
};

static void cover(struct end *ends, struct bytes text, struct end end) {
    struct slot_set slots;
    if (!slot_set_read(text, &slots)) return;
    SLOT_SET_FOR_EACH (slot, &slots)
        if (end.steady_ms > ends[slot].steady_ms) ends[slot] = end;
}

/* The end of the slot that is furthest behind. All zero: a slot has no recording with a snapshot. */
static struct end find_common_end(const struct recordings *recordings, bool needs_base) {
    struct end *ends = mem_alloc_zero(HASH_SLOT_COUNT * sizeof(*ends));
    for (const struct recording *each = recordings->newest; each != NULL; each = each->older) {
        const struct segment *next = &each->checkpoint.next;
        const struct end end = {next->end_ms, each->steady_ms};
        if (needs_base ? !each->checkpoint.has_base : each->checkpoint.snapshot_ms == 0) continue;
        cover(ends, next->owned, end);
        // A node that is joining knows no owner yet.
        if (next->owned.len > 0) cover(ends, next->unassigned, end);
    }
    struct end common = {UINT64_MAX, UINT64_MAX};
    for (unsigned slot = 0; slot < HASH_SLOT_COUNT; slot++)
        common = (struct end){min_u64(common.time_ms, ends[slot].time_ms),
                              min_u64(common.steady_ms, ends[slot].steady_ms)};
    mem_free(ends);
    return common;
}

/* All shards must have reached the last snapshot. A clock that is far off is not waited for. */
static uint64_t find_base_ms(const struct recordings *recordings) {
    struct end base = {0};
    for (const struct recording *each = recordings->newest; each != NULL; each = each->older) {
        const struct checkpoint *checkpoint = &each->checkpoint;
        if (!checkpoint->has_base && each->is_read) return 0;
        if (!checkpoint->has_base) continue;
        uint64_t age_ms = sub_or_zero(checkpoint->next.end_ms, checkpoint->snapshot_ms);
        base = (struct end){max_u64(base.time_ms, checkpoint->snapshot_ms),
                            max_u64(base.steady_ms, sub_or_zero(each->steady_ms, age_ms))};
    }
    const struct end end = find_common_end(recordings, true);
    bool is_far_off = end.time_ms != 0 && end.time_ms + TIMELINE_SKEW_MAX_MS < base.time_ms;
    bool is_reached = is_far_off ? end.steady_ms >= base.steady_ms : end.time_ms >= base.time_ms;
    return is_reached ? base.time_ms : 0;
}

void recordings_summarise(struct recordings *recordings, struct archive_summary *summary) {
    const struct end end = find_common_end(recordings, false);
    if (summary->base_ms == 0) summary->base_ms = find_base_ms(recordings);
    // The first restorable moment is that of the first base.
    if (end.time_ms != 0 && (summary->restorable_ms != 0 || summary->base_ms != 0)) {
        summary->restorable_ms = end.time_ms;
        recordings->restorable_steady_ms = end.steady_ms;
    }
    for (struct recording **place = &recordings->newest; *place != NULL;) {
        if (!(*place)->is_read && (*place)->steady_ms + ENDED_KEPT_MS < end.steady_ms)
            remove_at(place);
        else
            place = &(*place)->older;
    }
}

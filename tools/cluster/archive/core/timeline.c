#include "tools/cluster/archive/core/timeline.h"

#include <stdlib.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/core/timeline_internal.h"

enum { NEIGHBOURS_MAX = 1024 }; /* Spans that are searched for the other end of a move. */
enum { HANDOVER_MAX_MS = 500 }; /* Between two owners of a slot, if their clocks agree. */

struct slot_set timeline_read_slots(struct bytes text) {
    struct slot_set slots;
    return text.len > 0 && slot_set_read(text, &slots) ? slots : (struct slot_set){0};
}

static struct slot_set without(struct slot_set slots, struct slot_set removed) {
    slot_set_remove_all(&slots, &removed);
    return slots;
}

static struct slot_set common(struct slot_set a, struct slot_set b) {
    return without(a, without(a, b));
}

static void add(struct slot_set *slots, struct slot_set more) {
    slot_set_add_all(slots, &more);
}

static struct slot_set owned_by(const struct span *span) {
    return timeline_read_slots(span->whole.owned);
}

static struct slot_set imported_by(const struct span *span) {
    return without(timeline_read_slots(span->whole.open), owned_by(span));
}

static bool reaches(const struct segment *segment, uint64_t history, uint64_t offset) {
    return segment->history == history && segment->begin <= offset && offset <= segment->end;
}

/* -- spans -- */

static int compare_positions(const void *left, const void *right) {
    const struct segment *a = *(const struct segment *const *)left;
    const struct segment *b = *(const struct segment *const *)right;
    if (a->history != b->history) return a->history < b->history ? -1 : 1;
    if (a->begin != b->begin) return a->begin < b->begin ? -1 : 1;
    return (a > b) - (a < b);
}

static bool extends(const struct segment *whole, const struct segment *next) {
    return next->history == whole->history && next->begin == whole->end &&
           next->begin_ms == whole->end_ms && next->config_epoch == whole->config_epoch &&
           bytes_equal(next->owned, whole->owned) && bytes_equal(next->open, whole->open) &&
           bytes_equal(next->unassigned, whole->unassigned);
}

static void gather_spans(struct timeline *timeline, size_t segment_count) {
    struct buffer spans = {0};
    for (size_t i = 0; i < segment_count; timeline->span_count++) {
        struct span span = {&timeline->sorted[i], 1, *timeline->sorted[i], .base_ms = NEVER};
        for (i++; i < segment_count && extends(&span.whole, timeline->sorted[i]) &&
                  !segment_may_jump(span.segments[0]) && !segment_may_jump(timeline->sorted[i]);
             i++) {
            span.whole.end = timeline->sorted[i]->end;
            span.whole.end_ms = timeline->sorted[i]->end_ms;
            span.count++;
        }
        buffer_append(&spans, &span, sizeof(span));
    }
    timeline->spans = (void *)spans.data;
}

/* Returns the last of the first `count` spans that reaches the position, or NULL. */
static struct span *find_span(const struct timeline *timeline, size_t count, uint64_t history,
                              uint64_t offset) {
    while (count-- > 0)
        if (reaches(&timeline->spans[count].whole, history, offset)) return &timeline->spans[count];
    return NULL;
}

const struct span *timeline_span_of(const struct timeline *timeline,
                                    const struct segment *segment) {
    size_t first = 0;
    for (size_t end = timeline->span_count; end - first > 1;) {
        size_t middle = first + (end - first) / 2;
        if (compare_positions(timeline->spans[middle].segments, &segment) <= 0)
            first = middle;
        else
            end = middle;
    }
    return &timeline->spans[first];
}

static void link_spans(struct timeline *timeline) {
    for (size_t i = 0; i < timeline->span_count; i++) {
        struct span *span = &timeline->spans[i];
        const struct segment *whole = &span->whole;
        span->previous = find_span(timeline, i, whole->history, whole->begin);
        if (span->previous == NULL && whole->begin <= whole->fork)
            span->previous = find_span(timeline, timeline->span_count, whole->parent, whole->begin);
        if (span->previous != NULL &&
            (span->previous->next == NULL || span->previous->whole.history == whole->history))
            span->previous->next = span;
    }
}

/* All shards end their last segments of a log file at once, so those ends show the skew of their clocks. */
static void measure_skew(struct timeline *timeline, const struct segment *segments, size_t count) {
    bool *is_last = mem_alloc(count + 1);
    uint32_t *skews_ms = mem_alloc_zero((count + 1) * sizeof(*skews_ms));
    for (size_t i = 0; i < count; i++) {
        const struct segment *const *at = &timeline->sorted[i];
        is_last[*at - segments] = i + 1 == count || at[1]->history != at[0]->history ||
                                  !bytes_equal(at[1]->file, at[0]->file);
    }
    for (size_t first = 0, end = 0; first < count;) {
        struct time_range ends = {NEVER, 0};
        for (; end < count && bytes_equal(segments[end].file, segments[first].file); end++)
            if (is_last[end])
                ends = (struct time_range){min_u64(ends.from_ms, segments[end].end_ms),
                                           max_u64(ends.to_ms, segments[end].end_ms)};
        while (first < end)
            skews_ms[first++] = (uint32_t)min_u64(ends.to_ms - ends.from_ms, TIMELINE_SKEW_MAX_MS);
    }
    for (size_t i = 0; i < timeline->span_count; i++)
        timeline->spans[i].handover_ms =
            HANDOVER_MAX_MS + skews_ms[timeline->spans[i].segments[0] - segments];
    mem_free(skews_ms);
    mem_free(is_last);
}

/* A shard may leave the cluster before the next owner's clock says that it has the last slot. */
static void prolong_drained(struct timeline *timeline) {
    for (size_t i = 0; i < timeline->span_count; i++) {
        struct span *span = &timeline->spans[i];
        if (span->next == NULL && span->whole.owned.len == 0 && span->whole.open.len == 0)
            span->whole.end_ms += TIMELINE_SKEW_MAX_MS;
    }
}

/* A snapshot beyond a fork has writes that the failover has lost, so only those up to `end` count. */
static uint64_t find_base_ms(const struct timeline *timeline, const struct span *span,
                             uint64_t end) {
    uint64_t base_ms = span->inherited_ms;
    for (size_t i = 0; i < timeline->snapshot_count; i++) {
        const struct archived_snapshot *snapshot = &timeline->snapshots[i];
        if (reaches(&span->whole, snapshot->history, snapshot->offset) && snapshot->offset <= end)
            base_ms = min_u64(base_ms, snapshot->time_ms);
    }
    return base_ms;
}

/* Each pass carries the snapshots over at least one more fork. */
static void spread_bases(struct timeline *timeline) {
    for (size_t i = 0; i < timeline->span_count; i++)
        timeline->spans[i].inherited_ms = NEVER;
    for (bool has_changed = true; has_changed;) {
        has_changed = false;
        for (size_t i = 0; i < timeline->span_count; i++) {
            struct span *span = &timeline->spans[i];
            uint64_t known_ms = span->inherited_ms;
            if (span->previous != NULL)
                span->inherited_ms = find_base_ms(timeline, span->previous, span->whole.begin);
            // A snapshot from before a step back is older than the span, whatever its time says.
            if (span->is_set_back && span->inherited_ms != NEVER) span->inherited_ms = 0;
            span->base_ms = find_base_ms(timeline, span, span->whole.end);
            has_changed |= span->inherited_ms != known_ms;
        }
    }
}

struct timeline *timeline_create(const struct segment *segments, size_t segment_count,
                                 const struct archived_snapshot *snapshots, size_t snapshot_count) {
    struct timeline *timeline = mem_alloc(sizeof(*timeline));
    *timeline = (struct timeline){.segments = segments,
                                  .segment_count = segment_count,
                                  .sorted = mem_alloc((segment_count + 1) * sizeof(void *)),
                                  .snapshots = snapshots,
                                  .snapshot_count = snapshot_count};
    for (size_t i = 0; i < segment_count; i++)
        timeline->sorted[i] = &segments[i];
    qsort(timeline->sorted, segment_count, sizeof(void *), compare_positions);
    memset(&timeline->selected, 0xff, sizeof(timeline->selected));
    gather_spans(timeline, segment_count);
    link_spans(timeline);
    clock_steps_find(timeline);
    measure_skew(timeline, segments, segment_count);
    prolong_drained(timeline);
    spread_bases(timeline);
    return timeline;
}

void timeline_destroy(struct timeline *timeline) {
    if (timeline == NULL) return;
    mem_free(timeline->sorted);
    mem_free(timeline->spans);
    buffer_deinit(&timeline->steps);
    mem_free(timeline);
}

void timeline_select_slots(struct timeline *timeline, const struct slot_set *slots) {
    timeline->selected = *slots;
}

/* -- the slots of a moment -- */

enum direction { EARLIER, LATER };

/* Steps to the next span within the clocks' skew of the shard's moment. NULL: there is none. */
static const struct span *step(const struct shard *shard, const struct span *span,
                               enum direction direction, unsigned *steps) {
    uint64_t time_ms = max_u64(shard->time_ms, shard->span->whole.begin_ms);
    span = direction == EARLIER ? span->previous : span->next;
    bool is_near = span != NULL && ++*steps <= NEIGHBOURS_MAX &&
                   span->whole.end_ms + TIMELINE_SKEW_MAX_MS >= shard->time_ms &&
                   span->whole.begin_ms <= time_ms + TIMELINE_SKEW_MAX_MS;
    return is_near ? span : NULL;
}

/* Whether each slot has an owner that can be replayed, shortly before or after the moment. A slot
 * that is without an owner for longer than a handover is on a shard that was not recorded. */
static bool have_owners(const struct shard *shards, size_t count, struct slot_set slots,
                        enum direction direction) {
    struct time_range unowned = {0, NEVER};
    for (size_t i = 0; i < count; i++) {
        unowned.from_ms = max_u64(unowned.from_ms, shards[i].span->whole.begin_ms);
        unowned.to_ms = min_u64(unowned.to_ms, shards[i].span->whole.end_ms);
    }
    for (size_t i = 0; i < count; i++) {
        const struct span *span = shards[i].span;
        for (unsigned steps = 0; shard_can_replay(&shards[i]) && !slot_set_is_empty(&slots) &&
                                 (span = step(&shards[i], span, direction, &steps)) != NULL;)
            if (direction == EARLIER ? span->whole.end_ms + span->next->handover_ms >= unowned.to_ms
                                     : span->whole.begin_ms <= unowned.from_ms + span->handover_ms)
                slots = without(slots, owned_by(span));
    }
    return slot_set_is_empty(&slots);
}

/* Whether one of these slots leaves the shard at the end of its span, and no recorded shard takes it. */
static bool leaves_unseen(const struct timeline *timeline, const struct span *span,
                          struct slot_set slots) {
    if (span->next == NULL) return false;
    slots = without(common(slots, owned_by(span)), owned_by(span->next));
    for (size_t i = 0; i < timeline->span_count && !slot_set_is_empty(&slots); i++) {
        const struct span *other = &timeline->spans[i];
        if (other->whole.history != span->whole.history &&
            other->whole.end_ms > span->whole.begin_ms &&
            other->whole.begin_ms <= span->whole.end_ms + other->handover_ms)
            slots = without(slots, owned_by(other));
    }
    return !slot_set_is_empty(&slots);
}

/* Whether keys of a migrating slot have gone to a shard that was added in the archiver's absence. A slot
 * that was merely left open has no importer either, and must not make a gap. */
static bool has_unrecorded_importer(const struct timeline *timeline, const struct shard *shards,
                                    size_t count, struct slot_set migrating) {
    for (size_t i = 0; i < count; i++) {
        const struct span *span = shards[i].span;
        const struct slot_set settled =
            without(owned_by(span), timeline_read_slots(span->whole.open));
        migrating = without(without(migrating, imported_by(span)), settled);
    }
    if (slot_set_is_empty(&migrating)) return false;
    for (size_t i = 0; i < count; i++)
        if (leaves_unseen(timeline, shards[i].span, migrating)) return true;
    for (size_t i = 0; i < timeline->span_count; i++) {
        const struct span *span = &timeline->spans[i];
        if (span->previous != NULL || span->whole.begin_ms < shards->time_ms ||
            span->whole.begin_ms > shards->time_ms + TIMELINE_ABSENCE_MAX_MS)
            continue;
        struct slot_set slots = owned_by(span);
        add(&slots, imported_by(span));
        if (slot_set_overlaps(&slots, &migrating)) return true;
    }
    return false;
}

/* `out_passing` gets the slots that one shard has given away, and the next has not taken yet. */
static bool is_restorable(const struct timeline *timeline, const struct shard *shards, size_t count,
                          struct slot_set *out_passing) {
    struct slot_set assigned = {0};
    struct slot_set owned = {0};
    struct slot_set migrating = {0};
    for (size_t i = 0; i < count; i++) {
        const struct segment *whole = &shards[i].span->whole;
        add(&assigned, without(timeline->selected, timeline_read_slots(whole->unassigned)));
        if (!shard_can_replay(&shards[i])) continue;
        add(&owned, owned_by(shards[i].span));
        add(&migrating, common(owned_by(shards[i].span), timeline_read_slots(whole->open)));
    }
    migrating = common(migrating, timeline->selected);
    if (has_unrecorded_importer(timeline, shards, count, migrating)) return false;
    *out_passing = without(assigned, owned);
    add(&migrating, *out_passing);
    for (size_t i = 0; i < count; i++) {
        if (shard_can_replay(&shards[i])) continue;
        struct slot_set lacking = common(imported_by(shards[i].span), migrating);
        add(&lacking, without(owned_by(shards[i].span), owned));
        if (slot_set_overlaps(&lacking, &timeline->selected)) return false;
    }
    return !slot_set_is_empty(&assigned) && have_owners(shards, count, *out_passing, EARLIER) &&
           have_owners(shards, count, *out_passing, LATER);
}

/* -- ranges -- */

static int compare_beginnings(const void *left, const void *right) {
    uint64_t a = ((const struct shard *)left)->span->whole.begin_ms;
    uint64_t b = ((const struct shard *)right)->span->whole.begin_ms;
    return (a > b) - (a < b);
}

static bool is_restorable_at(const struct timeline *timeline, struct shard *shards, size_t count,
                             uint64_t time_ms) {
    struct slot_set passing;
    // The shards that have the moment are moved to the front.
    for (size_t i = count; i-- > 0;) {
        shards[i].time_ms = time_ms;
        if (span_has_moment(shards[i].span, time_ms)) continue;
        const struct shard absent = shards[i];
        shards[i] = shards[--count];
        shards[count] = absent;
    }
    return is_restorable(timeline, shards, count, &passing);
}

static void append_range(struct buffer *ranges, struct time_range range) {
    struct time_range *items = (void *)ranges->data;
    size_t count = ranges->len / sizeof(range);
    if (count > 0 && items[count - 1].to_ms + 1 == range.from_ms)
        items[count - 1].to_ms = range.to_ms;
    else
        buffer_append(ranges, &range, sizeof(range));
}

/* Sweeps over the times at which a span begins, ends or gets a snapshot. The present spans are at the
 * front of the array, and those from `next` on have not begun. */
size_t timeline_find_ranges(const struct timeline *timeline, struct time_range **out) {
    size_t total = timeline->span_count;
    struct shard *shards = mem_alloc_zero((total + 1) * sizeof(*shards));
    struct buffer ranges = {0};
    for (size_t i = 0; i < total; i++)
        shards[i].span = &timeline->spans[i];
    qsort(shards, total, sizeof(*shards), compare_beginnings);
    size_t present = 0;
    size_t next = 0;
    for (uint64_t from_ms = 0, to_ms = 0; to_ms != NEVER; from_ms = to_ms + 1) {
        while (next < total && shards[next].span->whole.begin_ms < from_ms)
            shards[present++] = shards[next++];
        to_ms = next < total ? shards[next].span->whole.begin_ms : NEVER;
        for (size_t i = present; i-- > 0;) {
            const struct span *span = shards[i].span;
            if (span->whole.end_ms < from_ms) {
                shards[i] = shards[--present];
                continue;
            }
            to_ms = min_u64(to_ms, span->whole.end_ms);
            if (span->base_ms > from_ms) to_ms = min_u64(to_ms, span->base_ms - 1);
            if (span->skipped.from_ms > from_ms)
                to_ms = min_u64(to_ms, span->skipped.from_ms - 1);
            else if (span->skipped.to_ms >= from_ms)
                to_ms = min_u64(to_ms, span->skipped.to_ms);
        }
        if (is_restorable_at(timeline, shards, present, from_ms) &&
            is_restorable_at(timeline, shards, present, to_ms))
            append_range(&ranges, (struct time_range){from_ms, to_ms});
    }
    mem_free(shards);
    *out = (void *)ranges.data;
    return ranges.len / sizeof(**out);
}

/* -- chains -- */

static const struct archived_snapshot *find_snapshot(const struct timeline *timeline,
                                                     struct slice slice, uint64_t time_ms) {
    for (size_t i = timeline->snapshot_count; i-- > 0;) {
        const struct archived_snapshot *snapshot = &timeline->snapshots[i];
        if (reaches(slice.segment, snapshot->history, snapshot->offset) &&
            snapshot->offset <= slice.end && snapshot->time_ms <= time_ms)
            return snapshot;
    }
    return NULL;
}

/* Walks back from the shard's moment to the nearest snapshot. */
static bool trace(const struct timeline *timeline, const struct shard *shard, struct chain *chain) {
    struct buffer slices = {0};
    const struct span *span = shard->span;
    uint64_t end = shard->cut;
    uint64_t newest_ms = shard->time_ms; /* Of a snapshot that can be used. */
    chain->until_ms = end == NEVER ? shard->time_ms : NEVER;
    for (size_t left = timeline->span_count; span != NULL && left-- > 0; span = span->previous) {
        for (size_t i = span->count; chain->snapshot == NULL && i-- > 0;) {
            const struct segment *segment = span->segments[i];
            if (end == NEVER ? segment->begin_ms >= shard->time_ms : segment->begin > end) continue;
            struct slice slice = {segment, segment->begin, min_u64(segment->end, end)};
            chain->snapshot = find_snapshot(timeline, slice, newest_ms);
            if (chain->snapshot != NULL) slice.begin = chain->snapshot->offset;
            buffer_append(&slices, &slice, sizeof(slice));
            end = slice.begin;
        }
        if (span->is_set_back) newest_ms = NEVER;
    }
    chain->slices = (void *)slices.data;
    chain->slice_count = slices.len / sizeof(struct slice);
    for (size_t i = 0, j = chain->slice_count; i + 1 < j--; i++) {
        struct slice later = chain->slices[i];
        chain->slices[i] = chain->slices[j];
        chain->slices[j] = later;
    }
    return chain->snapshot != NULL;
}

/* Returns the nearest span in which the shard's claim to the slot is not as now, or NULL. */
static const struct span *find_change(const struct shard *shard, unsigned slot,
                                      enum direction direction) {
    const struct span *span = shard->span;
    const struct slot_set now = owned_by(span);
    for (unsigned steps = 0; (span = step(shard, span, direction, &steps)) != NULL;) {
        const struct slot_set then = owned_by(span);
        if (slot_set_has(&then, slot) != slot_set_has(&now, slot)) break;
    }
    return span;
}

/* Returns when the shard has gained or lost the slot, or 0 if that is long ago. */
static uint64_t changed_ms(const struct shard *shard, unsigned slot) {
    const struct span *before = find_change(shard, slot, EARLIER);
    return before != NULL ? before->whole.end_ms : 0;
}

/* Both claim the slot: a deposed primary and its successor, or the two ends of a move. */
static bool outranks(const struct shard *a, const struct shard *b, unsigned slot) {
    const struct segment *ours = &a->span->whole;
    const struct segment *theirs = &b->span->whole;
    if (a->is_superseded != b->is_superseded) return b->is_superseded;
    if (ours->history == theirs->history) return a->cut != NEVER;
    if (ours->parent == theirs->history || theirs->parent == ours->history)
        return ours->parent == theirs->history;
    bool are_siblings = ours->parent != 0 && ours->parent == theirs->parent;
    if (!are_siblings && changed_ms(a, slot) != changed_ms(b, slot))
        return changed_ms(a, slot) > changed_ms(b, slot);
    return ours->config_epoch > theirs->config_epoch;
}

/* The next owner's copy lacks the last writes if its clock is ahead. So the former owner keeps the slot,
 * unless its snapshot is too late for that. */
static void assign_passing(const struct shard *shards, struct chains *chains, unsigned slot) {
    struct chain *former = NULL;
    struct chain *next = NULL;
    const struct span *last = NULL;
    const struct span *first = NULL;
    for (size_t i = 0; i < chains->count; i++) {
        const struct span *before = find_change(&shards[i], slot, EARLIER);
        const struct span *after = find_change(&shards[i], slot, LATER);
        if (before != NULL && (last == NULL || before->whole.end_ms > last->whole.end_ms)) {
            last = before;
            former = &chains->items[i];
        }
        if (after != NULL && (first == NULL || after->whole.begin_ms < first->whole.begin_ms)) {
            first = after;
            next = &chains->items[i];
        }
    }
    ASSERT(former != NULL && next != NULL);
    if (former->snapshot->offset > last->whole.end) return slot_set_add(&next->owned, slot);
    if (former->given_away_at == NULL)
        former->given_away_at = mem_alloc_zero(HASH_SLOT_COUNT * sizeof(uint64_t));
    former->given_away_at[slot] = last->whole.end;
    slot_set_add(&former->owned, slot);
}

static void assign_slots(const struct shard *shards, struct chains *chains,
                         const struct slot_set *passing) {
    struct chain *items = chains->items;
    for (size_t i = 0; i < chains->count; i++) {
        items[i].owned = owned_by(shards[i].span);
        for (size_t j = 0; j < i; j++) {
            const struct slot_set disputed = common(items[i].owned, items[j].owned);
            SLOT_SET_FOR_EACH (slot, &disputed)
                slot_set_remove(&items[outranks(&shards[i], &shards[j], slot) ? j : i].owned, slot);
        }
    }
    SLOT_SET_FOR_EACH (slot, passing)
        assign_passing(shards, chains, slot);
    for (size_t i = 0; i < chains->count; i++) {
        const struct span *span = shards[i].span;
        struct slot_set moving = timeline_read_slots(span->whole.open);
        add(&moving, *passing);
        items[i].migrating = common(items[i].owned, moving);
        bool is_deposed = span->whole.owned.len > 0 && slot_set_is_empty(&items[i].owned);
        if (!is_deposed) items[i].importing = without(imported_by(span), items[i].owned);
    }
}

/* Returns the new count of the shards. */
static size_t move_to_cut(const struct timeline *timeline, struct shard *shards, size_t count,
                          uint64_t time_ms, struct stream_position cut) {
    const struct span *goal = find_span(timeline, timeline->span_count, cut.history, cut.offset);
    const struct span *span = goal;
    for (size_t left = timeline->span_count; span != NULL && left-- > 0; span = span->previous)
        for (size_t i = 0; i < count; i++) {
            if (shards[i].span != span) continue;
            // Of two cuts of one shard, the first counts.
            if (shards[i].cut == NEVER)
                shards[i] = (struct shard){goal, time_ms, .cut = cut.offset};
            return count;
        }
    // The clock has not shown the millisecond before the first write after a step back.
    if (goal != NULL && goal->is_set_back && goal->whole.begin_ms == time_ms)
        shards[count++] = (struct shard){goal, time_ms, .cut = cut.offset};
    return count;
}

static void drop_idle(struct chains *chains, const struct slot_set *selected) {
    for (size_t i = chains->count; i-- > 0;) {
        struct chain *chain = &chains->items[i];
        if (slot_set_overlaps(&chain->owned, selected) ||
            slot_set_overlaps(&chain->importing, selected))
            continue;
        mem_free(chain->slices);
        *chain = chains->items[--chains->count];
    }
}

/* `choose` ranks the states of one shard. The array of shards is changed. */
static bool plan_chains(const struct timeline *timeline, struct shard *shards, size_t count,
                        void (*choose)(const struct timeline *timeline, struct shard *shards,
                                       size_t count),
                        struct chains *out) {
    struct slot_set passing;
    bool is_whole = is_restorable(timeline, shards, count, &passing);
    *out = (struct chains){mem_alloc_zero((count + 1) * sizeof(struct chain)), 0};
    for (size_t i = 0; is_whole && i < count; i++) {
        if (!shard_can_replay(&shards[i])) continue;
        shards[out->count] = shards[i];
        is_whole = trace(timeline, &shards[i], &out->items[out->count++]);
    }
    if (is_whole) {
        choose(timeline, shards, out->count);
        assign_slots(shards, out, &passing);
        drop_idle(out, &timeline->selected);
    } else {
        chains_deinit(out);
    }
    return is_whole;
}

bool timeline_find_chains(const struct timeline *timeline, uint64_t time_ms,
                          const struct stream_position *cuts, size_t cut_count,
                          struct chains *out) {
    struct shard *shards = mem_alloc((timeline->span_count + 1) * sizeof(*shards));
    size_t count = 0;
    for (size_t i = 0; i < timeline->span_count; i++) {
        const struct span *span = &timeline->spans[i];
        if (span_has_moment(span, time_ms))
            shards[count++] = (struct shard){span, time_ms, .cut = NEVER};
    }
    for (size_t i = 0; i < cut_count; i++)
        count = move_to_cut(timeline, shards, count, time_ms, cuts[i]);
    bool is_whole = plan_chains(timeline, shards, count, clock_steps_choose, out);
    mem_free(shards);
    return is_whole;
}

/* -- the latest moment -- */

/* Lists the last state of each history in the log file that ends before the segment `*end`, and moves
 * `*end` to the beginning of that file. */
static size_t list_file_ends(const struct timeline *timeline, size_t *end, struct shard *out) {
    const struct bytes file = timeline->segments[*end - 1].file;
    size_t count = 0;
    for (; *end > 0 && bytes_equal(timeline->segments[*end - 1].file, file); --*end) {
        const struct segment *segment = &timeline->segments[*end - 1];
        bool is_listed = false;
        for (size_t i = 0; i < count; i++)
            is_listed |= out[i].span->whole.history == segment->history;
        if (!is_listed)
            out[count++] = (struct shard){timeline_span_of(timeline, segment), segment->end_ms,
                                          .cut = segment->end};
    }
    return count;
}

/* All readers end a log file together, so its end is a moment that needs no clock. */
static bool find_last_whole_file(const struct timeline *timeline, struct latest_moment *out_moment,
                                 struct chains *out) {
    struct shard *shards = mem_alloc((timeline->span_count + 1) * sizeof(*shards));
    bool is_whole = false;
    *out = (struct chains){0};
    for (size_t end = timeline->segment_count; end > 0 && !is_whole;) {
        *out_moment = (struct latest_moment){NEVER, end};
        size_t count = list_file_ends(timeline, &end, shards);
        is_whole = plan_chains(timeline, shards, count, clock_steps_choose_last, out);
        for (size_t i = 0; is_whole && i < count; i++) {
            const struct slot_set slots = common(owned_by(shards[i].span), timeline->selected);
            if (shard_can_replay(&shards[i]) && !shards[i].is_superseded &&
                !slot_set_is_empty(&slots))
                out_moment->time_ms = min_u64(out_moment->time_ms, shards[i].time_ms);
        }
        if (is_whole && out_moment->time_ms == NEVER) out_moment->time_ms = shards[0].time_ms;
    }
    mem_free(shards);
    return is_whole;
}

/* Whether the last restorable time may not be the last state. */
static bool are_times_misleading(const struct timeline *timeline, uint64_t last_ms,
                                 const struct latest_moment *last_file) {
    for (size_t i = 0; i < timeline->segment_count; i++)
        if (segment_may_jump(&timeline->segments[i]) && timeline->segments[i].end_ms > last_ms)
            return true;
    return timeline->steps.len > 0 ||
           (last_file->segment_count == timeline->segment_count && last_file->time_ms < last_ms);
}

bool timeline_find_latest(const struct timeline *timeline, struct latest_moment *out_moment,
                          struct chains *out) {
    struct time_range *ranges;
    size_t count = timeline_find_ranges(timeline, &ranges);
    uint64_t last_ms = count > 0 ? ranges[count - 1].to_ms : 0;
    mem_free(ranges);
    if (find_last_whole_file(timeline, out_moment, out) &&
        (count == 0 || are_times_misleading(timeline, last_ms, out_moment)))
        return true;
    chains_deinit(out);
    *out_moment = (struct latest_moment){.time_ms = last_ms};
    return count > 0 && timeline_find_chains(timeline, last_ms, NULL, 0, out);
}

void chains_deinit(struct chains *chains) {
    for (size_t i = 0; i < chains->count; i++) {
        mem_free(chains->items[i].slices);
        mem_free(chains->items[i].given_away_at);
    }
    mem_free(chains->items);
    *chains = (struct chains){0};
}

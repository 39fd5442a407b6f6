#include "tools/cluster/restore/warnings.h"

#include <inttypes.h>

#include "server/base/minmax.h"
#include "tools/cluster/plan/moment.h"

/* The shards of a healthy archive end within this time of each other. */
enum { SAME_END_MS = 1000 };

static bool is_selected(const struct archive_reader *reader, const struct segment *segment) {
    const struct slot_set owned = timeline_read_slots(segment->owned);
    return reader->query.slots == NULL || slot_set_overlaps(&owned, reader->query.slots);
}

/* -- clocks -- */

void warn_of_clock_steps(const struct archive_reader *reader, struct time_range times) {
    struct report *report = &reader->executor->report;
    const struct clock_step *steps;
    size_t step_count = timeline_list_steps(reader->timeline, &steps);
    for (const struct clock_step *step = steps; step < steps + step_count; step++)
        if (time_ranges_overlap(step->repeated, times) && is_selected(reader, step->segment))
            report_warning(report,
                           "*** The clock of %.*s was set back, so the times from %s to %s are "
                           "ambiguous. --at latest does not depend on that clock.\n",
                           BYTES_PRINTED(step->segment->address),
                           moment_format(step->repeated.from_ms).text,
                           moment_format(step->repeated.to_ms).text);
    for (size_t i = 0; i < reader->archive.segment_count; i++) {
        const struct segment *segment = &reader->archive.segments[i];
        const struct time_range skipped = {segment->begin_ms + 1, segment->end_ms};
        // An archiver that catches up writes long segments too, but none longer than its absence.
        bool is_jump = step_count > 0
                           ? segment_may_jump(segment)
                           : segment->end_ms - segment->begin_ms > TIMELINE_ABSENCE_MAX_MS;
        if (is_jump && time_ranges_overlap(skipped, times) && is_selected(reader, segment))
            report_warning(report,
                           "*** The clock of %.*s seems to have jumped ahead, so the times from %s "
                           "to %s are ambiguous.\n",
                           BYTES_PRINTED(segment->address), moment_format(skipped.from_ms).text,
                           moment_format(skipped.to_ms).text);
    }
}

/* -- the latest moment -- */

static const struct segment *last_segment_of(const struct chain *chain) {
    return chain->slices[chain->slice_count - 1].segment;
}

static void warn_of_different_ends(const struct archive_reader *reader, uint64_t time_ms,
                                   const struct chains *chains) {
    for (size_t i = 0; i < chains->count; i++) {
        const struct segment *last = last_segment_of(&chains->items[i]);
        if (last->end_ms > time_ms + SAME_END_MS)
            report_warning(&reader->executor->report,
                           "*** The shards' clocks differ, so --at latest follows the order of the "
                           "log files. It has %.*s up to %s, by that node's clock.\n",
                           BYTES_PRINTED(last->address), moment_format(last->end_ms).text);
    }
}

static void warn_of_gap(const struct archive_reader *reader, uint64_t time_ms,
                        const struct chains *chains) {
    uint64_t before_ms = 0;
    const struct clock_step *steps;
    // A step of a clock makes gaps in the times that lose no key, and may hide one that does.
    size_t range_count =
        timeline_list_steps(reader->timeline, &steps) == 0 ? reader->range_count : 0;
    for (size_t i = 1; i < range_count && reader->ranges[i].from_ms <= time_ms; i++)
        before_ms = reader->ranges[i - 1].to_ms;
    for (size_t i = 0; i < chains->count && before_ms == 0; i++) {
        const struct segment *before = timeline_find_break(reader->timeline, &chains->items[i]);
        if (before != NULL) before_ms = before->end_ms;
    }
    if (before_ms != 0)
        report_warning(&reader->executor->report,
                       "*** The latest moment follows a gap. If a shard has lost its keys then, "
                       "--at latest leaves them out: restore --at %s.\n",
                       moment_format(before_ms).text);
}

/* What one primary has recorded after the latest moment. */
struct omission {
    const struct segment *last;
    uint64_t write_count;
};

static struct omission *find_omission(struct buffer *list, const struct segment *segment) {
    struct omission *items = (void *)list->data;
    for (size_t i = 0; i < list->len / sizeof(*items); i++)
        if (bytes_equal(items[i].last->address, segment->address)) return &items[i];
    buffer_append(list, &(struct omission){segment, 0}, sizeof(*items));
    return (void *)(list->data + list->len - sizeof(*items));
}

static bool find_omissions(struct archive_reader *reader, const struct latest_moment *latest,
                           struct buffer *out) {
    bool is_by_position = latest->segment_count > 0;
    for (size_t i = latest->segment_count; i < reader->archive.segment_count; i++) {
        const struct segment *segment = &reader->archive.segments[i];
        if ((!is_by_position && segment->end_ms < latest->time_ms) || !is_selected(reader, segment))
            continue;
        struct omission *omission = find_omission(out, segment);
        omission->last = segment;
        if (!archive_reader_load(reader, segment)) return false;
        while (write_reader_next(&reader->write))
            omission->write_count += is_by_position || reader->write.time_ms > latest->time_ms;
    }
    return true;
}

/* Names the slots that have no later moment, and so hold the other ones back. */
static void warn_of_early_end(const struct archive_reader *reader, uint64_t time_ms,
                              const struct slot_set *later) {
    struct slot_set slots;
    struct buffer runs = {0};
    slot_set_fill(&slots);
    if (reader->query.slots != NULL) slots = *reader->query.slots;
    slot_set_remove_all(&slots, later);
    slot_set_append_runs(&slots, false, &runs);
    if (runs.len > 0)
        report_warning(&reader->executor->report,
                       "*** The archive of the slots %.*s ends earlier than that of the others, at "
                       "%s. For the newer writes of the others, restore them separately with "
                       "--cluster-restore-slots.\n",
                       BYTES_PRINTED(buffer_view(&runs)), moment_format(time_ms).text);
    else
        report_warning(&reader->executor->report,
                       "*** The archive has a gap after %s, and no moment after that gap has a "
                       "snapshot of every shard.\n",
                       moment_format(time_ms).text);
    buffer_deinit(&runs);
}

static bool warn_of_omissions(struct archive_reader *reader, const struct latest_moment *latest) {
    struct buffer list = {0};
    struct buffer runs = {0};
    struct slot_set later = {0};
    bool is_read = find_omissions(reader, latest, &list);
    bool has_later = false;
    const struct omission *items = (const void *)list.data;
    for (size_t i = 0; is_read && i < list.len / sizeof(*items); i++) {
        const struct segment *last = items[i].last;
        if (latest->segment_count == 0 && last->end_ms <= latest->time_ms + SAME_END_MS) continue;
        const struct slot_set owned = timeline_read_slots(last->owned);
        slot_set_add_all(&later, &owned);
        has_later |= !slot_set_is_empty(&owned);
        if (items[i].write_count == 0) continue;
        buffer_clear(&runs);
        slot_set_append_runs(&owned, false, &runs);
        report_warning(&reader->executor->report,
                       "*** --at latest leaves out %" PRIu64
                       " newer write(s) of %.*s (slots %.*s), which is archived until %s.\n",
                       items[i].write_count, BYTES_PRINTED(last->address),
                       BYTES_PRINTED(buffer_view(&runs)), moment_format(last->end_ms).text);
    }
    if (has_later) warn_of_early_end(reader, latest->time_ms, &later);
    buffer_deinit(&runs);
    buffer_deinit(&list);
    return is_read;
}

bool warn_of_latest(struct archive_reader *reader, const struct latest_moment *latest,
                    const struct chains *chains) {
    if (latest->segment_count > 0) warn_of_different_ends(reader, latest->time_ms, chains);
    warn_of_gap(reader, latest->time_ms, chains);
    return warn_of_omissions(reader, latest);
}

#include "tools/cluster/restore/archive_reader.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/output/event.h"

enum { MIB = 1024 * 1024 };

static bool fail(struct archive_reader *reader, struct buffer *error) {
    report_error(&reader->executor->report, "[ERR] %.*s\n",
                 BYTES_PRINTED(bytes_trim(buffer_view(error))));
    buffer_deinit(error);
    return false;
}

/* -- indexes -- */

static bool is_listed(const struct buffer *lines, struct bytes text) {
    return lines->len > 0 && memmem(lines->data, lines->len, text.data, text.len) != NULL;
}

static void release_window(struct archive_reader *reader) {
    mem_free(reader->ranges);
    timeline_destroy(reader->timeline);
    archive_deinit(&reader->archive);
    reader->ranges = NULL;
    reader->timeline = NULL;
}

static bool read_window(struct archive_reader *reader) {
    struct archive *archive = &reader->archive;
    struct buffer error = {0};
    release_window(reader);
    if (!archive_read(archive->folder, reader->window, archive, &error))
        return fail(reader, &error);
    size_t kept = 0;
    for (size_t i = 0; i < archive->snapshot_count; i++)
        if (!is_listed(&reader->damaged, archive->snapshots[i].file))
            archive->snapshots[kept++] = archive->snapshots[i];
    archive->snapshot_count = kept;
    reader->timeline = timeline_create(archive->segments, archive->segment_count,
                                       archive->snapshots, archive->snapshot_count);
    if (reader->query.slots != NULL) timeline_select_slots(reader->timeline, reader->query.slots);
    reader->range_count = timeline_find_ranges(reader->timeline, &reader->ranges);
    return !interrupt_is_requested();
}

static void take_all_files(struct archive_window *window) {
    window->from_ms = 0;
    window->earlier_generations = SIZE_MAX;
    window->to_ms = UINT64_MAX;
}

/* After a step of a clock, any file may have the window's times. Such a step may also be the reason for a
 * time that is missing. */
static bool may_need_all_files(const struct archive_reader *reader) {
    const struct archive *archive = &reader->archive;
    const struct archive_window *window = &reader->window;
    const struct clock_step *steps;
    uint64_t to_ms = reader->query.times.to_ms;
    if (reader->query.times.from_ms == UINT64_MAX) return false;
    for (size_t i = 0; i < archive->segment_count; i++) {
        const struct segment *segment = &archive->segments[i];
        if (segment_may_jump(segment) &&
            ((segment->begin_ms < window->from_ms && window->from_ms <= segment->end_ms) ||
             (segment->begin_ms < window->to_ms && window->to_ms <= segment->end_ms)))
            return true;
    }
    bool is_missing = archive->has_later_files;
    for (size_t i = 0; i < reader->range_count; i++)
        is_missing &= !time_ranges_overlap(reader->ranges[i], (struct time_range){to_ms, to_ms});
    return is_missing || timeline_list_steps(reader->timeline, &steps) > 0;
}

/* Returns false if the window has a restorable moment on each side of the query, or can't get one. */
static bool widen_window(struct archive_reader *reader) {
    const struct time_range times = reader->query.times;
    struct archive_window *window = &reader->window;
    size_t count = reader->range_count;
    if ((reader->archive.has_earlier_files || reader->archive.has_later_files) &&
        may_need_all_files(reader)) {
        take_all_files(window);
        return true;
    }
    if (reader->archive.has_earlier_files &&
        (count == 0 || reader->ranges[0].from_ms > times.from_ms)) {
        window->earlier_generations = 2 * window->earlier_generations + 1;
        return true;
    }
    return false;
}

static void tell_new_problems(struct archive_reader *reader) {
    struct bytes rest = buffer_view(&reader->archive.problems);
    for (const uint8_t *end; rest.len > 0 && (end = memchr(rest.data, '\n', rest.len)) != NULL;) {
        struct bytes line = bytes_of(rest.data, (size_t)(end + 1 - rest.data));
        rest = bytes_from(rest, line.len);
        if (is_listed(&reader->problems, line)) continue;
        report_warning(&reader->executor->report, "*** %.*s", BYTES_PRINTED(line));
    }
    buffer_append_bytes(&reader->problems, buffer_view(&reader->archive.problems));
}

static bool read_indexes(struct archive_reader *reader) {
    do {
        if (!read_window(reader)) return false;
    } while (widen_window(reader));
    tell_new_problems(reader);
    return true;
}

bool archive_reader_init(struct archive_reader *reader, struct executor *executor,
                         const char *folder, struct archive_query query) {
    const struct archive_summary *summary = &reader->archive.summary;
    uint64_t to_ms = min_u64(query.times.to_ms, INT64_MAX);
    *reader = (struct archive_reader){
        .executor = executor,
        .query = query,
        .window = {.from_ms = sub_or_zero(query.times.from_ms, query.margin_ms),
                   // The gap before the latest moment may lie between two generations.
                   .earlier_generations = query.times.from_ms == UINT64_MAX,
                   .to_ms = to_ms + TIMELINE_ABSENCE_MAX_MS,
                   .checked_ms = query.checks_frames ? to_ms : 0},
        .archive.folder = folder,
    };
    if (archive_repeats_times(folder, reader->window.from_ms, reader->window.to_ms))
        take_all_files(&reader->window);
    if (!read_indexes(reader)) return false;
    if (unsharded_add_text(&reader->unsharded, summary->unsharded)) return true;
    report_error(&executor->report, "[ERR] %.*s has a damaged list of unsharded databases.\n",
                 BYTES_PRINTED(summary->file));
    return false;
}

void archive_reader_deinit(struct archive_reader *reader) {
    write_reader_deinit(&reader->write);
    buffer_deinit(&reader->bytes);
    buffer_deinit(&reader->intact);
    buffer_deinit(&reader->damaged);
    buffer_deinit(&reader->problems);
    release_window(reader);
}

/* -- segments and snapshots -- */

static bool load(struct archive_reader *reader, struct slice slice, uint64_t until_ms) {
    struct buffer error = {0};
    if (interrupt_is_requested()) return false;
    if (!archive_load_segment(&reader->archive, slice.segment, &reader->bytes, &error))
        return fail(reader, &error);
    write_reader_begin(&reader->write, slice, buffer_view(&reader->bytes), until_ms);
    archive_reader_add_progress(reader, slice.end - slice.begin);
    return true;
}

bool archive_reader_load(struct archive_reader *reader, const struct segment *segment) {
    return load(reader, (struct slice){segment, segment->begin, segment->end}, UINT64_MAX);
}

bool archive_reader_load_slice(struct archive_reader *reader, const struct chain *chain,
                               size_t index) {
    bool is_last = index + 1 == chain->slice_count;
    return load(reader, chain->slices[index], is_last ? chain->until_ms : UINT64_MAX);
}

bool archive_reader_finish(struct archive_reader *reader) {
    if (!reader->write.is_damaged) return true;
    report_error(&reader->executor->report,
                 "[ERR] %.*s has an incomplete command or transaction.\n",
                 BYTES_PRINTED(reader->write.slice.segment->file));
    return false;
}

bool archive_reader_check_snapshot(struct archive_reader *reader,
                                   const struct archived_snapshot *snapshot) {
    struct buffer error = {0};
    if (interrupt_is_requested()) return false;
    if (is_listed(&reader->intact, snapshot->file)) return true;
    bool is_intact = (reader->query.trusts_snapshots
                          ? archive_has_snapshot
                          : archive_check_snapshot)(&reader->archive, snapshot, &error);
    buffer_append_format(is_intact ? &reader->intact : &reader->damaged, "%.*s\n",
                         BYTES_PRINTED(snapshot->file));
    if (!is_intact)
        report_warning(&reader->executor->report, "*** %.*s. This snapshot is passed over.\n",
                       BYTES_PRINTED(bytes_trim(buffer_view(&error))));
    buffer_deinit(&error);
    archive_reader_add_progress(reader, snapshot->bytes);
    return is_intact;
}

bool archive_reader_pass_over_snapshots(struct archive_reader *reader) {
    return !interrupt_is_requested() && read_indexes(reader);
}

void archive_reader_begin_progress(struct archive_reader *reader, const char *title,
                                   uint64_t total_bytes) {
    reader->done_bytes = 0;
    executor_flush(reader->executor);
    executor_progress_begin(reader->executor, title, "MiB", total_bytes / MIB);
}

void archive_reader_add_progress(struct archive_reader *reader, uint64_t bytes) {
    reader->done_bytes += bytes;
    executor_progress(reader->executor, reader->done_bytes / MIB, reader->done_bytes);
}

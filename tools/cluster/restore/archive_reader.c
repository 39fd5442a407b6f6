#include "tools/cluster/restore/archive_reader.h"

#include "server/base/mem.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/output/event.h"

enum { MIB = 1024 * 1024 };

static bool fail(struct archive_reader *reader, struct buffer *error) {
    report_error(&reader->executor->report, "[ERR] %.*s\n",
                 BYTES_PRINTED(bytes_trim(buffer_view(error))));
    buffer_deinit(error);
    return false;
}

bool archive_reader_init(struct archive_reader *reader, struct executor *executor,
                         const char *folder) {
    struct archive *archive = &reader->archive;
    struct buffer error = {0};
    *reader = (struct archive_reader){.executor = executor};
    if (!archive_read(folder, archive, &error)) return fail(reader, &error);
    if (!unsharded_add_text(&reader->unsharded, archive->summary.unsharded)) {
        buffer_append_format(&error, "%.*s has a damaged list of unsharded databases.",
                             BYTES_PRINTED(archive->summary.file));
        return fail(reader, &error);
    }
    if (archive->problems.len > 0)
        report_warning(&executor->report, "*** %.*s",
                       BYTES_PRINTED(buffer_view(&archive->problems)));
    reader->timeline = timeline_create(archive->segments, archive->segment_count,
                                       archive->snapshots, archive->snapshot_count);
    reader->range_count = timeline_find_ranges(reader->timeline, &reader->ranges);
    return true;
}

void archive_reader_deinit(struct archive_reader *reader) {
    write_reader_deinit(&reader->write);
    buffer_deinit(&reader->bytes);
    mem_free(reader->ranges);
    timeline_destroy(reader->timeline);
    archive_deinit(&reader->archive);
}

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
    if (!archive_check_snapshot(&reader->archive, snapshot, &error)) return fail(reader, &error);
    archive_reader_add_progress(reader, snapshot->bytes);
    return true;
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

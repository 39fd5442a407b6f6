#include "tools/cluster/archive/core/gap_finder.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"

/* A file is kept a little longer than its moments, since it may have one end of a slot move. */
enum { KEPT_MS = 5000, FILES_MAX = 256 };

struct kept_file {
    struct buffer text;
    struct log_index index;
};

static size_t count_files(const struct gap_finder *finder) {
    return finder->files.len / sizeof(struct kept_file);
}

static struct kept_file *file_at(const struct gap_finder *finder, size_t index) {
    return (struct kept_file *)(void *)finder->files.data + index;
}

static void release(struct kept_file *file) {
    index_deinit(&file->index);
    buffer_deinit(&file->text);
}

void gap_finder_deinit(struct gap_finder *finder) {
    for (size_t i = 0; i < count_files(finder); i++)
        release(file_at(finder, i));
    buffer_deinit(&finder->files);
    *finder = (struct gap_finder){0};
}

/* A history that has ended with its clock ahead would seem to cover the time of its successor. */
static void limit_ended_histories(struct log_index *index) {
    struct checkpoint *checkpoints = (void *)index->checkpoints.data;
    uint64_t restorable_ms = index->summary.restorable_ms;
    for (size_t i = 0; i < index->checkpoints.len / sizeof(*checkpoints); i++) {
        struct segment *next = &checkpoints[i].next;
        if (restorable_ms != 0 && next->end_ms > restorable_ms + TIMELINE_SKEW_MAX_MS &&
            !index_has_history(index, next->history))
            next->end_ms = restorable_ms;
    }
}

static uint64_t latest_ms(const struct log_index *index) {
    const struct checkpoint *checkpoints = (const void *)index->checkpoints.data;
    uint64_t time_ms = 0;
    for (size_t i = 0; i < index->checkpoints.len / sizeof(*checkpoints); i++)
        time_ms = max_u64(time_ms, checkpoints[i].next.end_ms);
    return time_ms;
}

/* A checkpoint proves that unbroken segments lead to it, so it becomes one long segment. */
static void expand_checkpoints(const struct log_index *index, struct log_index *out) {
    const struct checkpoint *checkpoints = (const void *)index->checkpoints.data;
    for (size_t i = 0; i < index->checkpoints.len / sizeof(*checkpoints); i++) {
        struct segment segment = checkpoints[i].next;
        segment.begin = checkpoints[i].snapshot_offset;
        segment.begin_ms = segment.parent = segment.fork = 0;
        const struct archived_snapshot snapshot = {.history = segment.history,
                                                   .offset = segment.begin};
        buffer_append(&out->segments, &segment, sizeof(segment));
        if (checkpoints[i].snapshot_ms != 0)
            buffer_append(&out->snapshots, &snapshot, sizeof(snapshot));
    }
}

static size_t find_ranges(const struct gap_finder *finder, struct time_range **out) {
    struct log_index all = {0};
    expand_checkpoints(&file_at(finder, 0)->index, &all);
    for (size_t i = 1; i < count_files(finder); i++) {
        buffer_append_bytes(&all.segments, buffer_view(&file_at(finder, i)->index.segments));
        buffer_append_bytes(&all.snapshots, buffer_view(&file_at(finder, i)->index.snapshots));
    }
    struct timeline *timeline = timeline_create(
        (const void *)all.segments.data, all.segments.len / sizeof(struct segment),
        (const void *)all.snapshots.data, all.snapshots.len / sizeof(struct archived_snapshot));
    size_t count = timeline_find_ranges(timeline, out);
    timeline_destroy(timeline);
    index_deinit(&all);
    return count;
}

static void find_gaps(struct gap_finder *finder, struct buffer *gaps) {
    struct time_range *ranges;
    size_t count = find_ranges(finder, &ranges);
    for (size_t i = 0; i < count; i++) {
        const struct time_range gap = {finder->restorable_ms + 1, ranges[i].from_ms - 1};
        // Checkpoints do not say who had a slot before, so they prove no gap in their own time.
        if (finder->restorable_ms != 0 && gap.from_ms <= gap.to_ms && gap.to_ms > finder->began_ms)
            buffer_append(gaps, &gap, sizeof(gap));
        finder->restorable_ms = max_u64(finder->restorable_ms, ranges[i].to_ms);
    }
    mem_free(ranges);
}

void gap_finder_add(struct gap_finder *finder, struct bytes index_text, uint64_t file_len,
                    struct buffer *gaps) {
    struct kept_file file = {0};
    buffer_append_bytes(&file.text, index_text);
    if (index_read(buffer_view(&file.text), file_len, &file.index) != STATUS_OK)
        return release(&file);
    limit_ended_histories(&file.index);
    buffer_append(&finder->files, &file, sizeof(file));
    if (count_files(finder) == 1) {
        finder->restorable_ms = file.index.summary.restorable_ms;
        finder->began_ms = latest_ms(&file.index);
        return;
    }
    find_gaps(finder, gaps);
    while (count_files(finder) > FILES_MAX ||
           (count_files(finder) > 1 &&
            latest_ms(&file_at(finder, 1)->index) + KEPT_MS <= finder->restorable_ms)) {
        release(file_at(finder, 0));
        buffer_consume(&finder->files, sizeof(file));
    }
}

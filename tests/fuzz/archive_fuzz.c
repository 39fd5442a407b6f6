/* The input is a log file of an archive, and also a replication stream that is stored as one. */
#include <endian.h>

#include "server/base/check.h"
#include "server/base/crc.h"
#include "server/base/mem.h"
#include "tools/cluster/archive/core/segmenter.h"
#include "tools/cluster/archive/core/timeline.h"

enum { UNPACKED_MAX = 1 << 22 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void walk_timeline(const struct log_index *index) {
    struct timeline *timeline = timeline_create(
        (const void *)index->segments.data, index->segments.len / sizeof(struct segment),
        (const void *)index->snapshots.data,
        index->snapshots.len / sizeof(struct archived_snapshot));
    struct time_range *ranges;
    struct chains chains;
    for (size_t i = timeline_find_ranges(timeline, &ranges); i-- > 0;)
        if (timeline_find_chains(timeline, ranges[i].to_ms, NULL, 0, &chains))
            chains_deinit(&chains);
    if (timeline_find_latest(timeline, &(struct latest_moment){0}, &chains)) chains_deinit(&chains);
    mem_free(ranges);
    timeline_destroy(timeline);
}

/* The checksums are made right, since no mutation would get past them. */
static void read_file(struct bytes file) {
    if (file.len < ARCHIVE_TAIL_BYTES) return;
    uint64_t len = index_length(bytes_from(file, file.len - ARCHIVE_TAIL_BYTES), file.len);
    if (len == 0) return;
    struct buffer text = {0};
    struct buffer stream = {0};
    struct log_index index = {0};
    buffer_append(&text, file.data + file.len - len, len - sizeof(uint64_t));
    buffer_append(&text, &(uint64_t){htole64(crc64(0, buffer_view(&text)))}, sizeof(uint64_t));
    if (index_read(buffer_view(&text), file.len, &index) == STATUS_OK) {
        for (size_t at = 0; at < index.segments.len; at += sizeof(struct segment)) {
            struct segment *segment = (void *)(index.segments.data + at);
            const struct bytes frame = bytes_part(file, segment->stored_at, segment->stored_len);
            segment->checksum = crc64(0, frame);
            if (segment->end - segment->begin < UNPACKED_MAX &&
                segment_unpack(segment, frame, &stream))
                ASSERT(stream.len == segment->end - segment->begin);
        }
        walk_timeline(&index);
    }
    index_deinit(&index);
    buffer_deinit(&stream);
    buffer_deinit(&text);
}

static void check_segment(void *arg, const struct segment *segment, struct bytes stream,
                          const struct segment *next) {
    const struct bytes *input = arg;
    ASSERT(bytes_equal(stream, bytes_part(*input, segment->begin, segment->end - segment->begin)));
    ASSERT(segment->begin_ms <= segment->end_ms && next->begin == segment->end);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes input = bytes_of(data, size);
    struct segmenter segmenter = {.emit = check_segment, .arg = &input};
    read_file(input);
    segmenter_begin(&segmenter, &(struct segment){.history = 1});
    if (segmenter_feed(&segmenter, bytes_part(input, 0, size / 2)) &&
        segmenter_feed(&segmenter, bytes_from(input, size / 2)))
        segmenter_cut(&segmenter);
    segmenter_deinit(&segmenter);
    return 0;
}

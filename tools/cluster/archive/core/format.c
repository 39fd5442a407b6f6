#include "tools/cluster/archive/core/format.h"

#include <endian.h>
#include <zstd.h>

#include "server/base/check.h"
#include "server/base/crc.h"
#include "server/base/minmax.h"
#include "server/base/slot_set.h"

enum { RECORD_SUMMARY = 1, RECORD_SEGMENT, RECORD_SNAPSHOT, RECORD_CHECKPOINT, RECORD_RENAMED };
enum { COMPRESSION_LEVEL = 1, SHA256_HEX_LEN = 64, UNPACK_STEP = 4 << 20 };

/* Writes a record's fields to `out`, or else reads them from `in`. So each layout is stated once. */
struct codec {
    struct buffer *out;
    struct bytes in;
    bool is_short;
};

static struct bytes take(struct codec *codec, uint64_t len) {
    codec->is_short |= len > codec->in.len;
    struct bytes taken = bytes_part(codec->in, 0, min_u64(len, codec->in.len));
    codec->in = bytes_from(codec->in, taken.len);
    return taken;
}

static void code_number(struct codec *codec, uint64_t *number) {
    uint64_t stored = htole64(*number);
    if (codec->out != NULL) return buffer_append(codec->out, &stored, sizeof(stored));
    bytes_put((uint8_t *)&stored, take(codec, sizeof(stored)));
    *number = le64toh(stored);
}

static void code_text(struct codec *codec, struct bytes *text) {
    uint64_t len = text->len;
    code_number(codec, &len);
    if (codec->out != NULL)
        buffer_append_bytes(codec->out, *text);
    else
        *text = take(codec, len);
}

static void code_segment(struct codec *codec, struct segment *segment) {
    uint64_t *numbers[] = {&segment->history,      &segment->parent,      &segment->fork,
                           &segment->begin,        &segment->end,         &segment->begin_ms,
                           &segment->end_ms,       &segment->db,          &segment->mark_ms,
                           &segment->config_epoch, &segment->flush_count, &segment->deletion_count,
                           &segment->stored_at,    &segment->stored_len,  &segment->checksum};
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        code_number(codec, numbers[i]);
    code_text(codec, &segment->owned);
    code_text(codec, &segment->open);
    code_text(codec, &segment->unassigned);
    code_text(codec, &segment->address);
}

static void code_snapshot(struct codec *codec, struct archived_snapshot *snapshot) {
    code_number(codec, &snapshot->history);
    code_number(codec, &snapshot->offset);
    code_number(codec, &snapshot->time_ms);
    code_number(codec, &snapshot->bytes);
    code_text(codec, &snapshot->sha256);
    code_text(codec, &snapshot->file);
}

static void code_checkpoint(struct codec *codec, struct checkpoint *checkpoint) {
    code_segment(codec, &checkpoint->next);
    code_number(codec, &checkpoint->snapshot_offset);
    code_number(codec, &checkpoint->snapshot_ms);
    code_number(codec, &checkpoint->has_base);
}

static void code_summary(struct codec *codec, struct archive_summary *summary) {
    code_number(codec, &summary->is_cluster);
    code_number(codec, &summary->database_count);
    code_number(codec, &summary->restorable_ms);
    code_number(codec, &summary->base_ms);
    code_number(codec, &summary->snapshot_bytes);
    code_number(codec, &summary->stream_bytes);
    code_text(codec, &summary->unsharded);
    code_text(codec, &summary->members);
    code_text(codec, &summary->file);
    code_text(codec, &summary->previous);
}

/* -- writing -- */

static void append_number(struct buffer *out, uint64_t number) {
    code_number(&(struct codec){.out = out}, &number);
}

void index_add_segment(struct buffer *index, const struct segment *segment) {
    struct segment copy = *segment;
    append_number(index, copy.renames.len > 0 ? RECORD_RENAMED : RECORD_SEGMENT);
    code_segment(&(struct codec){.out = index}, &copy);
    if (copy.renames.len > 0) code_text(&(struct codec){.out = index}, &copy.renames);
}

void index_add_snapshot(struct buffer *index, const struct archived_snapshot *snapshot) {
    struct archived_snapshot copy = *snapshot;
    append_number(index, RECORD_SNAPSHOT);
    code_snapshot(&(struct codec){.out = index}, &copy);
}

void index_add_checkpoint(struct buffer *index, const struct checkpoint *checkpoint) {
    struct checkpoint copy = *checkpoint;
    append_number(index, RECORD_CHECKPOINT);
    code_checkpoint(&(struct codec){.out = index}, &copy);
}

void index_finish(struct buffer *index, const struct archive_summary *summary) {
    struct archive_summary copy = *summary;
    append_number(index, RECORD_SUMMARY);
    code_summary(&(struct codec){.out = index}, &copy);
    append_number(index, index->len + ARCHIVE_TAIL_BYTES);
    append_number(index, ARCHIVE_VERSION);
    append_number(index, crc64(0, buffer_view(index)));
}

void segment_pack(struct segment *segment, struct bytes stream, struct buffer *frame) {
    size_t cap = ZSTD_compressBound(stream.len);
    buffer_clear(frame);
    uint8_t *room = buffer_reserve(frame, cap);
    if (stream.len > 0)
        frame->len = ZSTD_compress(room, cap, stream.data, stream.len, COMPRESSION_LEVEL);
    ASSERT(!ZSTD_isError(frame->len));
    segment->stored_len = frame->len;
    segment->checksum = crc64(0, buffer_view(frame));
}

/* -- reading -- */

bool archive_is_generation(struct bytes name) {
    static const char form[] = "00000000T000000Z";
    if (name.len != ARCHIVE_GENERATION_LEN) return false;
    for (size_t i = 0; i < name.len; i++)
        if (form[i] != (name.data[i] >= '0' && name.data[i] <= '9' ? '0' : name.data[i]))
            return false;
    return true;
}

bool archive_is_file_name(struct bytes name, const char *ending) {
    size_t stem_end = sub_or_zero(name.len, strlen(ending));
    if (stem_end <= ARCHIVE_GENERATION_LEN + 1 || name.len >= ARCHIVE_NAME_CAP) return false;
    for (size_t i = ARCHIVE_GENERATION_LEN + 1; i < stem_end; i++)
        if (name.data[i] == '\0' || strchr("0123456789abcdef-", name.data[i]) == NULL) return false;
    return archive_is_generation(bytes_part(name, 0, ARCHIVE_GENERATION_LEN)) &&
           name.data[ARCHIVE_GENERATION_LEN] == '/' &&
           bytes_equal_text(bytes_from(name, stem_end), ending);
}

static uint64_t take_number(struct codec *codec) {
    uint64_t number = 0;
    code_number(codec, &number);
    return number;
}

uint64_t index_length(struct bytes tail, uint64_t file_len) {
    uint64_t len = take_number(&(struct codec){.in = tail});
    uint64_t most = min_u64(sub_or_zero(file_len, ARCHIVE_HEAD_BYTES), ARCHIVE_INDEX_MAX);
    return len >= ARCHIVE_TAIL_BYTES && len <= most ? len : 0;
}

static bool is_sound(const struct segment *segment) {
    struct slot_set slots;
    return segment->begin <= segment->end && segment->end <= INT64_MAX &&
           segment->begin_ms <= segment->end_ms && segment->end_ms <= INT64_MAX &&
           segment->fork <= segment->begin && segment->parent != segment->history &&
           segment->db <= INT32_MAX &&
           (segment->stored_len == 0) == (segment->begin == segment->end) &&
           slot_set_read(segment->owned, &slots) && slot_set_read(segment->open, &slots) &&
           slot_set_read(segment->unassigned, &slots);
}

static bool read_record(struct codec *codec, uint64_t kind, struct log_index *out) {
    struct segment segment = {0};
    struct archived_snapshot snapshot = {0};
    struct checkpoint checkpoint = {0};
    switch (kind) {
    case RECORD_SEGMENT:
    case RECORD_RENAMED:
        code_segment(codec, &segment);
        if (kind == RECORD_RENAMED) code_text(codec, &segment.renames);
        buffer_append(&out->segments, &segment, sizeof(segment));
        return is_sound(&segment);
    case RECORD_SNAPSHOT:
        code_snapshot(codec, &snapshot);
        buffer_append(&out->snapshots, &snapshot, sizeof(snapshot));
        return archive_is_file_name(snapshot.file, ".rdb") && snapshot.sha256.len == SHA256_HEX_LEN;
    case RECORD_CHECKPOINT:
        code_checkpoint(codec, &checkpoint);
        buffer_append(&out->checkpoints, &checkpoint, sizeof(checkpoint));
        return is_sound(&checkpoint.next) && checkpoint.next.stored_len == 0;
    default:
        return false;
    }
}

/* The frames fill the file up to its index, so that every byte is under a checksum. */
static bool place_segments(struct log_index *index, uint64_t frames_end) {
    struct segment *segments = (void *)index->segments.data;
    uint64_t at = ARCHIVE_HEAD_BYTES;
    for (size_t i = 0; i < index->segments.len / sizeof(*segments); i++) {
        if (segments[i].stored_at != at || segments[i].stored_len > frames_end - at) return false;
        at += segments[i].stored_len;
        segments[i].file = index->summary.file;
    }
    return at == frames_end;
}

enum status index_read(struct bytes text, uint64_t file_len, struct log_index *out) {
    index_deinit(out);
    if (text.len < ARCHIVE_TAIL_BYTES || file_len < ARCHIVE_HEAD_BYTES + text.len)
        return STATUS_BAD_FORMAT;
    struct codec codec = {.in = bytes_part(text, 0, text.len - ARCHIVE_TAIL_BYTES)};
    struct codec tail = {.in = bytes_from(text, codec.in.len + sizeof(uint64_t))};
    uint64_t version = take_number(&tail);
    if (take_number(&tail) != crc64(0, bytes_part(text, 0, text.len - sizeof(uint64_t))))
        return STATUS_BAD_CHECKSUM;
    if (version != ARCHIVE_VERSION) return STATUS_UNSUPPORTED;
    for (uint64_t kind; (kind = take_number(&codec)) != RECORD_SUMMARY;)
        if (!read_record(&codec, kind, out)) return STATUS_BAD_FORMAT;
    code_summary(&codec, &out->summary);
    const struct bytes previous = out->summary.previous;
    bool is_whole = !codec.is_short && codec.in.len == 0 &&
                    archive_is_file_name(out->summary.file, ".log") &&
                    (previous.len == 0 || archive_is_file_name(previous, ".log")) &&
                    place_segments(out, file_len - text.len);
    return is_whole ? STATUS_OK : STATUS_BAD_FORMAT;
}

bool index_has_history(const struct log_index *index, uint64_t history) {
    const struct segment *segments = (const void *)index->segments.data;
    for (size_t i = 0; i < index->segments.len / sizeof(*segments); i++)
        if (segments[i].history == history) return true;
    return false;
}

void index_deinit(struct log_index *index) {
    buffer_deinit(&index->segments);
    buffer_deinit(&index->snapshots);
    buffer_deinit(&index->checkpoints);
    *index = (struct log_index){0};
}

/* The buffer grows with the output, so a false length can't take the memory. */
bool segment_unpack(const struct segment *segment, struct bytes frame, struct buffer *stream) {
    uint64_t len = segment->end - segment->begin;
    buffer_clear(stream);
    if (frame.len == 0) return len == 0;
    if (crc64(0, frame) != segment->checksum) return false;
    ZSTD_DStream *decoder = ZSTD_createDStream();
    ZSTD_inBuffer in = {frame.data, frame.len, 0};
    size_t result = 1;
    for (bool has_more = decoder != NULL; has_more && stream->len <= len;) {
        size_t room = min_u64(len - stream->len + 1, UNPACK_STEP);
        ZSTD_outBuffer piece = {buffer_reserve(stream, room), room, 0};
        result = ZSTD_decompressStream(decoder, &piece, &in);
        stream->len += piece.pos;
        has_more = result != 0 && !ZSTD_isError(result) && piece.pos > 0;
    }
    ZSTD_freeDStream(decoder);
    return result == 0 && in.pos == in.size && stream->len == len;
}

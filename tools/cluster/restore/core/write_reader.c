#include "tools/cluster/restore/core/write_reader.h"

#include "server/base/archive_marks.h"
#include "server/base/crc.h"
#include "server/base/renames.h"

enum { MARK_NAME = 3, PRIVATE_PREFIX = 4, GUARD_PREFIX = 4, DEPARTING_MAX = 256 };

static inline bool is(const struct write_reader *reader, uint32_t index, const char *word) {
    return index < reader->argc && reader->argv[index].len == strlen(word) &&
           bytes_equal_text_nocase(reader->argv[index], word);
}

/* Other writes may come between a mark MOVED and its DEL. */
static void announce_departure(struct write_reader *reader, struct bytes key) {
    const uint64_t digest = crc64(0, key);
    if (reader->departing.len == DEPARTING_MAX * sizeof(digest))
        buffer_consume(&reader->departing, sizeof(digest));
    buffer_append(&reader->departing, &digest, sizeof(digest));
}

static enum write_kind classify_deletion(struct write_reader *reader) {
    uint64_t *digests = (void *)reader->departing.data;
    size_t count = reader->departing.len / sizeof(*digests);
    uint64_t digest = count > 0 ? crc64(0, reader->argv[1]) : 0;
    if (mark_is_expiry(reader->argv[0])) return WRITE_EXPIRY;
    for (size_t i = 0; i < count; i++) {
        if (digests[i] != digest) continue;
        digests[i] = digests[count - 1];
        reader->departing.len -= sizeof(digest);
        return WRITE_DEPARTURE;
    }
    return WRITE_DELETION;
}

/* Returns whether the command is a mark, or another one that changes no data. */
static bool read_control(struct write_reader *reader) {
    const struct bytes *argv = reader->argv;
    uint64_t number;
    if (mark_read_time(argv, reader->argc, &number)) {
        if (number != 0) reader->time_ms = number;
        if (number > reader->until_ms) reader->rest.len = 0;
    } else if (is(reader, 0, "SELECT")) {
        reader->is_damaged = reader->argc != 2 || !number_parse_u64(argv[1], &reader->db);
    } else if (is(reader, 0, "MULTI") || is(reader, 0, "EXEC")) {
        reader->is_in_transaction = is(reader, 0, "MULTI");
    } else if (mark_is(argv, reader->argc, MARK_FLUSHER_NAME)) {
        reader->user = argv[MARK_USER];
        reader->address = argv[MARK_ADDRESS];
    } else if (is(reader, 0, "REPLCONF")) {
        if (reader->argc > MARK_NAME + 1 && is(reader, MARK_NAME, "MOVED"))
            announce_departure(reader, argv[MARK_NAME + 1]);
    } else if (is(reader, 0, "CLUSTER")) {
        return reader->argc < 3 || !is(reader, 1, "FLUSHSLOT") ||
               !number_parse_u64(argv[2], &reader->slot) || reader->slot >= HASH_SLOT_COUNT;
    } else {
        return reader->argc == 0 || is(reader, 0, "PING") || is(reader, 0, "PUBLISH") ||
               is(reader, 0, "SPUBLISH") || is(reader, 0, "STANDBY");
    }
    return true;
}

static enum write_kind classify(struct write_reader *reader) {
    if (is(reader, 0, "FLUSHALL") || is(reader, 0, "FLUSHDB")) return WRITE_FLUSH;
    if (reader->argc < 2) return WRITE_OTHER;
    if (is(reader, 0, "DEL") || is(reader, 0, "UNLINK")) return classify_deletion(reader);
    if (is(reader, 0, "CLUSTER")) return WRITE_FLUSH_SLOT;
    return is(reader, 0, "RESTORE-ASKING") ? WRITE_ARRIVAL : WRITE_OTHER;
}

/* An EVAL in a stream is a guarded effect. It lists commands, each after its number of words. */
static void undo_renames(struct write_reader *reader) {
    const struct bytes renames = reader->slice.segment->renames;
    struct bytes *argv = reader->request.argv;
    bool is_renamed = renames_undo(renames, &argv[0]);
    uint64_t count;
    for (uint64_t i = GUARD_PREFIX; is(reader, 0, "EVAL") && i + 1 < reader->argc; i += count + 1) {
        if (!number_parse_u64(argv[i], &count) || count > reader->argc) break;
        is_renamed |= renames_undo(renames, &argv[i + 1]);
    }
    if (!is_renamed) return;
    buffer_clear(&reader->rewritten);
    request_append(&reader->rewritten, argv, reader->argc);
    reader->wire = buffer_view(&reader->rewritten);
}

static bool parse(struct write_reader *reader) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    size_t len;
    size_t need;
    if (reader->rest.len == 0 || reader->is_damaged) return false;
    reader->is_damaged =
        reader->rest.data[0] != '*' ||
        request_parse(&reader->request, reader->rest, &limits, &len, &need) != REQUEST_COMPLETE;
    if (reader->is_damaged) return false;
    if (!reader->is_in_transaction) reader->offset = reader->slice.end - reader->rest.len;
    reader->wire = bytes_of(reader->rest.data, len);
    reader->rest = bytes_from(reader->rest, len);
    reader->argv = reader->request.argv;
    reader->argc = reader->request.argc;
    if (reader->argc > 0) undo_renames(reader);
    if (is(reader, 0, "REPLCONF") && is(reader, MARK_NAME, "DUNLIN")) {
        reader->argv += PRIVATE_PREFIX;
        reader->argc -= PRIVATE_PREFIX;
    }
    return true;
}

void write_reader_begin(struct write_reader *reader, struct slice slice, struct bytes bytes,
                        uint64_t until_ms) {
    *reader = (struct write_reader){
        .db = slice.segment->db,
        .time_ms = slice.segment->mark_ms,
        .slice = slice,
        .rest = bytes_of(bytes.data, slice.end - slice.segment->begin),
        .until_ms = until_ms,
        .request = reader->request,
        .rewritten = reader->rewritten,
        .departing = reader->departing,
    };
}

/* The commands before the slice are read too, for their database and time. */
bool write_reader_next(struct write_reader *reader) {
    while (parse(reader)) {
        if (read_control(reader)) continue;
        reader->kind = classify(reader);
        if (reader->offset >= reader->slice.begin) return true;
    }
    reader->is_damaged |= reader->is_in_transaction;
    return false;
}

void write_reader_deinit(struct write_reader *reader) {
    request_deinit(&reader->request);
    buffer_deinit(&reader->rewritten);
    buffer_deinit(&reader->departing);
}

#include "tools/cluster/archive/core/segmenter.h"

#include "server/base/archive_marks.h"
#include "server/base/minmax.h"
#include "server/base/renames.h"
#include "server/base/slot_set.h"

void segment_keep_texts(struct segment *segment, struct buffer *texts) {
    struct bytes *all[] = {&segment->owned, &segment->open, &segment->unassigned, &segment->address,
                           &segment->renames};
    struct buffer copy = {0};
    buffer_reserve(&copy, 1); // Empty texts point into it, too.
    for (size_t i = 0; i < ARRAY_COUNT(all); i++)
        buffer_append_bytes(&copy, *all[i]);
    for (size_t i = 0, at = 0; i < ARRAY_COUNT(all); at += all[i++]->len)
        all[i]->data = copy.data + at;
    buffer_deinit(texts);
    *texts = copy;
}

void segmenter_begin(struct segmenter *segmenter, const struct segment *next) {
    segmenter->open = *next;
    segment_keep_texts(&segmenter->open, &segmenter->texts);
    segmenter->db = segmenter->transaction.db = next->db;
    segmenter->mark_ms = next->mark_ms;
    segmenter->knows_slots = next->end_ms != 0;
    segmenter->awaits_first_mark = next->parent != 0 && next->begin == next->fork;
    segmenter->input_begin = segmenter->parsed_end = next->begin;
    buffer_reserve(&segmenter->input, 1);
}

void segmenter_deinit(struct segmenter *segmenter) {
    buffer_deinit(&segmenter->texts);
    buffer_deinit(&segmenter->input);
    request_deinit(&segmenter->request);
}

void segmenter_cut(struct segmenter *segmenter) {
    struct segment *next = &segmenter->open;
    const struct segment done = *next;
    next->begin = done.end;
    next->begin_ms = done.end_ms;
    next->db = segmenter->db;
    next->mark_ms = segmenter->mark_ms;
    next->flush_count = next->deletion_count = 0;
    if (!segmenter->knows_slots || (done.begin == done.end && done.begin_ms == done.end_ms)) return;
    const struct bytes stream = bytes_part(
        buffer_view(&segmenter->input), done.begin - segmenter->input_begin, done.end - done.begin);
    segmenter->emit(segmenter->arg, &done, stream, next);
}

/* Invariant 3: more writes of this millisecond may follow, so only the one before it is complete. */
static void advance_time(struct segmenter *segmenter, uint64_t time_ms) {
    // A jump of the clock gets a segment of its own, so that readers can tell which times it has skipped.
    if (time_ms > segmenter->open.begin_ms + SEGMENT_MAX_MS) segmenter_cut(segmenter);
    segmenter->open.end_ms = max_u64(segmenter->open.end_ms, sub_or_zero(time_ms, 1));
}

static void restart_time(struct segmenter *segmenter, uint64_t time_ms) {
    segmenter_cut(segmenter);
    segmenter->open.begin_ms = segmenter->open.end_ms = time_ms - 1;
}

static void read_time(struct segmenter *segmenter, uint64_t time_ms) {
    // A deposed primary may have been recorded beyond the promotion of this one.
    uint64_t tolerance_ms = segmenter->awaits_first_mark ? 0 : CLOCK_STEP_MS;
    bool goes_back = time_ms + tolerance_ms <= segmenter->open.end_ms;
    if (time_ms != 0 && (segmenter->mark_ms == 0 || goes_back)) restart_time(segmenter, time_ms);
    // A heartbeat that is still waiting may have the time from before the step.
    if (time_ms != 0 && goes_back) segmenter->heartbeat.time_ms = 0;
    advance_time(segmenter, time_ms);
    segmenter->mark_ms = time_ms;
    segmenter->awaits_first_mark = false;
}

static bool read_slots(struct segmenter *segmenter, const struct bytes *argv) {
    struct segment *open = &segmenter->open;
    struct slot_set slots;
    for (unsigned i = MARK_OWNED; i <= MARK_UNASSIGNED; i++)
        if (!slot_set_read(argv[i], &slots)) return false;
    segmenter_cut(segmenter);
    open->owned = argv[MARK_OWNED];
    open->open = argv[MARK_OPEN];
    open->unassigned = argv[MARK_UNASSIGNED];
    segment_keep_texts(open, &segmenter->texts);
    segmenter->knows_slots |= segmenter->mark_ms != 0;
    return true;
}

static inline bool is(struct bytes word, const char *name) {
    return word.len == strlen(name) && bytes_equal_text_nocase(word, name);
}

static bool read_command(struct segmenter *segmenter, struct bytes *argv, uint32_t argc) {
    uint64_t number;
    renames_undo(segmenter->open.renames, &argv[0]);
    // The mark of a flusher stays in the segment of its flush.
    if (!is(argv[0], "SELECT"))
        segmenter->transaction.has_flusher = mark_is(argv, argc, MARK_FLUSHER_NAME);
    if (mark_is(argv, argc, MARK_SLOTS_NAME)) return read_slots(segmenter, argv);
    if (mark_read_time(argv, argc, &number)) {
        if (number > INT64_MAX) return false;
        read_time(segmenter, number);
    } else if (argc == 2 && is(argv[0], "SELECT")) {
        if (!number_parse_u64(argv[1], &number) || number > INT32_MAX) return false;
        segmenter->transaction.db = number;
    } else if (is(argv[0], "MULTI") || is(argv[0], "EXEC")) {
        segmenter->transaction.is_open = is(argv[0], "MULTI");
    } else if (is(argv[0], "FLUSHALL") || is(argv[0], "FLUSHDB")) {
        segmenter->transaction.flush_count++;
    } else if ((is(argv[0], "DEL") || is(argv[0], "UNLINK")) && !mark_is_expiry(argv[0])) {
        segmenter->transaction.deletion_count += argc - 1;
    }
    return true;
}

/* Invariant 2. */
static void end_transaction(struct segmenter *segmenter) {
    struct segment *open = &segmenter->open;
    open->end = segmenter->parsed_end;
    open->flush_count += segmenter->transaction.flush_count;
    open->deletion_count += segmenter->transaction.deletion_count;
    segmenter->transaction.flush_count = segmenter->transaction.deletion_count = 0;
    segmenter->db = segmenter->transaction.db;
    if (open->end - open->begin >= SEGMENT_BYTES) segmenter_cut(segmenter);
}

static void use_heartbeat(struct segmenter *segmenter) {
    if (segmenter->open.end < segmenter->heartbeat.offset) return;
    if (segmenter->mark_ms != 0) advance_time(segmenter, segmenter->heartbeat.time_ms);
    segmenter->heartbeat.time_ms = 0;
}

void segmenter_hear(struct segmenter *segmenter, uint64_t offset, uint64_t time_ms) {
    // An idle shard writes no mark that would show a step back.
    bool is_idle = offset == segmenter->heartbeat.offset && offset == segmenter->open.end;
    if (is_idle && segmenter->mark_ms != 0 && time_ms != 0 &&
        time_ms + CLOCK_STEP_MS <= segmenter->open.end_ms)
        restart_time(segmenter, time_ms);
    segmenter->heartbeat.offset = offset;
    segmenter->heartbeat.time_ms = time_ms;
    use_heartbeat(segmenter);
}

static void drop_emitted(struct segmenter *segmenter) {
    struct buffer *input = &segmenter->input;
    if (segmenter->open.begin == segmenter->input_begin) return;
    buffer_consume(input, segmenter->open.begin - segmenter->input_begin);
    segmenter->input_begin = segmenter->open.begin;
    if (input->cap / 4 > input->len + SEGMENT_BYTES)
        buffer_set_cap(input, input->len + SEGMENT_BYTES);
}

bool segmenter_feed(struct segmenter *segmenter, struct bytes bytes) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    struct request *request = &segmenter->request;
    buffer_append_bytes(&segmenter->input, bytes);
    uint64_t end = segmenter->input_begin + segmenter->input.len;
    for (size_t len, need; segmenter->parsed_end < end && segmenter->needed_end <= end;) {
        const struct bytes rest = bytes_from(buffer_view(&segmenter->input),
                                             segmenter->parsed_end - segmenter->input_begin);
        enum request_result result = rest.data[0] == '*'
                                         ? request_parse(request, rest, &limits, &len, &need)
                                         : REQUEST_INVALID;
        if (result == REQUEST_INCOMPLETE) {
            segmenter->needed_end = segmenter->parsed_end + need;
            break;
        }
        if (result == REQUEST_INVALID || request->argc == 0 ||
            !read_command(segmenter, request->argv, request->argc))
            return false;
        segmenter->parsed_end += len;
        if (!segmenter->transaction.is_open && !segmenter->transaction.has_flusher)
            end_transaction(segmenter);
    }
    use_heartbeat(segmenter);
    drop_emitted(segmenter);
    return true;
}

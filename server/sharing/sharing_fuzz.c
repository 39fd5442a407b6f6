/* The decoders of the shared state, its changes, its notes and its file. The input is tried as a note
 * and as a file, and as a state behind a length of two bytes that is followed by a change.
 *
 * What decodes has one encoding. A change leads to a state that decodes, and is valid once.
 */
#include "clusterbus/raft/codec.h"
#include "server/base/check.h"
#include "server/sharing/sharing_formats.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_change(struct bytes state, struct bytes change) {
    struct buffer next = {0};
    struct buffer again = {0};
    struct shared_state decoded;
    if (shared_change_decode(change, &decoded) == STATUS_OK) {
        shared_state_encode(&decoded, &again);
        ASSERT(bytes_equal(buffer_view(&again), change));
    }
    if (shared_state_apply(state, change, &next) == STATUS_OK) {
        ASSERT(shared_state_decode(buffer_view(&next), &decoded) == STATUS_OK);
        size_t sum = 0;
        for (unsigned kind = 0; kind < SHARED_KIND_COUNT; kind++)
            sum += shared_items_of_kind(decoded.items, kind).len;
        ASSERT(sum == decoded.items.len);
        ASSERT(shared_state_apply(buffer_view(&next), change, &again) == STATUS_STALE_EPOCH);
    }
    buffer_deinit(&next);
    buffer_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct bytes input = bytes_of(data, size);
    struct buffer again = {0};
    struct note note;
    struct bytes state;
    if (note_decode(input, &note)) {
        note_encode(&note, &again);
    } else if (shared_file_decode(input, &state)) {
        shared_file_encode(state, &again);
    }
    ASSERT(again.len == 0 || bytes_equal(buffer_view(&again), input));
    buffer_deinit(&again);

    struct codec_reader reader = {.rest = input};
    state = codec_read_bytes(&reader, codec_read(&reader, 2, UINT16_MAX));
    try_change(state, reader.rest);
    return 0;
}

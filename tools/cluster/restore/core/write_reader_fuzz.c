/* The input is read as a segment's stream and renames, and as the name of an event. */
#include "server/base/check.h"
#include "tools/cluster/restore/core/events.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct segment segment = {.end = size, .renames = bytes_of(data, size % 64)};
    struct write_reader reader = {0};
    struct events events = {0};
    write_reader_begin(&reader, (struct slice){&segment, 0, size}, bytes_of(data, size),
                       UINT64_MAX);
    while (write_reader_next(&reader)) {
        ASSERT(reader.argc > 0 && reader.offset < size);
        ASSERT(reader.wire.data == reader.rewritten.data ||
               reader.offset + reader.wire.len <= size);
        if (reader.kind == WRITE_FLUSH) events_add_flush(&events, &reader);
        events_add_deletion(&events, event_id_of(&reader), reader.wire.len);
    }
    events_finish(&events, 0);
    events_deinit(&events);
    write_reader_deinit(&reader);

    struct event_id_text name;
    struct event_id id;
    struct event_id again;
    if (event_id_parse(bytes_to_text(bytes_of(data, size), name.text, sizeof(name.text)), &id) &&
        event_id_parse(event_id_format(id).text, &again))
        ASSERT(event_id_equal(id, again));
    return 0;
}

/* Any frames, to either side of a tunnel: what is delivered stays within a stream's window, and each
 * stream ends once. The first byte chooses the side. */
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/forward/note.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct end {
    struct mux_stream *stream;
    size_t unconsumed;
};

static void on_settings(void *arg, struct mux_stream *stream, void *owner, struct bytes settings) {
    (void)arg;
    if (settings.len == 0) {
        mux_close(stream);
        mem_free(owner);
    } else if (owner == NULL) {
        struct end *end = mem_alloc_zero(sizeof(*end));
        end->stream = stream;
        mux_adopt(stream, end);
    }
}

static void on_data(void *owner, struct bytes data) {
    static const uint8_t zeros[MUX_WINDOW];
    struct end *end = owner;
    end->unconsumed += data.len;
    ASSERT(end->unconsumed <= MUX_WINDOW);
    if (data.data[0] == 'c') {
        mux_consume(end->stream, end->unconsumed);
        end->unconsumed = 0;
    }
    if (data.data[0] == 'w') mux_write(end->stream, bytes_of(zeros, sizeof(zeros)));
}

static void on_writable(void *owner) {
    mux_write(((struct end *)owner)->stream, BYTES_LITERAL("more"));
}

static void on_note(void *owner, struct bytes bytes) {
    struct note note;
    (void)owner;
    if (note_parse(bytes, &note)) ASSERT(note.text.len < bytes.len);
}

static void on_ended(void *arg, void *owner) {
    (void)arg;
    mem_free(owner);
}

static void ignore(void *arg) {
    (void)arg;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    enum { STEP = 24, OPENED = 3 };
    static const struct mux_events sides[] = {
        {NULL, on_data, on_writable, on_ended, on_note},
        {on_settings, on_data, on_writable, on_ended, on_note}};
    if (size == 0) return 0;
    struct mux *mux = mux_create(&sides[data[0] % 2], ignore, NULL);
    struct buffer wire = {0};
    for (int i = 0; data[0] % 2 == 0 && i < OPENED; i++) {
        struct end *end = mem_alloc_zero(sizeof(*end));
        end->stream = mux_open(mux, BYTES_LITERAL("s"), end);
    }
    for (size_t at = 1, end = 1, used; end < size; at += used) {
        end = size - end > STEP ? end + STEP : size;
        if (!mux_receive(mux, bytes_of(data + at, end - at), &used)) break;
        ASSERT(used <= end - at);
        mux_fill(mux);
        mux_take_output(mux, &wire);
    }
    mux_destroy(mux);
    buffer_deinit(&wire);
    return 0;
}

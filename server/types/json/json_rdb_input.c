#include "server/types/json/json_rdb_input.h"

#include "server/types/json/json_builder.h"

enum { PIECE_BYTES = 64 << 10 };

/* docs/internals/spec/rdb.md 8.6 */
enum {
    FIRST_OF_INTEGER = 0xc0, /* The first byte of a string. A lower one begins its length. */
    FIRST_OF_LZF = 0xc3,
    LZF_LITERALS_MAX = 32,
    LZF_LONG_MATCH = 7,
    LZF_MATCH_MAX = 264,
    LZF_DISTANCE_MAX = 8192,
    COPY_BYTES = 32, /* Copies are rounded up to this, so both arrays have spare bytes. */
};

struct json_rdb_pieces {
    struct bytes unread; /* In `packed`. */
    size_t len;          /* Of `plain`: what matches may refer to, and then the piece. */
    uint8_t packed[PIECE_BYTES + COPY_BYTES];
    uint8_t plain[PIECE_BYTES + LZF_MATCH_MAX + COPY_BYTES];
};

static bool has_room(void *arg, size_t bytes) {
    const struct json_rdb_input *source = arg;
    return rdb_reader_expect_memory(source->reader, bytes) == STATUS_OK;
}

static size_t read_stored(struct json_rdb_input *source, uint8_t *out, size_t cap) {
    size_t len = source->stored_left < cap ? source->stored_left : cap;
    source->stored_left -= len;
    return rdb_read_raw(source->reader, out, len) == STATUS_OK ? len : 0;
}

/* Decodes one instruction to plain[len]. Returns how many bytes it gives; 0: it is invalid. */
static size_t decode_instruction(struct bytes *unread, uint8_t *plain, size_t len) {
    const uint8_t *in = unread->data;
    size_t count = in[0] >> 5;
    size_t used = count == 0 ? in[0] + 2u : count == LZF_LONG_MATCH ? 3 : 2;
    if (used > unread->len) return 0;
    *unread = bytes_from(*unread, used);
    if (count == 0) {
        memcpy(plain + len, in + 1, COPY_BYTES);
        return used - 1;
    }
    count += used == 3 ? in[1] + 2u : 2;
    size_t distance = ((size_t)(in[0] & 31) << 8 | in[used - 1]) + 1;
    if (distance > len) return 0;
    uint8_t *to = plain + len;
    const uint8_t *end = to + count;
    // A match that overlaps its source repeats it, so the distance may double with each copy.
    for (; distance < COPY_BYTES && to < end; to += distance, distance *= 2)
        memmove(to, to - distance, COPY_BYTES);
    for (; to < end; to += COPY_BYTES)
        memcpy(to, to - distance, COPY_BYTES);
    return count;
}

/* Empty: the data is invalid. */
static struct bytes decompress(struct json_rdb_input *source) {
    struct json_rdb_pieces *pieces = source->pieces;
    struct bytes unread = pieces->unread;
    size_t start = pieces->len < LZF_DISTANCE_MAX ? pieces->len : LZF_DISTANCE_MAX;
    memmove(pieces->plain, pieces->plain + pieces->len - start, start);
    size_t len = start;
    while (len < PIECE_BYTES) {
        if (unread.len <= LZF_LITERALS_MAX) {
            unread.data = memmove(pieces->packed, unread.data, unread.len);
            unread.len +=
                read_stored(source, pieces->packed + unread.len, PIECE_BYTES - unread.len);
            if (unread.len == 0) break;
        }
        size_t count = decode_instruction(&unread, pieces->plain, len);
        if (count == 0) return BYTES_LITERAL("");
        len += count;
    }
    pieces->unread = unread;
    pieces->len = len;
    return bytes_of(pieces->plain + start, len - start);
}

static struct bytes pull(void *arg) {
    struct json_rdb_input *source = arg;
    struct json_rdb_pieces *pieces = source->pieces;
    // The builder may copy its pending entries at any time.
    size_t done = source->input.end_offset;
    if (source->left == 0 || source->reader->error.status != STATUS_OK ||
        !has_room(source, json_builder_peak_bytes(done + PIECE_BYTES) - done))
        return BYTES_LITERAL("");
    struct bytes piece =
        source->is_compressed
            ? decompress(source)
            : bytes_of(pieces->plain, read_stored(source, pieces->plain, PIECE_BYTES));
    bool is_last = source->stored_left + pieces->unread.len == 0;
    if (piece.len == 0 || (is_last ? piece.len != source->left : piece.len >= source->left)) {
        rdb_reader_fail(source->reader, STATUS_BAD_FORMAT, "Invalid LZF compressed string");
        return BYTES_LITERAL("");
    }
    source->left -= piece.len;
    return piece;
}

/* Reads the lengths of a long string. False: it is a short one, and nothing was consumed. */
static bool read_long_head(struct json_rdb_input *source) {
    struct rdb_reader *reader = source->reader;
    uint8_t first = 0;
    rdb_reader_hold(reader);
    source->is_compressed = rdb_read_u8(reader, &first) == STATUS_OK && first == FIRST_OF_LZF;
    if (!source->is_compressed) {
        rdb_reader_go_back(reader);
        if (first >= FIRST_OF_INTEGER) return false;
        rdb_reader_hold(reader);
    }
    enum status status = rdb_read_length(reader, &source->stored_left);
    source->left = source->stored_left;
    if (source->is_compressed) status = rdb_read_length(reader, &source->left);
    if (status != STATUS_OK || source->left <= PIECE_BYTES) {
        rdb_reader_go_back(reader);
        return false;
    }
    rdb_reader_release(reader);
    if (source->left > INT32_MAX || source->left > reader->string_max_bytes)
        rdb_reader_fail(reader, STATUS_TOO_BIG, "A JSON document of %llu bytes is above the limit",
                        (unsigned long long)source->left);
    return true;
}

void json_rdb_input_open(struct json_rdb_input *source, struct rdb_reader *reader) {
    *source = (struct json_rdb_input){.input = json_input_of(BYTES_LITERAL("")), .reader = reader};
    struct bytes whole;
    if (read_long_head(source)) {
        source->pieces = mem_alloc(sizeof(*source->pieces));
        source->pieces->unread = bytes_of(source->pieces->packed, 0);
        source->pieces->len = 0;
        source->input.pull = pull;
        source->input.has_room = has_room;
        source->input.arg = source;
    } else if (rdb_read_view(reader, &whole) == STATUS_OK &&
               has_room(source, json_builder_peak_bytes(whole.len))) {
        source->input = json_input_of(whole);
    }
}

bool json_rdb_input_close(struct json_rdb_input *source) {
    if (source->pieces != NULL) {
        while (read_stored(source, source->pieces->plain, PIECE_BYTES) > 0)
            continue;
        mem_free(source->pieces);
    }
    json_input_deinit(&source->input);
    return source->reader->error.status == STATUS_OK;
}

#include "tools/payload/fingerprint.h"

#include <string.h>

#include <json-c/json.h>
#include <xxhash.h>

#include "server/base/number.h"
#include "server/rdb/rdb_dump.h"
#include "server/resp/reply_reader.h"
#include "server/types/timeseries/core/series_rdb.h"
#include "tools/payload/payload_internal.h"

static uint64_t hash(uint64_t seed, struct bytes bytes) {
    return XXH3_64bits_withSeed(bytes.data, bytes.len, seed);
}

static uint64_t hash_number(uint64_t seed, uint64_t number) {
    return hash(seed, bytes_of(&number, sizeof(number)));
}

/* Some encodings of a sorted set keep the sign of a zero, and others don't. */
static uint64_t hash_double(uint64_t seed, double number) {
    if (number == 0) number = 0;
    return hash(seed, bytes_of(&number, sizeof(number)));
}

/* -- strings -- */

enum { HLL_HEADER_BYTES = 16, HLL_REGISTERS = 16384, HLL_BITS = 6, HLL_ENCODING_AT = 4 };

static bool read_dense(struct bytes body, uint8_t *registers) {
    if (body.len != HLL_REGISTERS * HLL_BITS / 8) return false;
    for (size_t i = 0, bit = 0; i < HLL_REGISTERS; i++, bit += HLL_BITS) {
        unsigned next = bit / 8 + 1 < body.len ? body.data[bit / 8 + 1] : 0;
        registers[i] = (body.data[bit / 8] | next << 8) >> bit % 8 & 63;
    }
    return true;
}

/* 00nnnnnn and 01nnnnnn nnnnnnnn are runs of zeros, and 1vvvvvnn is a run of a value. */
static bool read_sparse(struct bytes body, uint8_t *registers) {
    size_t count = 0;
    for (size_t i = 0; i < body.len; i++) {
        unsigned code = body.data[i];
        size_t run = code & (code >= 0x80 ? 3 : 63);
        if (code >> 6 == 1) {
            if (++i == body.len) return false;
            run = run << 8 | body.data[i];
        }
        if (++run > HLL_REGISTERS - count) return false;
        memset(registers + count, code >= 0x80 ? (int)(code >> 2 & 31) + 1 : 0, run);
        count += run;
    }
    return count == HLL_REGISTERS;
}

static uint64_t hash_string(uint64_t seed, struct bytes text) {
    uint8_t registers[HLL_REGISTERS];
    if (text.len <= HLL_HEADER_BYTES || !bytes_start_with(text, "HYLL")) return hash(seed, text);
    struct bytes body = bytes_from(text, HLL_HEADER_BYTES);
    unsigned encoding = text.data[HLL_ENCODING_AT];
    bool is_read =
        encoding == 0 ? read_dense(body, registers) : encoding == 1 && read_sparse(body, registers);
    return is_read ? hash(seed + 1, bytes_of(registers, sizeof(registers))) : hash(seed, text);
}

/* -- the commands that would build the value -- */

struct walk {
    struct reply_reader *reader;
    int64_t now_ms;
    uint64_t sum;
};

/* The arguments after the command's name and first argument are items of `width` words each. 0: all of
 * them are one item. Only the first `counted` words of an item count; 0: all do. */
static const struct shape {
    const char *command;
    unsigned width;
    unsigned counted;
} shapes[] = {
    {"SADD", 1, 0}, {"HMSET", 2, 0},  {"ARMSET", 2, 0}, {"ARSEEK", 0, 0}, {"HSETEX", 0, 0},
    {"XADD", 0, 0}, {"XSETID", 0, 1}, {"XGROUP", 0, 3}, {"XCLAIM", 0, 4}, {"XNACK", 0, 5},
};

static uint64_t hash_items(uint64_t seed, const struct shape *shape, const struct reply *words,
                           size_t count) {
    uint64_t sum = 0;
    size_t width = shape->width != 0 ? shape->width : count;
    for (size_t first = 0; first + width <= count; first += width) {
        uint64_t item = seed;
        for (size_t i = 0; i < width && (shape->counted == 0 || i < shape->counted); i++)
            item = hash(item, words[first + i].text);
        sum += item;
    }
    return sum;
}

static void add_command(struct walk *walk, const struct reply *command) {
    struct bytes name = command->items[0].text;
    const struct reply *words = command->items + 2;
    size_t count = command->count - 2;
    uint64_t seed = hash(0, name);
    int64_t deadline_ms;
    double score;
    // A claim that gets no entry creates its consumer only on the primary.
    if (bytes_equal_text(name, "XGROUP") &&
        bytes_equal_text(command->items[1].text, "CREATECONSUMER"))
        return;
    if (bytes_equal_text(name, "SET")) walk->sum = hash_string(seed, words[0].text);
    for (size_t i = 0; bytes_equal_text(name, "RPUSH") && i < count; i++)
        walk->sum = hash(walk->sum ^ seed, words[i].text);
    for (size_t i = 0; bytes_equal_text(name, "ZADD") && i + 1 < count; i += 2)
        walk->sum += hash(number_parse_double(words[i].text, &score) ? hash_double(seed, score)
                                                                     : hash(seed, words[i].text),
                          words[i + 1].text);
    if (bytes_equal_text(name, "HSETEX") && number_parse_i64(words[1].text, &deadline_ms) &&
        deadline_ms <= walk->now_ms)
        return;
    for (size_t i = 0; i < ARRAY_COUNT(shapes); i++)
        if (bytes_equal_text(name, shapes[i].command))
            walk->sum += hash_items(seed, &shapes[i], words, count);
}

static enum status add_commands(void *arg, struct bytes text) {
    struct walk *walk = arg;
    struct reply *command = NULL;
    enum status status;
    reply_reader_feed(walk->reader, text);
    while ((status = reply_reader_next(walk->reader, &command)) == STATUS_OK) {
        if (command->count > 2) add_command(walk, command);
        reply_destroy(command);
    }
    return status == STATUS_AGAIN ? STATUS_OK : status;
}

static bool hash_commands(struct bytes payload, int64_t now_ms, uint64_t *out) {
    struct walk walk = {.reader = reply_reader_create(), .now_ms = now_ms};
    const struct payload_key key = {.name = BYTES_LITERAL("key")};
    enum status status = payload_as_commands(&key, payload, (struct rdb_sink){add_commands, &walk});
    reply_reader_destroy(walk.reader);
    *out = walk.sum;
    return status == STATUS_OK;
}

/* -- values of modules -- */

static uint64_t hash_json(struct json_object *value) {
    uint64_t sum = hash_number(0, json_object_get_type(value));
    switch (json_object_get_type(value)) {
    case json_type_double:
        return hash_double(sum, json_object_get_double(value));
    case json_type_string:
        return hash(sum, bytes_of(json_object_get_string(value),
                                  (size_t)json_object_get_string_len(value)));
    case json_type_array:
        for (size_t i = 0; i < json_object_array_length(value); i++)
            sum = hash_number(sum, hash_json(json_object_array_get_idx(value, i)));
        return sum;
    case json_type_object:
        for (struct lh_entry *member = lh_table_head(json_object_get_object(value)); member != NULL;
             member = lh_entry_next(member))
            sum += hash(hash_json(lh_entry_v(member)), bytes_of_text(lh_entry_k(member)));
        return sum;
    default:
        return hash(sum, bytes_of_text(json_object_to_json_string(value)));
    }
}

static bool hash_document(struct rdb_reader *reader, struct fingerprint *out) {
    enum { VERSION = 3, DEPTH_MAX = 1024, BYTES_MAX = 64 << 20 };
    unsigned version;
    struct bytes text;
    // The parser takes many times the text's memory, and it cuts a member's name at a NUL.
    if (rdb_read_module_begin(reader, "ReJSON-RL", VERSION, &version) != STATUS_OK ||
        rdb_read_module_string(reader, &text) != STATUS_OK || text.len == 0 ||
        text.len > BYTES_MAX || memmem(text.data, text.len, "\\u0000", strlen("\\u0000")) != NULL)
        return false;
    struct json_tokener *tokener = json_tokener_new_ex(DEPTH_MAX);
    if (tokener == NULL) return false;
    struct json_object *root =
        json_tokener_parse_ex(tokener, (const char *)text.data, (int)text.len);
    if (json_tokener_get_error(tokener) == json_tokener_continue) // A number may go on.
        root = json_tokener_parse_ex(tokener, " ", 1);
    bool is_read = json_tokener_get_error(tokener) == json_tokener_success;
    out->hash = hash_json(root);
    json_object_put(root);
    json_tokener_free(tokener);
    return is_read;
}

/* These two return 0 and an empty text once the reader has failed. */
static uint64_t next_number(struct rdb_reader *reader) {
    uint64_t number;
    return rdb_read_module_number(reader, &number) == STATUS_OK ? number : 0;
}

static struct bytes next_string(struct rdb_reader *reader) {
    struct bytes text;
    return rdb_read_module_string(reader, &text) == STATUS_OK ? text : BYTES_LITERAL("");
}

/* Adds a number with the next weight of the series that `state` stands for, of a size near 1. */
static void add_weighted(double number, uint64_t *state, double *sum) {
    *state = *state * 6364136223846793005U + 1442695040888963407U;
    double weight = (double)(*state >> 48) / 32768 - 1;
    if (isfinite(number)) *sum += number * (weight + (weight < 0 ? -0.5 : 0.5));
}

static double float_of(uint32_t bits) {
    float number;
    memcpy(&number, &bits, sizeof(number));
    return number;
}

enum { FORM_FLOATS, FORM_BYTES, FORM_MASK = 0xff };

/* An element's vector has the length 1. Its last number has the real length, and the value of the
 * byte 127; the numbers before that are its links. */
static void add_vector(struct rdb_reader *reader, uint64_t form, uint64_t element,
                       struct fingerprint *out) {
    struct bytes data = next_string(reader);
    uint64_t state = element;
    double sum = 0;
    for (size_t i = 0; form == FORM_BYTES && i < data.len; i++)
        add_weighted((int8_t)data.data[i] / 127.0, &state, &sum);
    for (size_t i = 0; form == FORM_FLOATS && i + sizeof(float) <= data.len; i += sizeof(float)) {
        float number;
        memcpy(&number, data.data + i, sizeof(number));
        add_weighted(number, &state, &sum);
    }
    out->hash += form > FORM_BYTES ? hash(element, data) : element;
    uint64_t scale = 0;
    for (uint64_t n = next_number(reader); n > 0 && reader->error.status == STATUS_OK; n--)
        scale = next_number(reader);
    add_weighted(form == FORM_BYTES ? sum * float_of((uint32_t)(scale >> 32)) : sum, &state,
                 &out->sum);
    add_weighted(log(float_of((uint32_t)scale)), &state, &out->sum);
}

/* The layout is that of server/types/vectorset/vectorset_type.c. */
static bool hash_vectors(struct rdb_reader *reader, struct fingerprint *out) {
    enum { HAS_PROJECTION = 1, HAS_ATTRIBUTES = 2 };
    unsigned version;
    if (rdb_read_module_begin(reader, "vectorset", 0, &version) != STATUS_OK) return false;
    uint64_t dimensions = next_number(reader);
    uint64_t count = next_number(reader);
    uint64_t form = next_number(reader) & FORM_MASK;
    uint64_t flags = next_number(reader);
    out->hash = hash_number(dimensions, form);
    // Rounding errors add up like the root of their number. Now and then one changes a whole byte.
    out->tolerance =
        form == FORM_BYTES ? 0.005 + 1e-4 * sqrt((double)count) : 1e-5 * sqrt((double)count);
    if ((flags & HAS_PROJECTION) != 0) {
        out->hash = hash_number(out->hash, next_number(reader));
        out->hash = hash(out->hash, next_string(reader));
    }
    for (; count > 0 && reader->error.status == STATUS_OK; count--) {
        uint64_t element = hash(0, next_string(reader));
        element =
            hash(element, (flags & HAS_ATTRIBUTES) != 0 ? next_string(reader) : BYTES_LITERAL(""));
        add_vector(reader, form, element, out);
    }
    return rdb_read_module_end(reader) == STATUS_OK;
}

/* Servers differ in the version, in the order of the texts, and in the last byte of a payload. */
static bool hash_suggestions(struct rdb_reader *reader, struct fingerprint *out) {
    enum { VERSION_WITH_COUNTERS = 2 };
    unsigned version = 0;
    if (rdb_read_module_begin(reader, "trietype0", VERSION_WITH_COUNTERS, &version) != STATUS_OK)
        return false;
    for (uint64_t left = next_number(reader); left > 0; left--) {
        uint64_t item = hash(0, next_string(reader));
        double score = 0;
        if (rdb_read_module_double(reader, &score) != STATUS_OK) return false;
        struct bytes payload = next_string(reader);
        out->hash +=
            hash(hash_double(item, score), bytes_of(payload.data, payload.len - (payload.len > 0)));
        if (version == VERSION_WITH_COUNTERS) next_number(reader);
    }
    return rdb_read_module_end(reader) == STATUS_OK;
}

/* Rules don't count, since Redis leaves them out of a payload. Their results are keys of their own. */
static bool hash_series(struct rdb_reader *reader, struct fingerprint *out) {
    struct series *series = NULL;
    if (series_load(reader, false, &series) != STATUS_OK) return false;
    const struct series_settings *settings = &series->settings;
    out->hash = hash_number(settings->retention_ms, settings->duplicate_policy);
    out->hash =
        hash_double(hash_number(out->hash, settings->ignore_time_ms), settings->ignore_value);
    out->hash = hash(out->hash, labels_view(series->labels));
    struct samples_cursor cursor;
    samples_cursor_init(&cursor, &series->samples, series_horizon(series), TIME_MAX);
    while (samples_cursor_next(&cursor)) {
        for (uint32_t i = 0; i < cursor.count; i++)
            out->hash = hash(out->hash, bytes_of(&cursor.run[i], sizeof(struct sample)));
    }
    series_destroy(series);
    return true;
}

static bool hash_module_value(struct bytes payload, struct fingerprint *out) {
    static bool (*const known[])(struct rdb_reader *, struct fingerprint *) = {
        hash_document, hash_series, hash_suggestions, hash_vectors};
    struct rdb_writer plain;
    rdb_writer_init(&plain, &(struct rdb_writer_options){0});
    bool is_module = payload_copy_module_value(payload, &plain);
    bool is_known = false;
    for (size_t i = 0; is_module && !is_known && i < ARRAY_COUNT(known); i++) {
        struct rdb_reader reader;
        rdb_reader_init_memory(&reader, buffer_view(&plain.buffer));
        is_known = known[i](&reader, out);
        rdb_reader_deinit(&reader);
    }
    if (is_module && !is_known)
        *out = (struct fingerprint){.hash = hash(0, buffer_view(&plain.buffer))};
    rdb_writer_deinit(&plain);
    return is_module;
}

struct fingerprint payload_fingerprint(struct bytes payload, int64_t now_ms) {
    struct fingerprint fingerprint = {0};
    if (hash_commands(payload, now_ms, &fingerprint.hash) ||
        hash_module_value(payload, &fingerprint))
        return fingerprint;
    size_t footer_bytes = payload.len < RDB_DUMP_FOOTER_BYTES ? 0 : RDB_DUMP_FOOTER_BYTES;
    return (struct fingerprint){.hash =
                                    hash(0, bytes_of(payload.data, payload.len - footer_bytes))};
}

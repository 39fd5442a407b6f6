#include "server/compression/encoder.h"

#include <sched.h>
#include <stdatomic.h>
#include <zdict.h>
#include <zstd.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/structs/compressed.h"

enum {
    SAMPLE_MAX = 2048,
    WINDOW_BYTES = 1 << 20,
    WINDOW_MIN_BYTES = 128 << 10,
    HELD_OUT_SHARE = 8,
    TRAINING_SHARE = 4, /* Beyond WINDOW_MIN_BYTES. All samples gain 1 %, in twice the time. */
    DICTIONARY_BYTES = 32 << 10, /* Twice as much gains 1 %, and is slower to read with. */
    DICTIONARY_SHARE = 16,       /* Of the window, at most. */
    CROWDED_DICTIONARIES = 12,
    PAUSE_MIN_MS = 500,
    PAUSE_MAX_MS = 60000,
    FAILURES_MAX = 64,
    LENGTH_CLASSES = 32,
};
#define DRIFT 1.1
#define BETTER 0.93

struct samples {
    struct buffer bytes;
    struct buffer lengths; /* Of type size_t. */
};

/* What one thread needs to compress. */
struct workspace {
    ZSTD_CCtx *context;
    struct buffer frame;
    struct workspace *next;
};

struct encoder {
    unsigned dictionary;
    struct buffer content;           /* Of the dictionary. */
    ZSTD_CDict *prepared;            /* These two are made when they are needed. */
    struct workspace *spare;         /* A list of those that are not in use. */
    _Atomic uint32_t unlocked_count; /* Threads that use `prepared` outside of their lock. */
    struct samples training;
    struct samples held_out;
    uint64_t sample_count;
    size_t window_bytes;  /* Of the samples that were offered. */
    bool has_gained;      /* A piece of the window has become smaller. */
    size_t trained_bytes; /* The window of the last training, */
    double trained_ratio; /* and how it compressed afterwards. */
    double former_ratio;  /* How it compressed before. */
    bool has_served;      /* The dictionary has made a piece smaller. */
    uint64_t trained_ms;
    uint64_t pause_ms;                /* Until the next training. */
    uint8_t failures[LENGTH_CLASSES]; /* In a row, by the logarithm of the length. */
    struct rng rng;
};

struct encoder *encoder_create(void) {
    struct encoder *encoder = mem_alloc_zero(sizeof(*encoder));
    rng_seed(&encoder->rng, 1);
    return encoder;
}

unsigned encoder_dictionary(const struct encoder *encoder) {
    return encoder->dictionary;
}

/* -- compressing -- */

/* 96 random bytes have about 80 different values, Base64 has 50 and text 30. */
bool encoder_may_gain(struct bytes original) {
    enum { RUNS = 3, RUN_MAX = 32 };
    if (original.len < ENCODER_LEN_MIN || original.len > COMPRESSED_LEN_MAX) return false;
    size_t third = original.len / RUNS;
    size_t run = third < RUN_MAX ? third : RUN_MAX;
    bool is_seen[UINT8_MAX + 1] = {false};
    size_t different = 0;
    for (size_t i = 0; i < RUNS; i++) {
        const uint8_t *at = original.data + i * third + (third - run) / 2;
        for (const uint8_t *end = at + run; at < end; at++) {
            different += !is_seen[*at];
            is_seen[*at] = true;
        }
    }
    return different * 4 < RUNS * run * 3;
}

/* A smaller gain would be lost in the allocator's size classes. */
size_t encoder_worthwhile_len(size_t len) {
    enum { GAIN_MIN_BYTES = 24, GAIN_MIN_SHARE = 6 };
    size_t gain = len / GAIN_MIN_SHARE > GAIN_MIN_BYTES ? len / GAIN_MIN_SHARE : GAIN_MIN_BYTES;
    return len > gain ? len - gain : 0;
}

static ZSTD_CDict *prepare(struct bytes content) {
    return content.len == 0 ? NULL : ZSTD_createCDict(content.data, content.len, ENCODER_LEVEL);
}

/* False: there is no memory. */
static bool get_ready(struct encoder *encoder) {
    if (encoder->spare == NULL) {
        ZSTD_CCtx *context = ZSTD_createCCtx();
        if (context == NULL) return false;
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, ENCODER_LEVEL);
        ZSTD_CCtx_setParameter(context, ZSTD_c_dictIDFlag, 0);
        encoder->spare = mem_alloc_zero(sizeof(*encoder->spare));
        encoder->spare->context = context;
    }
    if (encoder->prepared == NULL) encoder->prepared = prepare(buffer_view(&encoder->content));
    return encoder->prepared != NULL || encoder->content.len == 0;
}

/* Empty when zstd fails. */
static struct bytes make_frame(struct workspace *space, const ZSTD_CDict *dictionary,
                               struct bytes original) {
    size_t cap = ZSTD_compressBound(original.len);
    uint8_t *frame = buffer_reserve(&space->frame, cap);
    ZSTD_CCtx_reset(space->context, ZSTD_reset_session_only);
    size_t len = ZSTD_CCtx_refCDict(space->context, dictionary);
    if (!ZSTD_isError(len))
        len = ZSTD_compress2(space->context, frame, cap, original.data, original.len);
    return bytes_of(frame, ZSTD_isError(len) ? 0 : len);
}

static struct bytes make_frame_unlocked(struct encoder *encoder, pthread_mutex_t *lock,
                                        struct bytes original) {
    const ZSTD_CDict *prepared = encoder->prepared;
    struct workspace *space = encoder->spare;
    encoder->spare = space->next;
    atomic_fetch_add(&encoder->unlocked_count, 1);
    pthread_mutex_unlock(lock);
    struct bytes frame = make_frame(space, prepared, original);
    atomic_fetch_sub(&encoder->unlocked_count, 1);
    pthread_mutex_lock(lock);
    space->next = encoder->spare;
    encoder->spare = space;
    return frame;
}

/* `lock` may be NULL. */
static bool compress(struct encoder *encoder, pthread_mutex_t *lock, struct bytes original,
                     size_t max_len, struct buffer *out) {
    if (!get_ready(encoder)) return false;
    unsigned dictionary = encoder->dictionary;
    struct bytes frame = lock == NULL ? make_frame(encoder->spare, encoder->prepared, original)
                                      : make_frame_unlocked(encoder, lock, original);
    if (frame.len == 0) return false;
    size_t begin = out->len;
    compressed_append_frame(out, dictionary, frame);
    if (out->len - begin <= max_len) return true;
    out->len = begin;
    return false;
}

bool encoder_compress(struct encoder *encoder, struct bytes original, size_t max_len,
                      struct buffer *out) {
    return compress(encoder, NULL, original, max_len, out);
}

/* -- samples -- */

static void add_sample(struct encoder *encoder, struct bytes original) {
    if (encoder->window_bytes >= WINDOW_BYTES) return;
    size_t len = original.len < SAMPLE_MAX ? original.len : SAMPLE_MAX;
    encoder->window_bytes += len;
    bool is_held_out = ++encoder->sample_count % HELD_OUT_SHARE == 0;
    if (!is_held_out && encoder->window_bytes > WINDOW_MIN_BYTES &&
        rng_below(&encoder->rng, TRAINING_SHARE) != 0)
        return;
    struct samples *samples = is_held_out ? &encoder->held_out : &encoder->training;
    buffer_append(&samples->bytes, original.data, len);
    buffer_append(&samples->lengths, &len, sizeof(len));
}

static const size_t *lengths_of(const struct samples *samples) {
    return (const void *)samples->lengths.data;
}

static unsigned count_of(const struct samples *samples) {
    return (unsigned)(samples->lengths.len / sizeof(size_t));
}

static void drop_window(struct encoder *encoder) {
    encoder->has_gained = false;
    encoder->window_bytes = 0;
    buffer_deinit(&encoder->training.bytes);
    buffer_deinit(&encoder->training.lengths);
    buffer_deinit(&encoder->held_out.bytes);
    buffer_deinit(&encoder->held_out.lengths);
}

bool encoder_try(struct encoder *encoder, struct bytes original, struct buffer *out) {
    return encoder_try_shared(encoder, NULL, original, out);
}

bool encoder_try_shared(struct encoder *encoder, pthread_mutex_t *lock, struct bytes original,
                        struct buffer *out) {
    add_sample(encoder, original);
    uint8_t *failures = &encoder->failures[31 - __builtin_clz((unsigned)original.len)];
    if (*failures == FAILURES_MAX && rng_below(&encoder->rng, FAILURES_MAX) != 0) return false;
    if (compress(encoder, lock, original, encoder_worthwhile_len(original.len), out)) {
        *failures = 0;
        encoder->has_served = encoder->has_gained = true;
        return true;
    }
    if (*failures < FAILURES_MAX) ++*failures;
    return false;
}

/* -- dictionaries -- */

/* Compressed bytes for each byte of the held-out samples. */
static double measure(struct encoder *encoder, const ZSTD_CDict *dictionary) {
    const struct samples *samples = &encoder->held_out;
    const uint8_t *at = samples->bytes.data;
    size_t sum = 0;
    for (unsigned i = 0; i < count_of(samples); i++) {
        size_t len = lengths_of(samples)[i];
        size_t frame_len = make_frame(encoder->spare, dictionary, bytes_of(at, len)).len;
        sum += frame_len > 0 && frame_len < len ? frame_len : len;
        at += len;
    }
    return (double)sum / (double)samples->bytes.len;
}

static void forget_dictionary(struct encoder *encoder) {
    while (atomic_load(&encoder->unlocked_count) > 0)
        sched_yield(); // Each has one piece to finish.
    ZSTD_freeCDict(encoder->prepared);
    encoder->prepared = NULL;
    buffer_deinit(&encoder->content);
    encoder->dictionary = COMPRESSED_NO_DICTIONARY;
}

/* `ratio` is that of the current dictionary. */
static bool train(struct encoder *encoder, double ratio) {
    const struct samples *samples = &encoder->training;
    size_t cap = encoder->window_bytes / DICTIONARY_SHARE;
    if (cap > DICTIONARY_BYTES) cap = DICTIONARY_BYTES;
    struct buffer content = {0};
    size_t len = ZDICT_trainFromBuffer(buffer_reserve(&content, cap), cap, samples->bytes.data,
                                       lengths_of(samples), count_of(samples));
    content.len = ZDICT_isError(len) ? 0 : len;
    ZSTD_CDict *prepared = prepare(buffer_view(&content));
    double new_ratio = prepared == NULL ? ratio : measure(encoder, prepared);
    unsigned number = new_ratio < ratio * BETTER ? compressed_add_dictionary(buffer_view(&content))
                                                 : COMPRESSED_NO_DICTIONARY;
    encoder->trained_bytes = encoder->window_bytes;
    encoder->trained_ratio = number == COMPRESSED_NO_DICTIONARY ? ratio : new_ratio;
    if (number == COMPRESSED_NO_DICTIONARY) {
        ZSTD_freeCDict(prepared);
        buffer_deinit(&content);
        return false;
    }
    forget_dictionary(encoder);
    encoder->dictionary = number;
    encoder->former_ratio = ratio;
    encoder->has_served = false;
    encoder->content = content;
    encoder->prepared = prepared;
    memset(encoder->failures, 0, sizeof(encoder->failures));
    return true;
}

/* The pause doubles while trainings follow each other closely, so data that never settles costs
 * little. */
static void begin_pause(struct encoder *encoder, uint64_t now_ms) {
    bool is_close = encoder->pause_ms > 0 && now_ms - encoder->trained_ms < 4 * encoder->pause_ms;
    encoder->pause_ms = is_close ? 2 * encoder->pause_ms : PAUSE_MIN_MS;
    if (encoder->pause_ms > PAUSE_MAX_MS) encoder->pause_ms = PAUSE_MAX_MS;
    encoder->trained_ms = now_ms;
}

bool encoder_is_due(const struct encoder *encoder, bool is_last, uint64_t monotonic_ms) {
    return encoder->window_bytes >= (is_last ? WINDOW_MIN_BYTES : WINDOW_BYTES) &&
           monotonic_ms - encoder->trained_ms >= encoder->pause_ms;
}

bool encoder_adapt(struct encoder *encoder, bool is_last, uint64_t monotonic_ms) {
    if (!encoder_is_due(encoder, is_last, monotonic_ms) || !get_ready(encoder)) return false;
    size_t bytes = encoder->window_bytes;
    double ratio = measure(encoder, encoder->prepared);
    bool is_new = false;
    if (bytes > 4 * encoder->trained_bytes || ratio > encoder->trained_ratio * DRIFT ||
        ratio * DRIFT < encoder->trained_ratio) {
        begin_pause(encoder, monotonic_ms);
        is_new = train(encoder, ratio);
    }
    drop_window(encoder);
    return is_new;
}

uint32_t encoder_unwanted(const struct encoder *encoder) {
    uint32_t unwanted = 0;
    unsigned count = 0;
    unsigned least = COMPRESSED_NO_DICTIONARY;
    uint64_t least_bytes = UINT64_MAX;
    for (unsigned number = COMPRESSED_NO_DICTIONARY + 1; number < COMPRESSED_VERBATIM; number++) {
        struct compressed_usage usage = compressed_usage(number);
        if (usage.dictionary_bytes == 0 || number == encoder->dictionary) continue;
        count++;
        if (usage.original_bytes < usage.stored_bytes + usage.dictionary_bytes)
            unwanted |= 1u << number;
        if (usage.original_bytes < least_bytes) {
            least = number;
            least_bytes = usage.original_bytes;
        }
    }
    return count >= CROWDED_DICTIONARIES ? unwanted | 1u << least : unwanted;
}

void encoder_tidy(struct encoder *encoder, bool is_idle) {
    for (unsigned number = COMPRESSED_NO_DICTIONARY + 1; number < COMPRESSED_VERBATIM; number++) {
        struct compressed_usage usage = compressed_usage(number);
        if (usage.dictionary_bytes == 0 || usage.values > 0) continue;
        if (number == encoder->dictionary) {
            if (!is_idle) continue;
            forget_dictionary(encoder);
            // A dictionary that helped too little is not trained again for the same data.
            encoder->trained_ratio = encoder->former_ratio;
            if (encoder->has_served) encoder->trained_bytes = 0;
        }
        compressed_drop_dictionary(number);
    }
    if (!is_idle) return;
    for (struct workspace *space; (space = encoder->spare) != NULL; mem_free(space)) {
        encoder->spare = space->next;
        ZSTD_freeCCtx(space->context);
        buffer_deinit(&space->frame);
    }
    ZSTD_freeCDict(encoder->prepared);
    encoder->prepared = NULL;
    // Values may trickle in, and fill a window over many rounds.
    if (!encoder->has_gained || compressed_usage(encoder->dictionary).values == 0)
        drop_window(encoder);
}

void encoder_destroy(struct encoder *encoder) {
    encoder_tidy(encoder, true);
    drop_window(encoder);
    buffer_deinit(&encoder->content);
    mem_free(encoder);
}

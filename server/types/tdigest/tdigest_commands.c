/* The handlers of TDIGEST.*. */
#include <math.h>

#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/dispatch/execution/command_room.h"
#include "server/types/sketch_bytes.h"
#include "server/types/sketch_lookup.h"
#include "server/types/sketch_work.h"
#include "server/types/tdigest/tdigest_estimate.h"
#include "server/types/tdigest/tdigest_internal.h"

#define PREFIX "ERR T-Digest: "
#define MISSING_ERROR PREFIX "key does not exist"
#define KEYWORD_ERROR PREFIX "wrong keyword"
#define OVERFLOW_ERROR PREFIX "overflow detected"

enum { DEFAULT_COMPRESSION = 100, STEPS_PER_MERGED_CENTROID = 128 };
enum { RANK_OUTSIDE = -1, RANK_EMPTY = -2 };

/* -- arguments -- */

/* Returns the text of an error, or NULL. */
typedef const char *parse_fn(struct bytes text, double *out);

static const char *parse_finite(struct bytes text, double *out) {
    if (!number_parse_double(text, out)) return PREFIX "error parsing val parameter";
    return isfinite(*out) ? NULL : PREFIX "val parameter needs to be a finite number";
}

static const char *parse_quantile(struct bytes text, double *out) {
    if (!number_parse_double(text, out)) return PREFIX "error parsing quantile";
    return *out >= 0 && *out <= 1 ? NULL : PREFIX "quantile should be in [0,1]";
}

static const char *parse_cdf(struct bytes text, double *out) {
    return number_parse_double(text, out) ? NULL : PREFIX "error parsing cdf";
}

static const char *parse_value(struct bytes text, double *out) {
    return number_parse_double(text, out) ? NULL : PREFIX "error parsing value";
}

static const char *parse_rank(struct bytes text, double *out) {
    int64_t rank = 0;
    if (!number_parse_i64(text, &rank)) return PREFIX "error parsing rank";
    *out = (double)rank;
    return rank >= 0 ? NULL : PREFIX "rank needs to be non negative";
}

/* The `count` arguments after the key; the caller frees them. NULL after an error reply. */
static double *parse_numbers(struct command_context *context, size_t count, parse_fn *parse) {
    if (!command_room_require(context, count * sizeof(double))) return NULL;
    double *numbers = mem_alloc(count * sizeof(double));
    for (size_t i = 0; i < count; i++) {
        const char *error = parse(context->argv[2 + i], &numbers[i]);
        if (error == NULL) continue;
        reply_error(context->reply, error);
        mem_free(numbers);
        return NULL;
    }
    return numbers;
}

/* COMPRESSION n */
static bool parse_compression(struct command_context *context, uint32_t at, uint32_t *out) {
    int64_t number = 0;
    if (!context_argument_is(context, at, "COMPRESSION")) {
        reply_error(context->reply, KEYWORD_ERROR);
    } else if (at + 1 == context->argc) {
        context_arity_error(context);
    } else if (!number_parse_i64(context->argv[at + 1], &number)) {
        reply_error(context->reply, PREFIX "error parsing compression parameter");
    } else if (number <= 0) {
        reply_error(context->reply, PREFIX "compression parameter needs to be a positive integer");
    } else if (number > TDIGEST_COMPRESSION_MAX) {
        reply_error_format(context->reply, PREFIX "compression parameter is above the limit of %d",
                           TDIGEST_COMPRESSION_MAX);
    } else {
        *out = (uint32_t)number;
        return true;
    }
    return false;
}

/* -- writing -- */

static void finish_write(struct command_context *context) {
    sketch_note_change(context);
    reply_ok(context->reply);
}

void tdigest_create_command(struct command_context *context) {
    if (context->argc != 2 && context->argc != 4) return context_arity_error(context);
    struct key key = context_key(context, 0);
    struct table_entry entry;
    uint32_t compression = DEFAULT_COMPRESSION;
    if (!context_find_typed_for_write(context, &key, RECORD_TDIGEST, &entry)) return;
    if (entry.record != NULL) return reply_error(context->reply, PREFIX "key already exists");
    if (context->argc == 4 && !parse_compression(context, 2, &compression)) return;
    context_insert_take(context, &key,
                        tdigest_record_create(key.name, tdigest_create(compression)));
    finish_write(context);
}

void tdigest_reset_command(struct command_context *context) {
    struct tdigest *tdigest = sketch_lookup_for_write(context, RECORD_TDIGEST, MISSING_ERROR);
    if (tdigest == NULL) return;
    tdigest_reset(tdigest);
    finish_write(context);
}

void tdigest_add_command(struct command_context *context) {
    struct tdigest *tdigest = sketch_lookup_for_write(context, RECORD_TDIGEST, MISSING_ERROR);
    size_t count = context->argc - 2;
    if (tdigest == NULL) return;
    if (count > TDIGEST_WEIGHT_MAX - tdigest->weight)
        return reply_error(context->reply, OVERFLOW_ERROR);
    double *values = parse_numbers(context, count, parse_finite);
    if (values != NULL &&
        command_room_require(context,
                             tdigest_peak_bytes(tdigest->compression, tdigest->count + count))) {
        tdigest_add(tdigest, values, count);
        finish_write(context);
    }
    mem_free(values);
}

void tdigest_loadchunk_command(struct command_context *context) {
    struct tdigest *tdigest = sketch_lookup_for_write(context, RECORD_TDIGEST, MISSING_ERROR);
    if (tdigest == NULL) return;
    if (!tdigest_load_chunk(tdigest, context->argv[2], context->argv[3]))
        return reply_error(context->reply, "ERR Bad data format");
    finish_write(context);
}

/* -- merging -- */

struct merge {
    uint32_t compression; /* 0: not decided yet. */
    bool is_override;
    const struct tdigest **sources;
    size_t count;
};

static bool find_sources(struct command_context *context, struct merge *merge) {
    struct key key = context_key(context, 0);
    bool has_failed = false;
    const struct record *record = context_peek_typed(context, &key, RECORD_TDIGEST, &has_failed);
    if (has_failed) return false;
    if (record != NULL && !merge->is_override) {
        const struct tdigest *destination = record_pointer(record);
        merge->sources[merge->count++] = destination;
        if (merge->compression == 0) merge->compression = destination->compression;
    }
    uint32_t highest = 0;
    for (uint32_t i = 1; i < context->key_count; i++) {
        const struct tdigest *source = sketch_lookup(context, i, RECORD_TDIGEST, MISSING_ERROR);
        if (source == NULL) return false;
        merge->sources[merge->count++] = source;
        if (source->compression > highest) highest = source->compression;
    }
    if (merge->compression == 0) merge->compression = highest;
    return true;
}

/* The destination loses its expiry time, as in Redis. */
static void store_merged(struct command_context *context, const struct merge *merge) {
    uint64_t weight = 0;
    size_t centroids = 0;
    for (size_t i = 0; i < merge->count; i++) {
        centroids += merge->sources[i]->count;
        weight += merge->sources[i]->weight;
        if (weight > TDIGEST_WEIGHT_MAX) return reply_error(context->reply, OVERFLOW_ERROR);
    }
    if (!sketch_work_require(context, (__uint128_t)centroids * STEPS_PER_MERGED_CENTROID) ||
        !sketch_bytes_require(context, tdigest_peak_bytes(merge->compression, centroids)))
        return;
    struct tdigest *merged =
        tdigest_create_merged(merge->compression, merge->sources, merge->count);
    struct key key = context_key(context, 0);
    struct table_entry entry;
    context_find_for_write(context, &key, &entry);
    context_put_take(context, &key, &entry, tdigest_record_create(key.name, merged));
    finish_write(context);
}

void tdigest_merge_command(struct command_context *context) {
    int64_t count = 0;
    if (!context_integer(context, 2, &count, PREFIX "error parsing numkeys")) return;
    if (count <= 0)
        return reply_error(context->reply, PREFIX "numkeys needs to be a positive integer");
    if (count > context->argc - 3) return context_arity_error(context);
    struct merge merge = {0};
    for (uint32_t at = 3 + (uint32_t)count; at < context->argc; at++) {
        if (context_argument_is(context, at, "OVERRIDE")) {
            merge.is_override = true;
        } else if (!parse_compression(context, at++, &merge.compression)) {
            return;
        }
    }
    merge.sources = mem_alloc(context->key_count * sizeof(struct tdigest *));
    if (find_sources(context, &merge)) store_merged(context, &merge);
    mem_free(merge.sources);
}

/* -- reading -- */

static const struct tdigest *find(struct command_context *context) {
    return sketch_lookup(context, 0, RECORD_TDIGEST, MISSING_ERROR);
}

typedef void answer_fn(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                       double number);

static void answer_each(struct command_context *context, parse_fn *parse, answer_fn *answer) {
    const struct tdigest *tdigest = find(context);
    if (tdigest == NULL || !command_room_require(context, tdigest->count * sizeof(double))) return;
    size_t count = context->argc - 2;
    double *numbers = parse_numbers(context, count, parse);
    if (numbers == NULL) return;
    struct tdigest_ranks ranks;
    tdigest_ranks_init(&ranks, tdigest);
    reply_array(context->reply, count);
    for (size_t i = 0; i < count; i++)
        answer(context->reply, &ranks, numbers[i]);
    tdigest_ranks_deinit(&ranks);
    mem_free(numbers);
}

static double weight_of(const struct tdigest_ranks *ranks) {
    return (double)ranks->tdigest->weight;
}

static void answer_quantile(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                            double quantile) {
    reply_double(reply, tdigest_value_at(ranks, quantile * weight_of(ranks)));
}

static void answer_cdf(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                       double value) {
    reply_double(reply, tdigest_rank_of(ranks, value) / weight_of(ranks));
}

static int64_t round_half_down(double rank) {
    return (int64_t)ceil(rank - 0.5);
}

static void answer_rank(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                        double value) {
    if (ranks->tdigest->count == 0) return reply_integer(reply, RANK_EMPTY);
    if (value < ranks->tdigest->summary.min) return reply_integer(reply, RANK_OUTSIDE);
    reply_integer(reply, round_half_down(tdigest_rank_of(ranks, value)));
}

static void answer_revrank(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                           double value) {
    if (ranks->tdigest->count == 0) return reply_integer(reply, RANK_EMPTY);
    if (value > ranks->tdigest->summary.max) return reply_integer(reply, RANK_OUTSIDE);
    reply_integer(reply, round_half_down(weight_of(ranks) - tdigest_rank_of(ranks, value)));
}

static void answer_byrank(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                          double rank) {
    bool is_beyond = ranks->tdigest->count > 0 && rank >= weight_of(ranks);
    reply_double(reply, is_beyond ? INFINITY : tdigest_value_at(ranks, rank + 0.5));
}

static void answer_byrevrank(struct reply_writer *reply, const struct tdigest_ranks *ranks,
                             double rank) {
    bool is_beyond = ranks->tdigest->count > 0 && rank >= weight_of(ranks);
    reply_double(reply,
                 is_beyond ? -INFINITY : tdigest_value_at(ranks, weight_of(ranks) - rank - 0.5));
}

void tdigest_quantile_command(struct command_context *context) {
    answer_each(context, parse_quantile, answer_quantile);
}

void tdigest_cdf_command(struct command_context *context) {
    answer_each(context, parse_cdf, answer_cdf);
}

void tdigest_rank_command(struct command_context *context) {
    answer_each(context, parse_value, answer_rank);
}

void tdigest_revrank_command(struct command_context *context) {
    answer_each(context, parse_value, answer_revrank);
}

void tdigest_byrank_command(struct command_context *context) {
    answer_each(context, parse_rank, answer_byrank);
}

void tdigest_byrevrank_command(struct command_context *context) {
    answer_each(context, parse_rank, answer_byrevrank);
}

void tdigest_min_command(struct command_context *context) {
    const struct tdigest *tdigest = find(context);
    if (tdigest != NULL)
        reply_double(context->reply, tdigest->count == 0 ? NAN : tdigest->summary.min);
}

void tdigest_max_command(struct command_context *context) {
    const struct tdigest *tdigest = find(context);
    if (tdigest != NULL)
        reply_double(context->reply, tdigest->count == 0 ? NAN : tdigest->summary.max);
}

void tdigest_trimmed_mean_command(struct command_context *context) {
    const struct tdigest *tdigest = find(context);
    struct reply_writer *reply = context->reply;
    double low = 0;
    double high = 0;
    if (tdigest == NULL) return;
    if (!number_parse_double(context->argv[2], &low))
        return reply_error(reply, PREFIX "error parsing low_cut_percentile");
    if (!number_parse_double(context->argv[3], &high))
        return reply_error(reply, PREFIX "error parsing high_cut_percentile");
    if (low < 0 || low > 1 || high < 0 || high > 1)
        return reply_error(reply,
                           PREFIX "low_cut_percentile and high_cut_percentile should be in [0,1]");
    if (low >= high)
        return reply_error(reply,
                           PREFIX "low_cut_percentile should be lower than high_cut_percentile");
    reply_double(reply, tdigest_trimmed_mean(tdigest, low, high));
}

void tdigest_info_command(struct command_context *context) {
    const struct tdigest *tdigest = find(context);
    if (tdigest == NULL) return;
    const struct {
        const char *name;
        uint64_t value;
    } fields[] = {
        {"Compression", tdigest->compression},
        {"Capacity", tdigest_capacity(tdigest->compression)},
        {"Merged nodes", tdigest->count},
        {"Unmerged nodes", 0},
        {"Merged weight", tdigest->weight},
        {"Unmerged weight", 0},
        {"Observations", tdigest->weight},
        {"Total compressions", tdigest->summary.compress_count},
        {"Memory usage", tdigest_memory_used(tdigest)},
    };
    reply_map(context->reply, ARRAY_COUNT(fields));
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
        reply_simple(context->reply, fields[i].name);
        reply_integer(context->reply, (int64_t)fields[i].value);
    }
}

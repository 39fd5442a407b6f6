/* The commands that add and delete samples. Their effects have the time in place of "*", and leave the
 * rules to the replica (adr/0205). */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/types/json/json_number.h"
#include "server/types/timeseries/commands/commands_internal.h"
#include "server/types/timeseries/core/series_rdb.h"

#define NO_SERIES_ERROR TSDB_ERROR("the key is not a TSDB key")

/* -- arguments -- */

static bool skip_one_of(struct bytes *text, uint8_t one, uint8_t other) {
    bool is_there = text->len > 0 && (text->data[0] == one || text->data[0] == other);
    *text = bytes_from(*text, is_there);
    return is_there;
}

static bool skip_digits(struct bytes *text) {
    size_t count = 0;
    while (count < text->len && text->data[count] >= '0' && text->data[count] <= '9')
        count++;
    *text = bytes_from(*text, count);
    return count > 0;
}

static bool is_json_number(struct bytes text) {
    skip_one_of(&text, '-', '-');
    if (!skip_one_of(&text, '0', '0') && !skip_digits(&text)) return false;
    if (skip_one_of(&text, '.', '.') && !skip_digits(&text)) return false;
    if (!skip_one_of(&text, 'e', 'E')) return text.len == 0;
    skip_one_of(&text, '+', '-');
    return skip_digits(&text) && text.len == 0;
}

static bool parse_value(struct bytes text, double *out) {
    if (!is_json_number(text)) {
        skip_one_of(&text, '+', '-');
        *out = NAN;
        return bytes_equal_text_nocase(text, "nan");
    }
    if (number_parse_double(text, out)) return true;
    struct json_number tiny; // A score may not be too small for a double, but a sample may.
    if (text.len >= NUMBER_DOUBLE_TEXT_MAX || !json_number_parse(text, &tiny)) return false;
    *out = json_number_to_double(tiny);
    return true;
}

static bool is_now(struct bytes time) {
    return bytes_equal_text(time, "*");
}

static const char *parse_time(const struct command_context *context, struct bytes text,
                              uint64_t *out) {
    int64_t time = context->now_ms;
    if (!is_now(text) && !number_parse_i64(text, &time)) return TSDB_ERROR("invalid timestamp");
    *out = (uint64_t)time;
    return time >= 0 ? NULL : TSDB_ERROR("invalid timestamp, must be a nonnegative integer");
}

static const char *parse_sample(const struct command_context *context, const struct bytes words[2],
                                struct sample *out) {
    return parse_value(words[1], &out->value) ? parse_time(context, words[0], &out->time)
                                              : TSDB_ERROR("invalid value");
}

/* -- one sample -- */

static enum duplicate_policy policy_of(const struct command_context *context,
                                       const struct series *series) {
    uint8_t own = series->settings.duplicate_policy;
    return own != DUPLICATE_UNSET ? own : context->types->series.duplicate_policy;
}

static NOINLINE void put_with_rules(struct rule_walk *walk, const struct sample_write *write,
                                    bool is_late) {
    if (is_late) series_put(walk->source, write->sample);
    while (rule_walk_next(walk)) {
        if (is_late ? rule_after_late(&walk->compaction, write)
                    : rule_before_newest(&walk->compaction, write->sample))
            context_changed(walk->context, &walk->destination, EVENT_MODULE,
                            is_late ? NULL : "ts.add:dest");
    }
    if (!is_late) series_put(walk->source, write->sample);
}

/* Answers the time or an error. True: the series has taken the sample. */
static bool write_sample(struct command_context *context, const struct key *key,
                         struct series *series, struct sample sample,
                         enum duplicate_policy policy) {
    struct sample_write write = {.sample = sample};
    enum write_verdict verdict = series_judge(series, policy, &write);
    if (verdict == WRITE_TOO_OLD)
        return !series_refuse(context, TSDB_ERROR("Timestamp is older than retention"));
    if (verdict == WRITE_BLOCKED)
        return !series_refuse(
            context,
            TSDB_ERROR(
                "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK "
                "mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"));
    if (verdict == WRITE_IGNORED) {
        sample = *samples_newest(&series->samples);
    } else if (series->links == NULL) {
        series_put(series, write.sample);
    } else {
        put_with_rules(&(struct rule_walk){.context = context, .key = key, .source = series},
                       &write, verdict == WRITE_LATE);
    }
    reply_integer(context->reply, (int64_t)sample.time);
    return verdict != WRITE_IGNORED;
}

/* `triple` is a key, a time and a value. */
static void propagate_add(struct command_context *context, const struct bytes *triple,
                          const struct series *series, enum duplicate_policy policy) {
    char digits[NUMBER_TEXT_MAX];
    const struct bytes argv[] = {
        BYTES_LITERAL("TS.ADD"),
        triple[0],
        is_now(triple[1]) ? bytes_of(digits, number_format_i64(context->now_ms, digits))
                          : triple[1],
        triple[2],
        BYTES_LITERAL("ON_DUPLICATE"),
        bytes_of_text(duplicate_policy_name(policy)),
    };
    context_propagate(context, argv,
                      policy == series->settings.duplicate_policy ? 4 : ARRAY_COUNT(argv));
}

void ts_add_command(struct command_context *context) {
    const struct key key = context_key(context, 0);
    struct sample sample = {0};
    if (series_refuse(context, parse_sample(context, context->argv + 2, &sample))) return;
    const struct record *record = series_find_for_write(context, &key);
    if (record != NULL && series_of(record) == NULL)
        return reply_error(context->reply, NO_SERIES_ERROR);
    struct write_options options = {.settings = settings_of_defaults(&context->types->series)};
    if (context->argc > 4 &&
        series_refuse(context, settings_parse(context, 4, TAKES_ON_DUPLICATE, &options)))
        return;
    struct series *series =
        record != NULL ? series_of(record) : series_create_for_write(context, &options);
    if (series == NULL) return;
    enum duplicate_policy policy =
        options.on_duplicate != DUPLICATE_UNSET ? options.on_duplicate : policy_of(context, series);
    if (!write_sample(context, &key, series, sample, policy)) return;
    context_changed(context, &key, EVENT_MODULE, "ts.add");
    if (context->is_journaled && (record == NULL || context->argc > 4 || is_now(context->argv[2]) ||
                                  policy != series->settings.duplicate_policy))
        propagate_add(context, context->argv + 1, series, policy);
}

/* -- TS.MADD -- */

/* `taken` has the series of each triple that was written, and NULL for the others. A series without a
 * duplicate policy needs TS.ADD, which can name one; the order of all triples then has to stay. */
static void propagate_triples(struct command_context *context, const struct series *const *taken) {
    bool lacks_policy = false;
    char digits[NUMBER_TEXT_MAX];
    const struct bytes now = bytes_of(digits, number_format_i64(context->now_ms, digits));
    struct bytes *argv = mem_alloc(context->argc * sizeof(*argv));
    uint32_t argc = 0;
    argv[argc++] = context->argv[0];
    for (size_t i = 0; i < context->key_count; i++) {
        const struct bytes *triple = context->argv + 1 + 3 * i;
        if (taken[i] == NULL) continue;
        lacks_policy |= taken[i]->settings.duplicate_policy == DUPLICATE_UNSET;
        argv[argc++] = triple[0];
        argv[argc++] = is_now(triple[1]) ? now : triple[1];
        argv[argc++] = triple[2];
    }
    if (!lacks_policy) context_propagate(context, argv, argc);
    for (size_t i = 0; lacks_policy && i < context->key_count; i++) {
        if (taken[i] != NULL)
            propagate_add(context, context->argv + 1 + 3 * i, taken[i],
                          policy_of(context, taken[i]));
    }
    mem_free(argv);
}

static const struct series *write_triple(struct command_context *context, uint32_t index) {
    const struct key key = context_key(context, index);
    struct sample sample = {0};
    if (series_refuse(context,
                      parse_sample(context, context->argv + 2 + 3 * (size_t)index, &sample)))
        return NULL;
    struct series *series = series_of(series_find_for_write(context, &key));
    if (series == NULL) reply_error(context->reply, NO_SERIES_ERROR);
    return series != NULL && write_sample(context, &key, series, sample, policy_of(context, series))
               ? series
               : NULL;
}

void ts_madd_command(struct command_context *context) {
    enum { BYTES_A_TRIPLE = 128 }; // The two arrays here, and an effect with a longer time.
    if (!command_room_require(context, (size_t)context->key_count * BYTES_A_TRIPLE)) return;
    const struct series **taken = mem_alloc(context->key_count * sizeof(struct series *));
    reply_array(context->reply, context->key_count);
    for (uint32_t i = 0; i < context->key_count; i++)
        taken[i] = write_triple(context, i);
    for (uint32_t i = 0; i < context->key_count; i++) {
        if (taken[i] != NULL) context_changed(context, &context->keys[i], EVENT_MODULE, "ts.add");
    }
    if (context->is_journaled && context->changes > 0) propagate_triples(context, taken);
    mem_free(taken);
}

/* -- TS.INCRBY and TS.DECRBY -- */

static const char *parse_increment(struct command_context *context, const struct sample *newest,
                                   struct write_options *options, struct sample *out) {
    if (!number_parse_double(context->argv[2], &out->value))
        return TSDB_ERROR("invalid increase/decrease value");
    const char *error = settings_parse(context, 3, TAKES_TIMESTAMP, options);
    const struct bytes time = options->timestamp != NULL ? *options->timestamp : BYTES_LITERAL("*");
    if (error == NULL) error = parse_time(context, time, &out->time);
    if (error != NULL || newest == NULL) return error;
    // Redis 8.8 replicates the command without its time, and its clock may be ahead of this one.
    if (is_now(time) && series_is_replayed(context)) {
        out->time = max_u64(out->time, newest->time);
        context_log_own_effects(context);
    }
    if (out->time < newest->time)
        return "TSDB: timestamp must be equal to or higher than the maximum existing timestamp";
    return isnan(newest->value) ? TSDB_ERROR("cannot increment/decrement NaN value") : NULL;
}

static void increment(struct command_context *context, double sign, const char *event) {
    const struct key key = context_key(context, 0);
    const struct record *record = series_find_for_write(context, &key);
    if (record != NULL && series_require(context, record) == NULL) return;
    struct series *series = series_of(record);
    const struct sample *newest = series == NULL ? NULL : samples_newest(&series->samples);
    struct write_options options = {.settings = settings_of_defaults(&context->types->series)};
    struct sample sample = {0};
    if (series_refuse(context, parse_increment(context, newest, &options, &sample))) return;
    sample.value = (newest == NULL ? 0 : newest->value) + sign * sample.value;
    if (series == NULL) series = series_create_for_write(context, &options);
    if (series == NULL || !write_sample(context, &key, series, sample, DUPLICATE_LAST)) return;
    context_changed(context, &key, EVENT_GENERIC, event);
    char digits[NUMBER_TEXT_MAX];
    const struct bytes argv[] = {context->argv[0], key.name, context->argv[2],
                                 BYTES_LITERAL("TIMESTAMP"),
                                 bytes_of(digits, number_format_u64(sample.time, digits))};
    context_propagate(context, argv, ARRAY_COUNT(argv));
}

void ts_incrby_command(struct command_context *context) {
    increment(context, 1, "ts.incrby");
}

void ts_decrby_command(struct command_context *context) {
    increment(context, -1, "ts.decrby");
}

/* -- TS.DEL -- */

static bool do_rules_allow_delete(struct command_context *context, const struct key *key,
                                  const struct series *series, uint64_t from) {
    for (uint32_t i = 0; i < series_rule_count(series) && !series_is_replayed(context); i++) {
        const struct rule *rule = &series->links->rules[i];
        if (!rule_allows_delete(series, rule, from) && links_is_rule_alive(context, key, rule))
            return false;
    }
    return true;
}

void ts_del_command(struct command_context *context) {
    const struct key key = context_key(context, 0);
    uint64_t from = 0;
    uint64_t to = 0;
    if (series_refuse(context, query_parse_bounds(context->argv + 2, &from, &to))) return;
    struct series *series = series_require(context, series_find_for_write(context, &key));
    if (series == NULL) return;
    if (!do_rules_allow_delete(context, &key, series, from))
        return reply_error(
            context->reply,
            TSDB_ERROR("When a series has compactions, deleting samples or compaction buckets "
                       "beyond the series retention period is not possible"));
    uint64_t horizon = series_horizon(series);
    uint64_t count = series_delete(series, from, to);
    for (struct rule_walk walk = {.context = context, .key = &key, .source = series};
         from <= to && rule_walk_next(&walk);) {
        if (rule_after_delete(&walk.compaction, from, to, horizon))
            context_changed(context, &walk.destination, EVENT_MODULE, NULL);
    }
    context_changed(context, &key, EVENT_MODULE, "ts.del");
    reply_integer(context->reply, (int64_t)count);
}

/* -- TS.LOADCHUNK -- */

/* False: the chunks are damaged, or don't begin after the newest sample of `series`. */
static bool decode_piece(struct bytes chunks, const struct series *series, struct series *out) {
    const struct sample *newest = samples_newest(&series->samples);
    struct rdb_reader reader;
    rdb_reader_init_memory(&reader, chunks);
    reader.has_memory = command_room_grow;
    enum status status = STATUS_OK;
    while (status == STATUS_OK && rdb_reader_offset(&reader) < chunks.len)
        status = series_load_chunk(&reader, out);
    rdb_reader_deinit(&reader);
    return status == STATUS_OK &&
           (newest == NULL || samples_count_before(&out->samples, newest->time + 1) == 0);
}

/* A slot move sends a long series in pieces. Its rules have seen these samples already. */
void ts_loadchunk_command(struct command_context *context) {
    const struct key key = context_key(context, 0);
    struct series *series = series_require(context, series_find_for_write(context, &key));
    if (series == NULL) return;
    struct series piece = {.settings.encoding = series->settings.encoding};
    const char *error = decode_piece(context->argv[2], series, &piece)
                            ? NULL
                            : TSDB_ERROR("the chunks are damaged, or do not continue the series");
    if (command_room_check(context) && !series_refuse(context, error) &&
        command_room_require(context, samples_memory_used(&piece.samples))) {
        struct samples_cursor cursor;
        for (samples_cursor_init(&cursor, &piece.samples, 0, TIME_MAX);
             samples_cursor_next(&cursor);) {
            for (uint32_t i = 0; i < cursor.count; i++)
                series_put(series, cursor.run[i]);
        }
        context_changed(context, &key, EVENT_MODULE, NULL);
        reply_ok(context->reply);
    }
    samples_deinit(&piece.samples);
}

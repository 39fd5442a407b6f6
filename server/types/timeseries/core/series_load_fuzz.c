/* Payloads of time series from anybody. One that loads must take writes under its rules, and keep its
 * samples when it is saved and loaded again.
 *
 * Input: an RDB value without its type byte. */
#include "server/base/check.h"
#include "server/base/crc.h"
#include "server/types/timeseries/core/rule.h"
#include "server/types/timeseries/core/series_rdb.h"

static struct series *load(struct bytes input, bool is_strict) {
    struct rdb_reader reader;
    struct series *series = NULL;
    rdb_reader_init_memory(&reader, input);
    enum status status = series_load(&reader, is_strict, &series);
    ASSERT((status == STATUS_OK) == (series != NULL));
    rdb_reader_deinit(&reader);
    return series;
}

static void write_under_rule(struct series *series, struct rule *rule) {
    const struct compaction compaction = {series, rule, series_create(&series->settings, NULL)};
    const struct sample *newest = samples_newest(&series->samples);
    uint64_t last = newest == NULL ? 0 : newest->time;
    const uint64_t times[] = {last, min_u64(last + rule->duration, TIME_MAX),
                              series_horizon(series), last};
    for (size_t i = 0; i < ARRAY_COUNT(times); i++) {
        struct sample_write write = {.sample = {times[i], 1}};
        enum write_verdict verdict = series_judge(series, DUPLICATE_SUM, &write);
        if (verdict == WRITE_NEWEST) rule_before_newest(&compaction, write.sample);
        if (verdict <= WRITE_LATE) series_put(series, write.sample);
        if (verdict == WRITE_LATE) rule_after_late(&compaction, &write);
    }
    uint64_t horizon = series_horizon(series);
    series_delete(series, last, TIME_MAX);
    rule_after_delete(&compaction, last, TIME_MAX, horizon);
    series_destroy(compaction.destination);
}

static uint64_t checksum_and_destroy(struct series *series) {
    uint64_t sum = 0;
    struct samples_cursor cursor;
    ASSERT(series != NULL);
    samples_cursor_init(&cursor, &series->samples, series_horizon(series), TIME_MAX);
    while (samples_cursor_next(&cursor))
        sum = crc64(sum, bytes_of(cursor.run, cursor.count * sizeof(struct sample)));
    series_destroy(series);
    return sum;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    enum { RULES_TRIED = 16, LATE_SAMPLES_BYTES_MAX = 2048 };
    struct series *series = load(bytes_of(data, size), size > LATE_SAMPLES_BYTES_MAX);
    if (series == NULL) return 0;
    for (uint32_t i = 0; i < series_rule_count(series) && i < RULES_TRIED; i++)
        write_under_rule(series, &series->links->rules[i]);
    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    series_save(series, BYTES_LITERAL("key"), &writer);
    uint64_t before = checksum_and_destroy(series);
    ASSERT(checksum_and_destroy(load(buffer_view(&writer.buffer), true)) == before);
    rdb_writer_deinit(&writer);
    return 0;
}

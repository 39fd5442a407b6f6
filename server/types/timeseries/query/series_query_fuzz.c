/* The arguments of queries, and the answers of other shards. A merge always writes one whole reply.
 *
 * Input: a line of words with single spaces, whose first byte chooses the command. The bytes after the
 * line are xored into the answer of a second shard. */
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/resp/reply_reader.h"
#include "server/types/timeseries/query/item.h"
#include "server/types/timeseries/query/merge.h"
#include "server/types/timeseries/query/reduce.h"
#include "server/types/timeseries/query/scan.h"

enum { WORDS_MAX = 64, SAMPLES = 100, ROWS_MAX = 200 };
#define LABELS BYTES_LITERAL("\1k\1v")

static uint64_t scan_samples(const struct series_query *query, struct buffer *out) {
    struct series_snapshot series = {0};
    for (uint64_t i = 0; i < SAMPLES; i++)
        samples_put(&series.samples, (struct sample){i * i * i, i % 9 == 0 ? NAN : (double)i / 4});
    samples_put(&series.samples, (struct sample){TIME_MAX, 1e308});
    struct range_scan *scan = range_scan_create(&query->range);
    range_scan_begin(scan, &series, &query->aggregators, out);
    while (range_scan_step(scan) < SCAN_DONE)
        continue;
    uint64_t count = scan->rows.count;
    ASSERT(count <= query->range.limit);
    mem_free(scan);
    samples_deinit(&series.samples);
    return count;
}

static void answer(const struct series_query *query, struct buffer *part) {
    size_t offset = item_begin(part, BYTES_LITERAL("name"), LABELS);
    if (query->reducer == AGGREGATOR_NONE) return item_end(part, offset, scan_samples(query, part));
    struct buffer rows = {0};
    uint64_t count = scan_samples(query, &rows);
    struct group_by *reduction = group_by_create(query->reducer, REDUCE_MEMBERS);
    group_by_begin(reduction, part);
    group_by_add(reduction, (struct rows){buffer_view(&rows), count, 1}, rows.data);
    while (!group_by_step(reduction))
        continue;
    ASSERT(group_by_row_count(reduction) == count);
    item_end(part, offset, count);
    group_by_destroy(reduction);
}

static void check_reply(struct bytes text) {
    struct reply_reader *reader = reply_reader_create();
    struct reply *reply = NULL;
    reply_reader_feed(reader, text);
    ASSERT(reply_reader_next(reader, &reply) == STATUS_OK);
    reply_destroy(reply);
    ASSERT(reply_reader_next(reader, &reply) == STATUS_AGAIN);
    reply_reader_destroy(reader);
}

static void run(const struct series_query *query, struct bytes damage) {
    struct buffer part = {0};
    struct buffer out = {0};
    struct reply_writer reply = {.out = &out, .resp = damage.len % 2 == 0 ? 2 : 3};
    answer(query, &part);
    uint8_t *damaged = mem_alloc(part.len);
    for (size_t i = 0; i < part.len; i++)
        damaged[i] = part.data[i] ^ (i < damage.len ? damage.data[i] : 0);
    struct item_merge *merge = item_merge_create(query);
    item_merge_add(merge, bytes_of(damaged, part.len));
    item_merge_add(merge, buffer_view(&part));
    while (query->kind >= QUERY_RANGES && !item_merge_step(merge, &reply))
        continue;
    if (query->kind >= QUERY_RANGES) check_reply(buffer_view(&out));
    item_merge_destroy(merge);
    mem_free(damaged);
    buffer_deinit(&out);
    buffer_deinit(&part);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes argv[WORDS_MAX];
    uint32_t argc = 0;
    size_t begin = 0;
    for (size_t i = 0; i < size && argc < WORDS_MAX && (i == 0 || data[i - 1] != '\n'); i++) {
        if (data[i] != ' ' && data[i] != '\n') continue;
        argv[argc++] = bytes_of(data + begin, i - begin);
        begin = i + 1;
    }
    if (argc < 2) return 0;
    struct series_query query;
    series_query_init(&query, data[0] % (QUERY_LABELS + 1), data[0] > '5');
    if (series_query_parse(&query, argv, argc) == NULL) {
        for (uint32_t i = 0; i < query.filter_count; i++)
            filter_passes(&query.filters[i], LABELS);
        query.range.limit = min_u64(query.range.limit, ROWS_MAX);
        run(&query, bytes_of(data + begin, size - begin));
    }
    series_query_deinit(&query);
    return 0;
}

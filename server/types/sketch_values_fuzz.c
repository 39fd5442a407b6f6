/* Payloads of count-min sketches, top-k sketches and t-digests from anybody. A value that loads must
 * take commands, and be equal after it is saved and loaded again.
 *
 * Input: an RDB value without its type byte; then a position of one byte, and a piece for LOADCHUNK. */
#include <math.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/rdb/rdb_module.h"
#include "server/types/cms/cms.h"
#include "server/types/cms/cms_value.h"
#include "server/types/tdigest/tdigest.h"
#include "server/types/tdigest/tdigest_estimate.h"
#include "server/types/tdigest/tdigest_value.h"
#include "server/types/topk/topk.h"
#include "server/types/topk/topk_value.h"

static void use_cms(void *cms, int position, struct bytes chunk) {
    if (cms_load_chunk(cms, position, chunk)) return;
    const struct cms_source sources[] = {{cms, position}, {cms, 1}};
    uint32_t count = cms_add(cms, BYTES_LITERAL("item"), chunk.len);
    if (cms_merge(cms, sources, ARRAY_COUNT(sources))) count *= (uint32_t)(position + 1);
    ASSERT(cms_count(cms, BYTES_LITERAL("item")) == count);
}

static void use_topk(void *topk, int position, struct bytes chunk) {
    if (topk_load_chunk(topk, position, chunk)) return;
    for (size_t i = 0; i < chunk.len && i < 16; i++) {
        size_t len = 0;
        char *expelled = topk_add(topk, bytes_of(chunk.data, i),
                                  (uint32_t)(chunk.data[i] * chunk.data[0]), &len);
        ASSERT(expelled == NULL || topk_has(topk, bytes_of(chunk.data, i)));
        mem_free(expelled);
    }
}

static void check_estimates(const struct tdigest *tdigest, double value) {
    struct tdigest_ranks ranks;
    tdigest_ranks_init(&ranks, tdigest);
    double rank = tdigest_rank_of(&ranks, value);
    double estimate = tdigest_value_at(&ranks, rank);
    ASSERT(rank >= 0 && rank <= (double)tdigest->weight);
    ASSERT(estimate >= tdigest->summary.min && estimate <= tdigest->summary.max);
    ASSERT(isfinite(tdigest_trimmed_mean(tdigest, 0.1, 0.9)));
    tdigest_ranks_deinit(&ranks);
}

static void use_tdigest(void *value, int position, struct bytes chunk) {
    struct tdigest *tdigest = value;
    size_t cut = sizeof(tdigest->summary);
    if (chunk.len > cut &&
        tdigest_load_chunk(tdigest, bytes_of(chunk.data, cut), bytes_from(chunk, cut)))
        return;
    for (size_t i = 0; i + sizeof(double) <= chunk.len && i < 64; i++) {
        double number;
        memcpy(&number, chunk.data + i, sizeof(number));
        if (isfinite(number) && tdigest->weight < TDIGEST_WEIGHT_MAX)
            tdigest_add(tdigest, &number, 1);
    }
    if (tdigest->count == 0) return;
    check_estimates(tdigest, position);
    struct tdigest *merged =
        tdigest_create_merged(1 + (uint32_t)chunk.len, (const struct tdigest *[]){tdigest}, 1);
    check_estimates(merged, position);
    tdigest_destroy(merged);
}

/* Wherever a loader gives up, skipping the rest ends where skipping the whole value does. */
static void check_skipping(struct rdb_reader *failed, struct bytes input) {
    struct rdb_reader reader;
    struct rdb_error refusal;
    rdb_reader_init_memory(&reader, input);
    if (rdb_skip_refused_module_value(failed, &refusal))
        ASSERT(rdb_skip_value(&reader, RDB_TYPE_MODULE) == STATUS_OK &&
               rdb_reader_offset(&reader) == rdb_reader_offset(failed));
    rdb_reader_deinit(&reader);
}

/* Advances `input` past the value. NULL: it is refused. */
static struct record *load(const struct data_type *type, struct bytes *input) {
    const struct data_type_options options = {0};
    const struct data_type_load_context context = {.options = &options};
    struct rdb_reader reader;
    struct record *record = NULL;
    rdb_reader_init_memory(&reader, *input);
    if (type->load(RDB_TYPE_MODULE, &reader, BYTES_LITERAL("key"), &context, &record) == STATUS_OK)
        *input = bytes_from(*input, rdb_reader_offset(&reader));
    else
        check_skipping(&reader, *input);
    rdb_reader_deinit(&reader);
    return record;
}

static struct digest digest_and_free(const struct data_type *type, struct record *record) {
    struct digest digest = {0};
    ASSERT(record != NULL);
    type->digest(record, &digest);
    type->destroy(record);
    record_free(record);
    return digest;
}

static void try_type(const struct data_type *type, struct bytes input,
                     void (*use)(void *value, int position, struct bytes chunk)) {
    struct record *record = load(type, &input);
    if (record == NULL) return;
    if (input.len > 0) use(record_pointer(record), input.data[0] + INT8_MIN, bytes_from(input, 1));
    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    for (struct save_walk walk = {0}; !type->save_step(record, &walk, &writer, 1);)
        continue;
    struct bytes saved = buffer_view(&writer.buffer);
    struct digest before = digest_and_free(type, record);
    struct digest after = digest_and_free(type, load(type, &saved));
    ASSERT(saved.len == 0 && memcmp(&before, &after, sizeof(before)) == 0);
    rdb_writer_deinit(&writer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    try_type(&cms_type, bytes_of(data, size), use_cms);
    try_type(&topk_type, bytes_of(data, size), use_topk);
    try_type(&tdigest_type, bytes_of(data, size), use_tdigest);
    return 0;
}

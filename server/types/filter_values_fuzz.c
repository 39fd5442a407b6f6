/* Bloom and cuckoo filters from anybody. One that is accepted must take chunks and items, and be the
 * same after it is saved and loaded.
 *
 * Input: a byte of `enum mode`, a byte each for the offset and the length of a chunk, and a value of
 * an RDB file or a header of LOADCHUNK. */
#include "server/base/check.h"
#include "server/types/bloom/bloom.h"
#include "server/types/bloom/bloom_value.h"
#include "server/types/cuckoo/cuckoo.h"
#include "server/types/cuckoo/cuckoo_value.h"

enum mode { MODE_CUCKOO = 1, MODE_HEADER = 2 };
enum { PREFIX_BYTES = 3, BYTES_MAX = 1 << 16, ITEM_COUNT = 12 };

static struct record *load(const struct data_type *type, struct bytes value) {
    const struct data_type_options options = {0};
    const struct data_type_load_context context = {.options = &options};
    struct rdb_reader reader;
    struct record *record = NULL;
    rdb_reader_init_memory(&reader, value);
    enum status status =
        type->load(RDB_TYPE_MODULE, &reader, BYTES_LITERAL("key"), &context, &record);
    ASSERT((status == STATUS_OK) == (record != NULL));
    rdb_reader_deinit(&reader);
    return record;
}

static struct record *load_header(const struct data_type *type, struct bytes header) {
    bool is_bloom = type == &bloom_type;
    uint64_t bytes = is_bloom ? bloom_measure_header(header) : cuckoo_measure_header(header);
    if (bytes == 0 || bytes > BYTES_MAX) return NULL;
    void *filter =
        is_bloom ? (void *)bloom_create_from_header(header) : cuckoo_create_from_header(header);
    return record_create_pointer(
        &(struct record_spec){.type = type->code, .key = BYTES_LITERAL("key")}, filter);
}

static void use_bloom(struct bloom *filter, uint8_t item) {
    struct bloom_hash hash = bloom_hash_item(filter, bytes_of(&item, 1));
    struct bloom_layer layer;
    if (bloom_contains(filter, hash)) return;
    if (bloom_is_full(filter) &&
        (!bloom_plan_next_layer(filter, &layer) || layer.bit_count > BYTES_MAX ||
         !bloom_append_layer(filter, &layer)))
        return;
    bloom_add(filter, hash);
    ASSERT(bloom_contains(filter, hash));
}

static void use_cuckoo(struct cuckoo *filter, uint8_t item) {
    struct cuckoo_hash hash = cuckoo_hash_item(bytes_of(&item, 1));
    uint64_t steps = 0;
    while (!cuckoo_add(filter, hash, &steps)) {
        uint64_t len = cuckoo_next_table_len(filter);
        if (len == 0 || len > BYTES_MAX || !filter_chain_append(&filter->chain, len)) return;
    }
    if (item == ITEM_COUNT / 2) cuckoo_compact(filter);
    ASSERT(cuckoo_count(filter, hash) > 0);
    if (item % 4 == 3) ASSERT(cuckoo_delete(filter, hash));
}

static struct digest digest_and_free(const struct data_type *type, struct record *record) {
    struct digest digest = {0};
    ASSERT(record != NULL);
    type->digest(record, &digest);
    type->destroy(record);
    record_free(record);
    return digest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size < PREFIX_BYTES) return 0;
    const struct data_type *type = (data[0] & MODE_CUCKOO) != 0 ? &cuckoo_type : &bloom_type;
    struct bytes input = bytes_from(bytes_of(data, size), PREFIX_BYTES);
    struct record *record =
        (data[0] & MODE_HEADER) != 0 ? load_header(type, input) : load(type, input);
    if (record == NULL) return 0;

    void *filter = record_pointer(record);
    struct bytes chunk = bytes_of(data, 1 + data[2] % size);
    bool fits = chunk.len <= filter_chain_view(filter, data[1]).len;
    ASSERT(filter_chain_write(filter, data[1], chunk) == fits);
    for (unsigned item = 0; item < ITEM_COUNT; item++) {
        if (type == &bloom_type) use_bloom(filter, (uint8_t)item);
        if (type == &cuckoo_type) use_cuckoo(filter, (uint8_t)item);
    }

    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    for (struct save_walk walk = {0}; !type->save_step(record, &walk, &writer, 1);)
        continue;
    struct digest saved = digest_and_free(type, record);
    struct digest loaded = digest_and_free(type, load(type, buffer_view(&writer.buffer)));
    ASSERT(memcmp(&saved, &loaded, sizeof(saved)) == 0);
    rdb_writer_deinit(&writer);
    return 0;
}

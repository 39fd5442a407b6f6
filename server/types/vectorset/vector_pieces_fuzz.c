/* Payloads of VRESTORE from anybody. A set that they build must load again after it is saved.
 *
 * Input: pieces, each after one byte with its length. */
#include "server/base/check.h"
#include "server/rdb/rdb_reader.h"
#include "server/rdb/rdb_writer.h"
#include "server/types/vectorset/vectorset_internal.h"

static void release(struct record *record) {
    vectorset_type.destroy(record);
    record_free(record);
}

static void save_and_load(const struct record *record,
                          const struct data_type_load_context *context) {
    struct rdb_writer writer;
    struct rdb_reader reader;
    struct record *loaded = NULL;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    vectorset_type.save(record, &writer);
    rdb_reader_init_memory(&reader, buffer_view(&writer.buffer));
    ASSERT(vectorset_type.load(RDB_TYPE_MODULE, &reader, record_key(record), context, &loaded) ==
           STATUS_OK);
    release(loaded);
    rdb_reader_deinit(&reader);
    rdb_writer_deinit(&writer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct data_type_options options = {0};
    const struct data_type_load_context context = {.options = &options, .hash_seed = 7};
    const struct bytes key = BYTES_LITERAL("key");
    struct vectorset *set = NULL;
    for (size_t at = 0; at < size && data[at] < size - at; at += 1u + data[at]) {
        struct vectorset *added =
            vectorset_add_piece(set, key, bytes_of(data + at + 1, data[at]), &context);
        if (added != NULL) set = added;
    }
    if (set == NULL) return 0;
    struct record *record = vectorset_record_create(key, set);
    save_and_load(record, &context);
    release(record);
    return 0;
}

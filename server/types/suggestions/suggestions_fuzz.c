/* Loads any bytes as a suggestion dictionary. Each text of one that loads must be its own completion. */
#include "server/base/check.h"
#include "server/rdb/rdb_module.h"
#include "server/types/suggestions/lexicon.h"
#include "server/types/suggestions/suggestions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void take_apart(struct lexicon *lexicon) {
    while (lexicon_count(lexicon) > 0) {
        struct completion best[3];
        struct bytes text = suggestion_text(lexicon_at(lexicon, lexicon_count(lexicon) / 2));
        ASSERT(lexicon_complete(lexicon, text, true, ARRAY_COUNT(best), best) > 0);
        ASSERT(lexicon_remove(lexicon, text));
    }
    ASSERT(lexicon->item_bytes == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct rdb_writer value;
    struct rdb_reader reader;
    struct record *record = NULL;
    if (size == 0) return 0;
    rdb_writer_init(&value, &(struct rdb_writer_options){0});
    rdb_write_module_begin(&value, suggestions_type.name, data[0] % 3);
    rdb_write_raw(&value, bytes_of(data + 1, size - 1));
    rdb_reader_init_memory(&reader, buffer_view(&value.buffer));
    if (suggestions_type.load(RDB_TYPE_MODULE, &reader, BYTES_LITERAL("key"), NULL, &record) ==
            STATUS_OK &&
        record != NULL) {
        take_apart(record_pointer(record));
        suggestions_type.destroy(record);
        record_free(record);
    }
    rdb_reader_deinit(&reader);
    rdb_writer_deinit(&value);
    return 0;
}

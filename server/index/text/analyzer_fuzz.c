/* Any bytes, as values of any type and language, can be indexed and leave nothing behind. */
#include "server/base/check.h"
#include "server/index/fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void put(struct fixture *fixture, struct bytes value) {
    analyzer_begin(fixture->analyzer, fixture->schema, &fixture->head);
    for (size_t i = 0; i < fixture->schema->field_count; i++) {
        const char *reason = analyzer_add(fixture->analyzer, i, value);
        ASSERT(reason == NULL || (fixture->schema->fields[i].type & (FIELD_NUMERIC | FIELD_GEO)));
    }
    struct index_document *document = analyzer_finish(fixture->analyzer);
    index_put(fixture->index, document);
    index_document_destroy(document);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct fixture fixture =
        fixture_open("SCHEMA t TEXT INDEXEMPTY SORTABLE g TAG INDEXEMPTY n NUMERIC p GEO");
    fixture.head.language = (unsigned)(size % SCHEMA_LANGUAGE_COUNT);
    put(&fixture, bytes_of(data, size));
    uint64_t digest = index_digest(fixture.index);
    put(&fixture, bytes_of(data, size / 2));
    put(&fixture, bytes_of(data, size));
    ASSERT(index_digest(fixture.index) == digest);
    ASSERT(index_remove(fixture.index, fixture.head.key));
    ASSERT(index_info(fixture.index).total_bytes == 0);
    fixture_close(&fixture);
    return 0;
}

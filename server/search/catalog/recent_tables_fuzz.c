/* The input is another node's answer to a read, and also the digests of its request. */
#include "server/search/catalog/recent_tables.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    // The fuzzer finds the digest 0 at once.
    struct recent_tables recent = {.count = 1};
    struct definitions *base = &recent.items[0].table;
    for (uint8_t name = 'a'; name <= (uint8_t)'z'; name++)
        definitions_drop(base, 0, bytes_of(&name, 1), name);
    const uint64_t digest = definitions_summarize(base).digest;

    struct definitions table = {0};
    if (!recent_tables_decode(&recent, bytes_of(data, size), &table)) ASSERT(table.count == 0);
    definitions_deinit(&table);

    struct buffer answer = {0};
    recent_tables_encode(&recent, base, bytes_of(data, size), &answer);
    ASSERT(recent_tables_decode(&recent, buffer_view(&answer), &table));
    ASSERT(definitions_summarize(&table).digest == digest);
    buffer_deinit(&answer);
    definitions_deinit(&table);
    recent_tables_deinit(&recent);
    return 0;
}

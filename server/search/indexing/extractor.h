/* Reads a hash or a JSON value as a document of an index.
 *
 * An extractor holds the parsed paths and the FILTER of one schema. It never changes, so threads
 * share it.
 */
#pragma once

#include "server/index/text/analyzer.h"
#include "server/keyspace/field_reader.h"
#include "server/keyspace/keyspace.h"

/* As a time: nothing counts as expired. */
#define BEFORE_ALL_EXPIRY INT64_MIN

struct extractor;

/* The type of the schema's documents. */
const struct data_type *schema_data_type(const struct schema *schema,
                                         const struct databases *databases);

/* Keeps a reference to the schema. */
struct extractor *extractor_create(const struct schema *schema, const struct data_type *type);
void extractor_destroy(struct extractor *extractor);

/* With neither a document nor a failure, the key does not belong into the index. */
struct extraction {
    struct index_document *document; /* The caller owns it. */
    const char *failure;             /* A constant text. */
    size_t failed_field;             /* Its position in the schema. */
};

/* Reads the record as of `now_ms`. The document's expiry time is when it must be read again, since the
 * key or a field expires then. `record` may be NULL, or of any type. The key's slot is locked. */
struct extraction extractor_read(const struct extractor *extractor, struct analyzer *analyzer,
                                 const struct key *key, const struct record *record,
                                 int64_t now_ms);

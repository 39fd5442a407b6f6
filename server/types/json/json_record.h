/* A document in the keyspace. A packed root is the record's payload. */
#pragma once

#include "server/types/json/json.h"
#include "server/types/json/json_value.h"

enum { JSON_ENCODING_PACKED, JSON_ENCODING_TREE };

/* What a record with JSON_ENCODING_TREE points to. */
struct json_document {
    struct cow_reader *readers;
    uint8_t root[JSON_TREE_SIZE];
};

extern const struct field_reader json_field_reader;

/* NULL for a packed root. */
static inline struct json_document *json_record_document(const struct record *record) {
    return record_encoding(record) == JSON_ENCODING_TREE ? record_pointer(record) : NULL;
}

static inline struct json *json_record_root(const struct record *record) {
    struct json_document *document = json_record_document(record);
    return (struct json *)(document != NULL ? document->root : record_payload(record));
}

/* Takes the root. `deadline_ms` 0: the key does not expire. */
struct record *json_record_create(struct bytes key, const struct json *root, int64_t deadline_ms);

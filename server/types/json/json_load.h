/* Reads a document in each of its RDB encodings (docs/internals/spec/json.md). */
#pragma once

#include "server/rdb/rdb_reader.h"
#include "server/types/json/json_builder.h"

#define JSON_TYPE_NAME "ReJSON-RL"

enum { JSON_RDB_TREE = 0, JSON_RDB_TEXT_AND_INDEX = 2, JSON_RDB_TEXT = 3, JSON_RDB_CBOR = 4 };

/* Adds the value of a module at the reader to the builder. A failure is also the reader's. */
MUST_USE enum status json_load(struct json_builder *builder, struct rdb_reader *reader);

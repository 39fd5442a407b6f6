/* Finds the type that loads an encoded value. */
#pragma once

#include "server/keyspace/data_type.h"

struct databases;

/* The first type that loads this RDB type, or NULL. */
const struct data_type *loader_of_rdb_type(const struct databases *databases, uint8_t rdb_type);

/* The same for the value at the reader, which stays there: types of modules differ only in the value's
 * id. NULL: the reader has failed. */
const struct data_type *loader_of_value(const struct databases *databases, uint8_t rdb_type,
                                        struct rdb_reader *reader);

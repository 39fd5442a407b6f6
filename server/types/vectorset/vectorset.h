/* Vector sets: elements that have a vector each, and perhaps attributes, found by how similar their
 * vectors are to another one. As in Redis 8.0, whose dumps they read and write (adr/0042,
 * docs/internals/spec/vector-sets.md).
 *
 * A set is a graph of vectors (graph.h) and a table of the elements' names. All its vectors have the
 * same form and the same number of dimensions. With a *projection* the vectors of clients have more
 * (or fewer) dimensions than those that are stored.
 */
#pragma once

#include "server/command/command.h"
#include "server/keyspace/data_type.h"

#define RECORD_VECTORSET RECORD_CODE(5) /* Modules' values have this code in DEBUG DIGEST. */

extern const struct data_type vectorset_type;
extern const struct command vectorset_commands[];

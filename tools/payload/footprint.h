/* What the keys of an RDB file need of a server: their types, and an estimate of their memory.
 *
 * The estimate has no model of the encodings. It loads a sample of the values with the server's own code, measures
 * what they allocate, and scales that to the other keys of the same type and a similar length.
 */
#pragma once

#include "server/rdb/rdb_module.h"
#include "tools/payload/rdb_keys.h"

enum { FOOTPRINT_KEYSPACE_BYTES = 20 }; /* For each key, beside what MEMORY USAGE counts. */

#define FOOTPRINT_TIMED_HASH "hash with field expiry"

/* Returns what TYPE says of a hash, an array or a module's value, or FOOTPRINT_TIMED_HASH. The text is
 * empty for the other types, which every server has. It may be in `room`. */
const char *footprint_type(const struct rdb_keys_item *item, char room[RDB_MODULE_NAME_SIZE]);

struct footprint;

/* The estimate starts with Dunlin's default options. Use it on one thread. */
struct footprint *footprint_create(void);
void footprint_destroy(struct footprint *footprint); /* NULL is fine. */

/* Sets an option that chooses encodings, such as hash-max-listpack-entries. False: Dunlin has no such option,
 * or refuses the value. */
bool footprint_set_option(struct footprint *footprint, struct bytes name, struct bytes value);

/* The bytes that the key takes in Dunlin without compress-values. O(n) for a key of the sample, else O(1). */
uint64_t footprint_of_key(struct footprint *footprint, const struct rdb_keys_item *item);

/* The part of these bytes that the keys took on the server that wrote the file. It is well below 1 if that
 * server compressed them, and 1 if it is unknown. Reads the whole file. */
double footprint_compression_of_file(const char *path);

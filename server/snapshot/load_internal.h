/* Loading on all cores: what the files load*.c share.
 *
 * One thread reads the file, finds where each key begins and ends, and gathers the encoded keys in
 * batches. A crew of threads decodes the batches and stores the keys. When the crew is busy, the
 * reader decodes batches, too; on one core it does everything itself. It also loads values that are
 * too large to be held in one piece.
 */
#pragma once

#include "server/keyspace/keyspace.h"
#include "server/rdb/rdb_reader.h"
#include "server/snapshot/snapshot_internal.h"

/* Settings of the load, shared by all threads. */
struct load_context {
    struct load_gaps *gaps;
    struct databases *into;
    struct module_data *modules;
    struct data_type_load_context values;
    const struct data_type *types[256]; /* By RDB type; NULL: this build can't load it. */
    /* Not NULL under a memory limit: the file may hold more than fits uncompressed. */
    const struct command_modules *compressing;
    uint64_t memory_max_bytes;        /* The container's limit; 0: none. */
    bool (*has_memory)(size_t bytes); /* For the readers; may be NULL. */
    uint64_t
        growth_step_bytes; /* A value is compressed whenever it has grown so much; 0: at its end. */
    bool drops_expired;
    int64_t now_ms;
};

/* A key's attributes in the file, besides name and value. */
struct load_attributes {
    struct keyspace *keyspace;
    int64_t expires_at_ms;
    uint32_t access;
    uint8_t rdb_type; /* A type that can be loaded. */
    bool has_expiry;
    /* Loaded although expired, so that it is deleted later with an effect for replicas. */
    bool leaves_expired;
};

/* A key's name and value, encoded as in the file, in the chunk of their batch. */
struct raw_key {
    struct bytes raw;
    uint64_t offset; /* Offset of `raw` in the file. */
    struct load_attributes attributes;
};

struct load_batch {
    struct load_batch *next;
    uint8_t *chunk; /* Owned; NULL: the chunk is the reader's. */
    struct raw_key *keys;
    uint32_t count;
    uint32_t cap;
};

/* What one thread has loaded, and its first failure. */
struct load_tally {
    uint64_t keys;
    uint64_t expired;
    struct rdb_error error;
};

/* Reads the value of a key and stores the key. `offset`: file offset of the reader's first byte.
 * False: the error is in the tally. */
bool load_value(const struct load_context *context, const struct load_attributes *attributes,
                const struct key *key, struct rdb_reader *reader, uint64_t offset,
                struct load_tally *tally);

/* Decodes a batch and stores its keys. `reader` reads from memory and is used again for every
 * batch. */
bool load_keys(const struct load_context *context, const struct load_batch *batch,
               struct rdb_reader *reader, struct load_tally *tally);

struct load_crew;

/* Creates a crew with a thread for each core but the reader's. The threads start with the first
 * batch. */
struct load_crew *load_crew_create(const struct load_context *context);

/* Returns an empty batch to fill. When enough batches are waiting, decodes one first. */
struct load_batch *load_crew_batch(struct load_crew *crew);
void load_crew_submit_take(struct load_crew *crew, struct load_batch *batch);

/* True after a failure: reading on is useless. Any thread. */
bool load_crew_has_failed(const struct load_crew *crew);

/* Decodes the rest, waits for all threads and ends them. Adds up what they did; the tally has the
 * failure that comes first in the file. */
void load_crew_destroy(struct load_crew *crew, struct load_tally *out);

/* Starts only as many threads as fit into the memory that the data will leave. */
void load_crew_limit_memory(struct load_crew *crew, uint64_t spare_bytes);

/* -- load_gaps.c -- */

struct load_gaps {
    pthread_mutex_t lock;   /* Other threads add no keys while one defragments. */
    uint64_t lasting_bytes; /* Fragmentation that a walk could not recover. */
};

/* Does nothing while `coming_bytes` fit well. No slot is locked. */
void load_close_gaps(const struct load_context *context, uint64_t coming_bytes);

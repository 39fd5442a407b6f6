/* A sample of keys of a bounded size, from which patterns and their usage are estimated.
 *
 * The sample keeps all keys until it is full. From then on each key has a chance to stay that is
 * proportional to its bytes, but not below a common minimum. So large keys are all counted, and the
 * number of small keys is still estimated well. A key that stays stands for those that were dropped
 * (the Horvitz-Thompson estimator), which also gives the variance.
 */
#pragma once

#include "server/patterns/patterns.h"

enum {
    KEY_SAMPLE_NAME_MAX = 256, /* Only so much of a name decides its pattern. */
    KEY_SAMPLE_CAP_MIN = 256,
    /* About the most memory that a place of the sample needs, the inference included. */
    KEY_SAMPLE_BYTES_PER_KEY = 256,
    KEY_IDLE_SECONDS = 3600,
    KEY_CERTAIN_BYTES = 256 << 10, /* A caller offers larger keys wherever they lie. */
};

enum key_use {
    KEY_USE_UNKNOWN,
    KEY_USE_RECENT,
    KEY_USE_IDLE, /* Not used for KEY_IDLE_SECONDS. */
};

struct offered_key {
    struct bytes name;
    uint32_t db;
    uint64_t bytes;
    bool has_ttl;
    enum key_use use;
    /* It was offered for certain, and not because it lies in the part of the keys that was visited. */
    bool is_certain;
};

struct key_sample;

/* `cap` is at least KEY_SAMPLE_CAP_MIN. The same seed and keys give the same result. */
struct key_sample *key_sample_create(uint32_t cap, uint64_t seed);
void key_sample_destroy(struct key_sample *sample); /* NULL is fine. */

/* Some tens of nanoseconds, unless the sample is full. */
void key_sample_offer(struct key_sample *sample, const struct offered_key *key);

/* Whether the next `count` offers are sure to be fast. If not, a caller that is about to take a lock
 * calls key_sample_thin first, which takes about a millisecond and frees a quarter of the places. */
bool key_sample_has_space(const struct key_sample *sample, uint32_t count);
void key_sample_thin(struct key_sample *sample);

/* Adds command time that was spent on a key; its `bytes` are 0 if it does not exist. The key's memory
 * counts only if the sample has no other key of its pattern. The caller bounds the calls. */
void key_sample_add_time(struct key_sample *sample, const struct offered_key *key, double time);

/* Lets a thread rest during long work. */
struct pattern_pause {
    void (*call)(void *arg); /* May be NULL. */
    void *arg;
};

/* Fills the empty `out` with the finished list of the patterns that have keys. `visited` is the part of all keys that was offered,
 * above 0 and at most 1. About a microsecond for each key of the sample. */
void key_sample_estimate(const struct key_sample *sample, double visited,
                         struct pattern_pause pause, struct pattern_list *out);

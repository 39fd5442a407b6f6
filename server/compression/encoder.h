/* Compresses pieces with the current dictionary, and replaces that when the data drifts.
 *
 * The beginnings of the pieces are kept as samples. Each megabyte of samples is a *window*, of which
 * every eighth sample is held out of training and used to measure. When a window compresses a tenth
 * better or worse than the one that the dictionary was trained on, a new dictionary is trained. It
 * becomes the current one if it is clearly better. Old dictionaries stay until their last value goes.
 *
 * For one thread at a time, which holds no slot: training takes some tenths of a second. A process has one
 * encoder at a time.
 */
#pragma once

#include <pthread.h>

#include "server/base/buffer.h"

enum { ENCODER_LEVEL = 3, ENCODER_LEN_MIN = 64 };

struct encoder;

struct encoder *encoder_create(void);
void encoder_destroy(struct encoder *encoder); /* Dictionaries that are in use stay. */

/* False for what is too short or too long, or looks random. Reads 96 bytes at most. */
bool encoder_may_gain(struct bytes original);

/* The longest stored form that is worth keeping instead of `len` bytes. */
size_t encoder_worthwhile_len(size_t len);

/* Appends the stored form (structs/compressed.h), unless that would be longer than `max_len`. */
bool encoder_compress(struct encoder *encoder, struct bytes original, size_t max_len,
                      struct buffer *out);

/* The same for a plain piece, which becomes a sample. After many failures in a row with pieces of
 * about this length, most are not tried. */
bool encoder_try(struct encoder *encoder, struct bytes original, struct buffer *out);

/* The same for threads that share the encoder under `lock`, which is released while zstd works. Meanwhile
 * the others may call only this function, encoder_is_due, encoder_adapt and encoder_dictionary. */
bool encoder_try_shared(struct encoder *encoder, pthread_mutex_t *lock, struct bytes original,
                        struct buffer *out);

/* The window is full, or with `is_last` has enough samples, and the pause after a training is over. */
bool encoder_is_due(const struct encoder *encoder, bool is_last, uint64_t monotonic_ms);

/* Judges the window if that is due. True when there is a new current dictionary. */
bool encoder_adapt(struct encoder *encoder, bool is_last, uint64_t monotonic_ms);

unsigned encoder_dictionary(const struct encoder *encoder);

/* The dictionaries whose values should move to the current one, as bits by number: those that save
 * less than they cost, and the least used one when numbers get short. */
uint32_t encoder_unwanted(const struct encoder *encoder);

/* Drops the dictionaries that no value uses; the current one only with `is_idle`. That also frees
 * the memory for compressing. */
void encoder_tidy(struct encoder *encoder, bool is_idle);

/* Redis's compressed chunk: Gorilla (Pelkonen and others, 2015) with other widths, and the lowest bit
 * first (docs/internals/spec/time-series.md). Only files and payloads have it. */
#pragma once

#include "server/types/timeseries/core/block.h"

enum { GORILLA_SAMPLE_BITS_MAX = 6 + 64 + 2 + 5 + 6 + 64 };

/* The state after a sample, which is the same for the writer and for a reader. */
struct gorilla {
    uint64_t bit_count;
    uint64_t time;
    uint64_t gap;
    uint64_t value_bits;
    unsigned leading;
    unsigned trailing;
};

/* The first sample takes no bits. */
static inline struct gorilla gorilla_begin(struct sample first) {
    return (struct gorilla){.time = first.time,
                            .value_bits = bits_of_double(first.value),
                            .leading = 32,
                            .trailing = 32};
}

/* `words` has room for the sample and one more word. The first word begins as 0. */
void gorilla_write(struct gorilla *state, uint64_t *words, struct sample sample);

/* `in` may be any bytes. False: they end too early, or are no sample. */
bool gorilla_read(struct gorilla *state, struct bytes in, struct sample *out);

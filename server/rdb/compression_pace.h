/* Decides whether strings that are sent over a connection are compressed with LZF (adr/0286). No IO.
 *
 * Compression saves time only if the receiver takes bytes more slowly than the sender can compress them.
 * A transfer begins compressed. Once the receiver has kept up for `proof_bytes`, which must be more
 * than the sockets can buffer, it continues plain. If plain output then proves slower than compressed
 * output was, the transfer returns to compression, and the next proof is four times as long.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum compression_policy { COMPRESS_NEVER, COMPRESS_ALWAYS, COMPRESS_WHILE_LINK_IS_SLOW };

enum { COMPRESSION_PACE_PLAIN_US = 250000 }; /* The rate of plain output is measured for so long. */

struct compression_progress {
    uint64_t now_us;      /* Monotonic. */
    uint64_t wire_bytes;  /* Produced since the beginning, */
    uint64_t saved_bytes; /* and what compression has saved. */
    bool is_backlogged;   /* Much of the output is waiting for the receiver. */
};

struct compression_pace {
    enum compression_policy policy;
    bool is_compressing;
    uint64_t proof_bytes;
    /* Where the current measurement began. `is_backlogged` covers all of it. */
    struct compression_progress since;
    double compressed_bytes_per_us; /* Of plain data, during the last proof. */
};

struct compression_pace compression_pace_begin(enum compression_policy policy, uint64_t proof_bytes,
                                               uint64_t now_us);

/* Call it after each piece of output. Returns whether the following strings should be compressed. */
bool compression_pace_update(struct compression_pace *pace, struct compression_progress progress);

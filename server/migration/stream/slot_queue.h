/* Requests on their way to the target of a slot move.
 *
 * They are kept in chunks, so a long queue is never copied. The queue adds SELECTs by itself. Its
 * memory is charged to LEDGER_SLOT_MOVES. An all-zero struct is empty. Not thread safe.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

/* Whole requests. */
struct slot_chunk {
    struct slot_chunk *next;
    size_t len;
    size_t cap;
    uint32_t count;
    uint8_t data[];
};

struct slot_queue {
    struct slot_chunk *first;
    struct slot_chunk *last;
    size_t bytes; /* Allocated for the chunks. */
    bool has_selected;
    unsigned db; /* With has_selected: the database after the last request. */
};

void slot_queue_deinit(struct slot_queue *queue);

/* Appends `count` encoded requests that are to run in `db`. */
void slot_queue_add(struct slot_queue *queue, unsigned db, struct bytes requests, uint32_t count);

/* Moves all requests of `other` to the end of `queue`. O(1) */
void slot_queue_splice(struct slot_queue *queue, struct slot_queue *other);

/* Removes the oldest chunk, for slot_chunk_free. NULL: the queue is empty. */
struct slot_chunk *slot_queue_take(struct slot_queue *queue);
void slot_chunk_free(struct slot_chunk *chunk);

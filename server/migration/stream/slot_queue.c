#include "server/migration/stream/slot_queue.h"

#include <stdio.h>
#include <string.h>

#include "server/base/ledger.h"
#include "server/base/mem.h"

/* A long queue gets large chunks, which waste less. Longer requests get a chunk of their own size. */
enum { SMALL_CHUNK_BYTES = 8 << 10, LARGE_CHUNK_BYTES = 256 << 10, LONG_QUEUE_BYTES = 1 << 20 };

void slot_chunk_free(struct slot_chunk *chunk) {
    ledger_free(LEDGER_SLOT_MOVES, chunk);
}

struct slot_chunk *slot_queue_take(struct slot_queue *queue) {
    struct slot_chunk *chunk = queue->first;
    if (chunk == NULL) return NULL;
    queue->first = chunk->next;
    if (queue->first == NULL) queue->last = NULL;
    queue->bytes -= sizeof(*chunk) + chunk->cap;
    return chunk;
}

void slot_queue_deinit(struct slot_queue *queue) {
    while (queue->first != NULL)
        slot_chunk_free(slot_queue_take(queue));
}

void slot_queue_splice(struct slot_queue *queue, struct slot_queue *other) {
    if (other->first == NULL) return;
    *(queue->last == NULL ? &queue->first : &queue->last->next) = other->first;
    queue->last = other->last;
    queue->bytes += other->bytes;
    queue->has_selected = other->has_selected;
    queue->db = other->db;
    *other = (struct slot_queue){0};
}

static void add_chunk(struct slot_queue *queue, size_t len) {
    size_t size = sizeof(struct slot_chunk) + len;
    size_t least = queue->bytes < LONG_QUEUE_BYTES ? SMALL_CHUNK_BYTES : LARGE_CHUNK_BYTES;
    size = mem_good_size(size < least ? least : size);
    struct slot_chunk *chunk = ledger_alloc(LEDGER_SLOT_MOVES, size);
    *chunk = (struct slot_chunk){.cap = size - sizeof(*chunk)};
    *(queue->last == NULL ? &queue->first : &queue->last->next) = chunk;
    queue->last = chunk;
    queue->bytes += size;
}

static void append(struct slot_queue *queue, struct bytes requests, uint32_t count) {
    if (queue->last == NULL || queue->last->cap - queue->last->len < requests.len)
        add_chunk(queue, requests.len);
    struct slot_chunk *chunk = queue->last;
    memcpy(chunk->data + chunk->len, requests.data, requests.len);
    chunk->len += requests.len;
    chunk->count += count;
}

static void select_database(struct slot_queue *queue, unsigned db) {
    char digits[16];
    char request[64];
    int digit_count = snprintf(digits, sizeof(digits), "%u", db);
    snprintf(request, sizeof(request), "*2\r\n$6\r\nSELECT\r\n$%d\r\n%s\r\n", digit_count, digits);
    append(queue, bytes_of_text(request), 1);
    queue->has_selected = true;
    queue->db = db;
}

void slot_queue_add(struct slot_queue *queue, unsigned db, struct bytes requests, uint32_t count) {
    if (count == 0) return;
    if (!queue->has_selected || queue->db != db) select_database(queue, db);
    append(queue, requests, count);
}

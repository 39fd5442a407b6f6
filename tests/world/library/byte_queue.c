#include "tests/world/library/byte_queue.h"

#include <string.h>

#include "tests/world/library/world.h"

void byte_queue_append(struct byte_queue *queue, const char *data, size_t len) {
    while (len > 0) {
        if (queue->last == NULL || queue->end == CHUNK_BYTES) {
            struct chunk *chunk = POOL_TAKE(world->tcp.chunks, "bytes in its sockets");
            chunk->next = NULL;
            *(queue->last == NULL ? &queue->first : &queue->last->next) = chunk;
            queue->last = chunk;
            queue->end = 0;
        }
        size_t size = smaller(len, CHUNK_BYTES - queue->end);
        memcpy(queue->last->bytes + queue->end, data, size);
        queue->end += size;
        data += size;
        len -= size;
    }
}

void byte_queue_copy(const struct byte_queue *queue, size_t skipped, char *out, size_t len) {
    size_t at = queue->begin + skipped;
    for (const struct chunk *chunk = queue->first; len > 0; chunk = chunk->next) {
        if (at >= CHUNK_BYTES) {
            at -= CHUNK_BYTES;
            continue;
        }
        size_t size = smaller(len, CHUNK_BYTES - at);
        memcpy(out, chunk->bytes + at, size);
        out += size;
        len -= size;
        at = 0;
    }
}

void byte_queue_drop(struct byte_queue *queue, size_t len) {
    while (len > 0 && queue->first != NULL) {
        struct chunk *chunk = queue->first;
        size_t available = (chunk == queue->last ? queue->end : CHUNK_BYTES) - queue->begin;
        if (len < available) {
            queue->begin += len;
            return;
        }
        len -= available;
        queue->first = chunk->next;
        queue->begin = 0;
        if (queue->first == NULL) queue->last = NULL;
        POOL_RETURN(world->tcp.chunks, chunk);
    }
}

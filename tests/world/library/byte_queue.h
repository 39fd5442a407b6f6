/* A queue of bytes in the shared memory. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { CHUNK_BYTES = 4096 - sizeof(void *), CHUNKS_MAX = 1 << 19 };

struct chunk {
    struct chunk *next;
    char bytes[CHUNK_BYTES];
};

/* Zero is an empty queue. */
struct byte_queue {
    struct chunk *first;
    struct chunk *last;
    size_t begin; /* In the first chunk. */
    size_t end;   /* In the last chunk. */
};

void byte_queue_append(struct byte_queue *queue, const char *data, size_t len);
/* The queue must hold `skipped` + `len` bytes. */
void byte_queue_copy(const struct byte_queue *queue, size_t skipped, char *out, size_t len);
/* Removes at most `len` bytes from the front. */
void byte_queue_drop(struct byte_queue *queue, size_t len);

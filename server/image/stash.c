#include "server/image/stash.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/mem_watch.h"
#include "server/base/spill_file.h"
#include "server/base/thread.h"

enum { CHUNK_BYTES = SPILL_BLOCK_BYTES };

struct stash_chunk {
    struct stash_chunk *next_of_tail; /* Set once the chunk is full. */
    struct stash_chunk *next;         /* In one of the stash's lists. */
    struct stash_chunk **link;
    uint8_t *data; /* NULL: it is only in the file. */
    struct spill_block block;
    bool is_in_file;
    size_t read_bytes;
    unsigned users; /* Threads that copy from it without the lock. */
};

struct stash {
    enum ledger_account account;
    _Atomic size_t limit_bytes; /* These four change under the lock. */
    _Atomic size_t memory_bytes;
    _Atomic uint64_t over_since_ms;
    _Atomic int error;
    struct spill_file file; /* Opened by the thread before any chunk is in it. */

    pthread_mutex_t lock; /* A leaf, for the chunks and all that follows. Never held for a copy. */
    pthread_cond_t has_work;
    struct stash_chunk *spillable; /* Full and in memory. Newest first: those are read last. */
    struct stash_chunk *others;
    struct buffer free_offsets; /* An offset for each gap in the file. */
    uint64_t file_bytes;
    pthread_t thread;
    bool has_thread;
    bool is_ending;
};

/* -- chunks; the lock is held -- */

static void unlist(const struct stash_chunk *chunk) {
    *chunk->link = chunk->next;
    if (chunk->next != NULL) chunk->next->link = chunk->link;
}

static void move_to(struct stash_chunk **list, struct stash_chunk *chunk) {
    if (chunk->link != NULL) unlist(chunk);
    chunk->next = *list;
    chunk->link = list;
    if (chunk->next != NULL) chunk->next->link = &chunk->next;
    *list = chunk;
}

static void note_excess(struct stash *stash) {
    if (stash->limit_bytes == 0 || stash->memory_bytes <= stash->limit_bytes) {
        stash->over_since_ms = 0;
    } else if (stash->over_since_ms == 0) {
        stash->over_since_ms = clock_monotonic_ms();
    }
}

/* The last user frees what is no longer needed. */
static void end_use(struct stash *stash, struct stash_chunk *chunk) {
    if (--chunk->users > 0) return;
    bool is_read = chunk->read_bytes == CHUNK_BYTES;
    bool is_in_file = chunk->is_in_file;
    if (chunk->data != NULL && (is_read || is_in_file)) {
        ledger_free(stash->account, chunk->data);
        chunk->data = NULL;
        stash->memory_bytes -= CHUNK_BYTES;
        note_excess(stash);
    }
    if (!is_read) return;
    if (is_in_file) buffer_append(&stash->free_offsets, &chunk->block.offset, sizeof(uint64_t));
    unlist(chunk);
    ledger_free(stash->account, chunk);
}

/* -- the file -- */

static bool should_spill(const struct stash *stash) {
    return stash->limit_bytes != 0 && stash->memory_bytes > stash->limit_bytes / 2 &&
           stash->spillable != NULL && stash->error == 0;
}

static uint64_t take_offset(struct stash *stash) {
    uint64_t offset = stash->file_bytes;
    if (stash->free_offsets.len == 0) {
        stash->file_bytes += CHUNK_BYTES;
    } else {
        stash->free_offsets.len -= sizeof(offset);
        memcpy(&offset, stash->free_offsets.data + stash->free_offsets.len, sizeof(offset));
    }
    return offset;
}

static bool write_chunk(struct stash *stash, struct stash_chunk *chunk) {
    if (stash->file.fd < 0) {
        if (!spill_file_open(&stash->file, AT_FDCWD)) return false;
        log_notice("A snapshot, slot move or script spills to a temporary file: the values of its "
                   "keys take too much memory");
    }
    return spill_file_write(&stash->file, &chunk->block, chunk->data);
}

static void spill_chunk(struct stash *stash) {
    struct stash_chunk *chunk = stash->spillable;
    chunk->block.offset = take_offset(stash);
    move_to(&stash->others, chunk);
    chunk->users++;
    pthread_mutex_unlock(&stash->lock);
    bool is_written = write_chunk(stash, chunk);
    int error = errno;
    pthread_mutex_lock(&stash->lock);
    if (is_written) {
        chunk->is_in_file = true;
    } else {
        stash->error = error;
    }
    end_use(stash, chunk);
}

static void *spill(void *arg) {
    struct stash *stash = arg;
    pthread_mutex_lock(&stash->lock);
    while (!stash->is_ending) {
        if (should_spill(stash)) {
            spill_chunk(stash);
        } else {
            pthread_cond_wait(&stash->has_work, &stash->lock);
        }
    }
    pthread_mutex_unlock(&stash->lock);
    return NULL;
}

static void apply_limit(struct stash *stash) {
    note_excess(stash);
    if (!should_spill(stash)) return;
    if (!stash->has_thread)
        stash->has_thread = thread_start(&stash->thread, "snapshot-spill", spill, stash);
    pthread_cond_signal(&stash->has_work);
}

/* -- life -- */

struct stash *stash_create(enum ledger_account account) {
    struct stash *stash = ledger_alloc_zero(account, sizeof(*stash));
    stash->account = account;
    stash->file.fd = -1;
    ledger_charge_buffer(account, &stash->free_offsets);
    mutex_init(&stash->lock, LOCK_LEAF);
    pthread_cond_init(&stash->has_work, NULL);
    return stash;
}

static void free_chunks(const struct stash *stash, struct stash_chunk *chunk) {
    while (chunk != NULL) {
        struct stash_chunk *next = chunk->next;
        ledger_free(stash->account, chunk->data);
        ledger_free(stash->account, chunk);
        chunk = next;
    }
}

void stash_destroy(struct stash *stash) {
    pthread_mutex_lock(&stash->lock);
    stash->is_ending = true;
    pthread_cond_signal(&stash->has_work);
    pthread_mutex_unlock(&stash->lock);
    if (stash->has_thread) pthread_join(stash->thread, NULL);
    spill_file_close(&stash->file);
    free_chunks(stash, stash->spillable);
    free_chunks(stash, stash->others);
    buffer_deinit(&stash->free_offsets);
    pthread_cond_destroy(&stash->has_work);
    pthread_mutex_destroy(&stash->lock);
    ledger_free(stash->account, stash);
}

void stash_set_limit(struct stash *stash, size_t bytes) {
    if (stash->limit_bytes == bytes) return;
    pthread_mutex_lock(&stash->lock);
    stash->limit_bytes = bytes;
    apply_limit(stash);
    pthread_mutex_unlock(&stash->lock);
}

struct stash_state stash_state(const struct stash *stash) {
    return (struct stash_state){stash->memory_bytes, stash->over_since_ms, stash->error};
}

/* -- bytes -- */

static void add_chunk(struct stash *stash, struct stash_tail *tail) {
    mem_watch_exempt(CHUNK_BYTES); // The stash's owner bounds it, and leaves the command its grant.
    struct stash_chunk *chunk = ledger_alloc(stash->account, sizeof(*chunk));
    *chunk = (struct stash_chunk){.data = ledger_alloc(stash->account, CHUNK_BYTES)};
    pthread_mutex_lock(&stash->lock);
    move_to(&stash->others, chunk);
    if (tail->chunk != NULL) {
        tail->chunk->next_of_tail = chunk;
        move_to(&stash->spillable, tail->chunk);
    }
    stash->memory_bytes += CHUNK_BYTES;
    apply_limit(stash);
    pthread_mutex_unlock(&stash->lock);
    *tail = (struct stash_tail){.chunk = chunk};
}

static size_t lower(size_t a, size_t b) {
    return a < b ? a : b;
}

/* A tail's chunk is never full, so it is neither spilled nor freed. */
struct stash_range stash_append(struct stash *stash, struct stash_tail *tail, struct bytes bytes) {
    if (bytes.len == 0) return (struct stash_range){0};
    if (tail->chunk == NULL) add_chunk(stash, tail);
    const struct stash_range range = {tail->chunk, tail->offset, bytes.len};
    while (bytes.len > 0) {
        size_t len = lower(bytes.len, CHUNK_BYTES - tail->offset);
        memcpy(tail->chunk->data + tail->offset, bytes.data, len);
        bytes = bytes_from(bytes, len);
        tail->offset += len;
        if (tail->offset == CHUNK_BYTES) add_chunk(stash, tail);
    }
    return range;
}

void stash_end_tail(struct stash *stash, struct stash_tail *tail) {
    struct stash_chunk *chunk = tail->chunk;
    if (chunk == NULL) return;
    memset(chunk->data + tail->offset, 0, CHUNK_BYTES - tail->offset);
    pthread_mutex_lock(&stash->lock);
    move_to(&stash->spillable, chunk);
    chunk->read_bytes += CHUNK_BYTES - tail->offset;
    chunk->users++;
    end_use(stash, chunk);
    pthread_mutex_unlock(&stash->lock);
    *tail = (struct stash_tail){0};
}

/* Reads `len` bytes of the range's first chunk. */
static bool read_chunk(struct stash *stash, struct stash_range *range, size_t len, uint8_t *to) {
    struct stash_chunk *chunk = range->chunk;
    pthread_mutex_lock(&stash->lock);
    chunk->users++;
    pthread_mutex_unlock(&stash->lock);
    if (chunk->data != NULL) {
        memcpy(to, chunk->data + range->offset, len);
    } else if (!spill_file_read(&stash->file, &chunk->block, range->offset, len, to)) {
        return false; // The chunk stays until the stash is destroyed.
    }
    pthread_mutex_lock(&stash->lock);
    range->len -= len;
    range->offset = (range->offset + len) % CHUNK_BYTES;
    if (range->offset == 0) range->chunk = chunk->next_of_tail;
    chunk->read_bytes += len;
    end_use(stash, chunk);
    pthread_mutex_unlock(&stash->lock);
    return true;
}

bool stash_read(struct stash *stash, struct stash_range *range, size_t max_bytes,
                struct buffer *out) {
    for (size_t left = lower(range->len, max_bytes); left > 0;) {
        size_t len = lower(left, CHUNK_BYTES - range->offset);
        if (!read_chunk(stash, range, len, buffer_reserve(out, len))) return false;
        out->len += len;
        left -= len;
    }
    return true;
}

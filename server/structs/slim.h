/* Slim records: the fields of a large hash and the members of a large sorted set (adr/0055).
 *
 * A slim record is a bare record (record.h) with a *tail* after its key. Only the collection knows
 * what the tail means and how long it is, so it passes that length to each function.
 *
 * The allocator's sizes are multiples of 16. Records of 24, 40 or 56 bytes would waste 8 each, so
 * two of them share one allocation: they are *twins*. A half that holds no record is *spare*. The
 * collection's pool lists the spare halves, and new records use them first. An allocation is freed
 * with its last record.
 *
 * Never pass a slim record to record_free, record_memory_used or a mem_ function. Not thread safe:
 * the lock of the collection covers its pool.
 */
#pragma once

#include "server/base/mem_mover.h"
#include "server/structs/record.h"

enum { SLIM_TWIN_SIZES = 3 };

/* All-zero: empty. It owns nothing and may be moved. */
struct slim_pool {
    struct slim_spare *spares[SLIM_TWIN_SIZES];
    /* Memory of its records and spare halves. The collection adds that of its other elements. */
    size_t bytes;
};

/* The key has at most RECORD_BARE_KEY_MAX bytes. The caller fills in the tail. Never NULL. */
MUST_USE struct record *slim_create(struct slim_pool *pool, struct bytes key, size_t tail_len);

/* `pool` may be NULL when all records of the pool are destroyed in a row, which is faster. */
void slim_destroy(struct slim_pool *pool, struct record *record, size_t tail_len);

/* The tail is not aligned. */
static inline uint8_t *slim_tail(const struct record *record) {
    struct bytes key = record_key(record);
    return (uint8_t *)(uintptr_t)key.data + key.len;
}

/* The room of such a record. A tail may change its length in place while this stays the same. */
static inline size_t slim_size(size_t key_len, size_t tail_len) {
    return (RECORD_BARE_HEADER_BYTES + key_len + tail_len + 7) & ~(size_t)7;
}

/* Bytes that the allocator holds for the record, including a spare half beside it. */
size_t slim_memory_used(const struct record *record, size_t tail_len);

/* -- moving (base/mem_mover.h) -- */

/* The other record in the same allocation, or NULL. */
struct record *slim_twin(const struct record *record, size_t tail_len);

/* True when the mover wants the allocation, or when the record is alone there and could fill a
 * spare half elsewhere. */
bool slim_should_move(const struct slim_pool *pool, const struct record *record, size_t tail_len,
                      struct mem_mover *mover);

/* Returns the record's new address. If it has a twin, that moves, too: the caller finds the
 * pointers to both before the call, and asks slim_twin again afterwards. */
MUST_USE struct record *slim_move(struct slim_pool *pool, struct record *record, size_t tail_len,
                                  struct mem_mover *mover);

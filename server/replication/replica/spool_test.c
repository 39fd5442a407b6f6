#include <fcntl.h>

#include <criterion/criterion.h>

#include "server/base/ledger.h"
#include "server/replication/replica/spool.h"

enum { MEMORY_MAX = 256 << 10, PIECE_MAX = 100000 };

static uint8_t byte_at(uint64_t position) {
    return (uint8_t)(position * 2654435761u >> 13);
}

static void put(struct spool *spool, uint64_t *position, size_t len) {
    uint8_t piece[PIECE_MAX];
    for (size_t i = 0; i < len; i++)
        piece[i] = byte_at((*position)++);
    spool_write(spool, bytes_of(piece, len), MEMORY_MAX);
}

static void take(struct spool *spool, uint64_t *position, size_t max) {
    struct buffer out = {0};
    size_t wrong = 0;
    cr_assert(spool_read(spool, max, &out));
    for (size_t i = 0; i < out.len; i++)
        wrong += out.data[i] != byte_at((*position)++);
    cr_assert_eq(wrong, 0);
    buffer_deinit(&out);
}

Test(spool, keeps_the_order_across_memory_and_file) {
    struct spool spool;
    uint64_t written = 0;
    uint64_t read = 0;
    size_t charged = ledger_bytes(LEDGER_REPLICATION);
    spool_init(&spool, AT_FDCWD);
    for (size_t i = 1; i <= 300; i++) {
        put(&spool, &written, i * 7919 % PIECE_MAX);
        take(&spool, &read, i * 104729 % (PIECE_MAX / 2));
        cr_assert(spool.memory_bytes <= MEMORY_MAX || spool.file_error != 0);
    }
    take(&spool, &read, SIZE_MAX);
    cr_assert(spool_is_empty(&spool) && read == written);
    cr_assert(spool.memory_bytes == 0 && spool.file_bytes == 0);
    spool_clear(&spool);
    cr_assert_eq(ledger_bytes(LEDGER_REPLICATION), charged);
}

Test(spool, is_full_but_loses_nothing_without_a_file) {
    struct spool spool;
    uint64_t written = 0;
    uint64_t read = 0;
    spool_init(&spool, -1);
    put(&spool, &written, PIECE_MAX);
    cr_assert_not(spool_is_full(&spool, MEMORY_MAX));
    put(&spool, &written, PIECE_MAX);
    put(&spool, &written, PIECE_MAX);
    cr_assert(spool_is_full(&spool, MEMORY_MAX));
    take(&spool, &read, SIZE_MAX);
    cr_assert_eq(read, written);
    cr_assert_not(spool_is_full(&spool, MEMORY_MAX));
    spool_clear(&spool);
}

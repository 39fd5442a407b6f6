#include "server/structs/slim.h"

#include "server/base/check.h"
#include "server/base/mem.h"

/* An allocation begins at a multiple of STEP and a twin's size is no such multiple. So the address
 * of a half says whether it is the first or the second. */
enum { STEP = 16 };

struct slim_spare {
    uint8_t mark; /* 0, where a record has RECORD_BARE. */
    struct slim_spare *next;
    struct slim_spare *previous;
};

static size_t size_of(const struct record *record, size_t tail_len) {
    return slim_size(record_key(record).len, tail_len);
}

static size_t list_index(size_t size) {
    return size / STEP - 1;
}

static bool is_twin_size(size_t size) {
    return size % STEP != 0 && size > STEP && list_index(size) < SLIM_TWIN_SIZES;
}

static bool is_second(const void *half) {
    return (uintptr_t)half % STEP != 0;
}

static void *other_half(const void *half, size_t size) {
    uint8_t *at = (uint8_t *)half;
    return is_second(half) ? at - size : at + size;
}

static void *allocation_of(const void *half, size_t size) {
    return is_second(half) ? other_half(half, size) : (void *)half;
}

static bool is_spare(const void *half) {
    return *(const uint8_t *)half == 0;
}

static void add_spare(struct slim_pool *pool, void *half, size_t size) {
    struct slim_spare *spare = half;
    spare->mark = 0;
    if (pool == NULL) return;
    struct slim_spare **first = &pool->spares[list_index(size)];
    spare->previous = NULL;
    spare->next = *first;
    if (*first != NULL) (*first)->previous = spare;
    *first = spare;
}

static void remove_spare(struct slim_pool *pool, const struct slim_spare *spare, size_t size) {
    if (spare->next != NULL) spare->next->previous = spare->previous;
    if (spare->previous != NULL) {
        spare->previous->next = spare->next;
    } else {
        pool->spares[list_index(size)] = spare->next;
    }
}

static void *take_half(struct slim_pool *pool, size_t size) {
    struct slim_spare *spare = pool->spares[list_index(size)];
    if (spare != NULL) {
        remove_spare(pool, spare, size);
        return spare;
    }
    uint8_t *both = mem_alloc(2 * size);
    ASSERT(!is_second(both));
    pool->bytes += 2 * size;
    add_spare(pool, both + size, size);
    return both;
}

struct record *slim_create(struct slim_pool *pool, struct bytes key, size_t tail_len) {
    size_t size = slim_size(key.len, tail_len);
    if (is_twin_size(size)) return record_init_bare(take_half(pool, size), key);
    void *block = mem_alloc(size);
    pool->bytes += record_block_size(block, size);
    return record_init_bare(block, key);
}

void slim_destroy(struct slim_pool *pool, struct record *record, size_t tail_len) {
    size_t size = size_of(record, tail_len);
    if (!is_twin_size(size)) {
        if (pool != NULL) pool->bytes -= record_block_size(record, size);
        mem_free(record);
    } else if (is_spare(other_half(record, size))) {
        if (pool != NULL) {
            remove_spare(pool, other_half(record, size), size);
            pool->bytes -= 2 * size;
        }
        mem_free(allocation_of(record, size));
    } else {
        add_spare(pool, record, size);
    }
}

size_t slim_memory_used(const struct record *record, size_t tail_len) {
    size_t size = size_of(record, tail_len);
    if (!is_twin_size(size)) return mem_usable_size(record);
    return is_spare(other_half(record, size)) ? 2 * size : size;
}

struct record *slim_twin(const struct record *record, size_t tail_len) {
    size_t size = size_of(record, tail_len);
    if (!is_twin_size(size) || is_spare(other_half(record, size))) return NULL;
    return other_half(record, size);
}

static bool can_fill_spare(const struct slim_pool *pool, const struct record *record, size_t size) {
    return is_spare(other_half(record, size)) && pool->spares[list_index(size)]->next != NULL;
}

bool slim_should_move(const struct slim_pool *pool, const struct record *record, size_t tail_len,
                      struct mem_mover *mover) {
    size_t size = size_of(record, tail_len);
    if (!is_twin_size(size)) return mem_mover_wants(mover, record);
    return mem_mover_wants(mover, allocation_of(record, size)) ||
           can_fill_spare(pool, record, size);
}

struct record *slim_move(struct slim_pool *pool, struct record *record, size_t tail_len,
                         struct mem_mover *mover) {
    size_t size = size_of(record, tail_len);
    if (!is_twin_size(size)) return mem_mover_move(mover, record);
    bool is_alone = is_spare(other_half(record, size));
    bool fills_spare = can_fill_spare(pool, record, size);
    if (is_alone) remove_spare(pool, other_half(record, size), size);
    if (fills_spare) {
        struct record *moved = memcpy(take_half(pool, size), record, size);
        mem_free(allocation_of(record, size));
        pool->bytes -= 2 * size;
        mover->moved++;
        return moved;
    }
    size_t offset = is_second(record) ? size : 0;
    void *moved = (uint8_t *)mem_mover_move(mover, allocation_of(record, size)) + offset;
    if (is_alone) add_spare(pool, other_half(moved, size), size);
    return moved;
}

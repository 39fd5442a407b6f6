#include "server/structs/arena.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"

enum { BLOCK_BYTES_MIN = 1024, BLOCK_BYTES_MAX = 64 * 1024 };

struct arena_block {
    struct arena_block *older;
    size_t len;
    size_t cap;
    uint8_t data[];
};

static struct arena_block *add_block(struct arena *arena, size_t size) {
    size_t usual = min_u64(BLOCK_BYTES_MIN + arena->used_bytes, BLOCK_BYTES_MAX);
    size_t bytes = mem_good_size(max_u64(usual, sizeof(struct arena_block) + size));
    struct arena_block *block = mem_alloc(bytes);
    *block = (struct arena_block){.older = arena->block, .cap = bytes - sizeof(*block)};
    return arena->block = block;
}

void *arena_alloc(struct arena *arena, size_t size) {
    size = (size + 7) & ~(size_t)7;
    struct arena_block *block = arena->block;
    if (block == NULL || size > block->cap - block->len) block = add_block(arena, size);
    block->len += size;
    arena->used_bytes += size;
    return block->data + block->len - size;
}

void *arena_alloc_zero(struct arena *arena, size_t size) {
    return memset(arena_alloc(arena, size), 0, size);
}

struct bytes arena_copy(struct arena *arena, struct bytes bytes) {
    uint8_t *copy = arena_alloc(arena, bytes.len);
    bytes_put(copy, bytes);
    return bytes_of(copy, bytes.len);
}

void *arena_extend(struct arena *arena, void *items, size_t count, size_t item_size) {
    if (count == 0) return arena_alloc(arena, item_size);
    // The capacity is the next power of two, so it need not be stored.
    if ((count & (count - 1)) != 0) return items;
    return memcpy(arena_alloc(arena, 2 * count * item_size), items, count * item_size);
}

static void free_blocks(struct arena_block *block) {
    while (block != NULL) {
        struct arena_block *older = block->older;
        mem_free(block);
        block = older;
    }
}

void arena_reset(struct arena *arena) {
    if (arena->block == NULL) return;
    free_blocks(arena->block->older);
    arena->block->older = NULL;
    arena->block->len = arena->used_bytes = 0;
}

void arena_deinit(struct arena *arena) {
    free_blocks(arena->block);
    *arena = (struct arena){0};
}

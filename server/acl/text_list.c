#include "server/acl/rules_internal.h"
#include "server/base/mem.h"

enum { HASHED_FROM = 16 };

/* The bucket of the text, or the empty one where it belongs. The hash is FNV-1a. */
static uint32_t *bucket_of(const struct text_list *list, struct bytes text) {
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < text.len; i++)
        hash = (hash ^ text.data[i]) * 16777619u;
    for (hash ^= hash >> 16;; hash++) {
        uint32_t *bucket = &list->buckets[hash & (list->bucket_count - 1)];
        if (*bucket == 0 || bytes_equal_text(text, list->items[*bucket - 1])) return bucket;
    }
}

static void rehash(struct text_list *list) {
    mem_free(list->buckets);
    list->bucket_count = HASHED_FROM;
    while (list->bucket_count <= 2 * list->count)
        list->bucket_count *= 2;
    list->buckets = mem_alloc_zero(list->bucket_count * sizeof(*list->buckets));
    for (uint32_t i = 0; i < list->count; i++)
        *bucket_of(list, bytes_of_text(list->items[i])) = i + 1;
}

void text_list_add(struct text_list *list, struct bytes text) {
    list->items = mem_realloc(list->items, (list->count + 1) * sizeof(*list->items));
    list->items[list->count++] = bytes_copy_text(text);
    if (2 * list->count < list->bucket_count) {
        *bucket_of(list, text) = list->count;
    } else if (list->count >= HASHED_FROM) {
        rehash(list);
    }
}

void text_list_remove(struct text_list *list, uint32_t index) {
    mem_free(list->items[index]);
    list->bucket_count = 0;
    list->count--;
    memmove(list->items + index, list->items + index + 1,
            (list->count - index) * sizeof(*list->items));
}

void text_list_clear(struct text_list *list) {
    for (uint32_t i = 0; i < list->count; i++)
        mem_free(list->items[i]);
    mem_free(list->items);
    mem_free(list->buckets);
    *list = (struct text_list){0};
}

uint32_t text_list_find(const struct text_list *list, struct bytes text) {
    if (list->bucket_count > 0) {
        uint32_t found = *bucket_of(list, text);
        return found == 0 ? list->count : found - 1;
    }
    uint32_t at = 0;
    while (at < list->count && !bytes_equal_text(text, list->items[at]))
        at++;
    return at;
}

bool text_list_has(const struct text_list *list, struct bytes text) {
    return text_list_find(list, text) < list->count;
}

void text_list_copy(struct text_list *out, const struct text_list *list) {
    *out = (struct text_list){0};
    for (uint32_t i = 0; i < list->count; i++)
        text_list_add(out, bytes_of_text(list->items[i]));
}

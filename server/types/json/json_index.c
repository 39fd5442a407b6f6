#include "server/types/json/json_index.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

enum { LOAD_MAX = 24, LOAD_MIN = 8 }; /* Members for each bucket. */

struct item {
    uint8_t tag; /* The highest byte of the hash. */
    uint32_t position;
} __attribute__((packed));

struct bucket {
    struct item *items;
    uint32_t count;
} __attribute__((packed));

struct json_index {
    struct bucket *buckets;
    size_t bucket_count;
    size_t used_bytes;
    uint64_t seed;
};

uint64_t json_name_hash(struct bytes name, uint64_t seed) {
    return XXH3_64bits_withSeed(name.data, name.len, seed);
}

static void *resize(struct json_index *index, void *block, size_t old_len, size_t len) {
    size_t old_bytes = old_len == 0 ? 0 : mem_good_size(old_len);
    size_t bytes = len == 0 ? 0 : mem_good_size(len);
    index->used_bytes += bytes - old_bytes;
    if (len > 0) return bytes == old_bytes ? block : mem_realloc(block, bytes);
    mem_free(block);
    return NULL;
}

static void set_item_count(struct json_index *index, struct bucket *bucket, uint32_t count) {
    bucket->items = resize(index, bucket->items, bucket->count * sizeof(struct item),
                           count * sizeof(struct item));
    bucket->count = count;
}

static void set_bucket_count(struct json_index *index, size_t count) {
    index->buckets = resize(index, index->buckets, index->bucket_count * sizeof(struct bucket),
                            count * sizeof(struct bucket));
    for (size_t i = index->bucket_count; i < count; i++)
        index->buckets[i] = (struct bucket){0};
    index->bucket_count = count;
}

static struct bucket *bucket_of(const struct json_index *index, uint64_t hash) {
    uint64_t mask = UINT64_MAX >> __builtin_clzll(index->bucket_count);
    return &index->buckets[(hash & mask) < index->bucket_count ? hash & mask : hash & mask / 2];
}

static void add(struct json_index *index, struct json_entry member) {
    uint64_t hash = json_name_hash(member.name, index->seed);
    struct bucket *bucket = bucket_of(index, hash);
    set_item_count(index, bucket, bucket->count + 1);
    bucket->items[bucket->count - 1] = (struct item){(uint8_t)(hash >> 56), member.position};
}

static struct json_index *create_empty(size_t bucket_count, uint64_t seed) {
    struct json_index *index = mem_alloc(sizeof(*index));
    *index = (struct json_index){.used_bytes = sizeof(*index), .seed = seed};
    set_bucket_count(index, bucket_count);
    return index;
}

struct json_index *json_index_create(const struct json_node *root, uint64_t seed) {
    struct json_index *index = create_empty(root->count / LOAD_MAX + 1, seed);
    struct json_cursor cursor = {.root = root, .has_names = true};
    // Counts first, so that each bucket is allocated once.
    uint64_t *hashes = mem_alloc(root->count * sizeof(*hashes));
    for (struct json_entry member; json_next(&cursor, &member);) {
        hashes[member.position] = json_name_hash(member.name, seed);
        bucket_of(index, hashes[member.position])->count++;
    }
    for (size_t i = 0; i < index->bucket_count; i++)
        index->buckets[i] = (struct bucket){
            .items = resize(index, NULL, 0, index->buckets[i].count * sizeof(struct item))};
    for (uint32_t position = 0; position < cursor.position; position++) {
        struct bucket *bucket = bucket_of(index, hashes[position]);
        bucket->items[bucket->count++] = (struct item){(uint8_t)(hashes[position] >> 56), position};
    }
    mem_free(hashes);
    return index;
}

struct json_index *json_index_copy(const struct json_index *index) {
    struct json_index *copy = create_empty(index->bucket_count, index->seed);
    for (size_t i = 0; i < index->bucket_count; i++) {
        struct bucket bucket = index->buckets[i];
        set_item_count(copy, &copy->buckets[i], bucket.count);
        if (bucket.count > 0)
            memcpy(copy->buckets[i].items, bucket.items, bucket.count * sizeof(struct item));
    }
    return copy;
}

void json_index_destroy(struct json_index *index) {
    if (index == NULL) return;
    for (size_t i = 0; i < index->bucket_count; i++)
        mem_free(index->buckets[i].items);
    mem_free(index->buckets);
    mem_free(index);
}

size_t json_index_memory_used(const struct json_index *index) {
    return index->used_bytes;
}

static struct json_entry member_at(const struct json_node *root, uint32_t position) {
    struct json_cursor cursor = {
        .rest = json_leaf_view(root, position), .position = position, .has_names = true};
    return json_cursor_take(&cursor);
}

bool json_index_find(const struct json_node *root, struct bytes name, struct json_entry *out) {
    uint64_t hash = json_name_hash(name, root->index->seed);
    struct bucket bucket = *bucket_of(root->index, hash);
    for (uint32_t i = 0; i < bucket.count; i++) {
        if (bucket.items[i].tag != hash >> 56) continue;
        *out = member_at(root, bucket.items[i].position);
        if (bytes_equal(out->name, name)) return true;
    }
    return false;
}

/* Changes the number of buckets by one, which concerns only the members of `bucket`. */
static void rehash(const struct json_node *root, struct bucket *bucket, size_t bucket_count) {
    struct bucket old = *bucket;
    *bucket = (struct bucket){0};
    set_bucket_count(root->index, bucket_count);
    for (uint32_t i = 0; i < old.count; i++)
        add(root->index, member_at(root, old.items[i].position));
    set_item_count(root->index, &old, 0);
}

void json_index_add(const struct json_node *root, uint32_t position) {
    size_t count = root->index->bucket_count;
    add(root->index, member_at(root, position));
    if (root->count > count * LOAD_MAX) rehash(root, bucket_of(root->index, count), count + 1);
}

void json_index_remove(const struct json_node *root, uint32_t position) {
    struct json_index *index = root->index;
    struct bucket *bucket =
        bucket_of(index, json_name_hash(member_at(root, position).name, index->seed));
    struct item *item = bucket->items;
    while (item->position != position)
        item++;
    *item = bucket->items[bucket->count - 1];
    set_item_count(index, bucket, bucket->count - 1);
    size_t last = index->bucket_count - 1;
    if (root->count < last * LOAD_MIN) rehash(root, &index->buckets[last], last);
}

void json_index_compact(struct json_node *root, uint32_t first, uint32_t count,
                        struct mem_mover *mover) {
    if (first == 0) {
        root->index = mem_mover_compact(mover, root->index);
        root->index->buckets = mem_mover_compact(mover, root->index->buckets);
    }
    struct json_index *index = root->index;
    size_t end = index->bucket_count * (first + count) / root->count;
    for (size_t i = index->bucket_count * first / root->count; i < end; i++)
        index->buckets[i].items = mem_mover_compact(mover, index->buckets[i].items);
}

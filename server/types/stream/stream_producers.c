/* What a stream remembers of its producers, for idempotent XADD. */
#include <xxhash.h>

#include "server/base/mem.h"
#include "server/types/stream/stream_internal.h"

/* More than one, so that producers are freed faster than they come. */
enum { PRODUCERS_A_SWEEP = 2 };

struct stream_producers *stream_use_producers(struct stream *stream) {
    if (stream->producers == NULL) stream->producers = mem_alloc_zero(sizeof(*stream->producers));
    return stream->producers;
}

static size_t array_bytes(const struct stream_producer *producer) {
    return ((size_t)producer->age_cap + producer->name_cap) * sizeof(void *);
}

static void free_named(struct stream_producers *producers, void *item) {
    producers->bytes -= mem_usable_size(item);
    mem_free(item);
}

static void *create_named(struct stream_producers *producers, size_t size, struct bytes name) {
    void *item = stream_named_create(size, name);
    producers->bytes += mem_usable_size(item);
    return item;
}

static void free_producer(struct stream_producers *producers, struct stream_producer *producer) {
    for (uint32_t i = 0; i < producer->count; i++)
        free_named(producers, producer->by_age[i]);
    producers->bytes -= array_bytes(producer);
    mem_free(producer->by_age);
    mem_free(producer->by_name);
    free_named(producers, producer);
}

void stream_producers_clear(struct stream_producers *producers) {
    for (uint32_t i = 0; i < producers->count; i++)
        free_producer(producers, producers->items[i]);
    mem_free(producers->items);
    *producers =
        (struct stream_producers){.added = producers->added, .duplicates = producers->duplicates};
}

void stream_producers_free(struct stream_producers *producers) {
    if (producers != NULL) stream_producers_clear(producers);
    mem_free(producers);
}

void stream_producers_copy(struct stream *to, const struct stream *from) {
    if (from->producers == NULL) return;
    stream_use_producers(to)->added = from->producers->added;
    to->producers->duplicates = from->producers->duplicates;
    for (uint32_t i = 0; i < from->producers->count; i++) {
        const struct stream_producer *producer = from->producers->items[i];
        for (uint32_t k = 0; k < producer->count; k++)
            stream_add_message(to, producer->name, producer->by_age[k]->name,
                               producer->by_age[k]->id, producer->by_age[k]->since_ms);
    }
}

size_t stream_producers_bytes(const struct stream_producers *producers) {
    if (producers == NULL) return 0;
    return mem_usable_size(producers) + mem_usable_size(producers->items) + producers->bytes;
}

/* -- messages -- */

static bool has_expired(const struct stream *stream, const struct stream_message *message,
                        int64_t now_ms) {
    return now_ms - message->since_ms >= (int64_t)stream->limits.duration_s * 1000;
}

struct stream_producer *stream_find_producer(const struct stream *stream, struct bytes name) {
    const struct stream_producers *producers = stream->producers;
    if (producers == NULL) return NULL;
    bool is_there;
    uint32_t at = stream_names_find(producers->items, producers->count, name, &is_there);
    return is_there ? producers->items[at] : NULL;
}

static struct stream_message *find_message(const struct stream_producer *producer,
                                           struct bytes name) {
    bool is_there;
    uint32_t at = stream_names_find(producer->by_name, producer->count, name, &is_there);
    return is_there ? producer->by_name[at] : NULL;
}

const struct stream_message *stream_find_message(const struct stream *stream, struct bytes producer,
                                                 struct bytes name, int64_t now_ms) {
    const struct stream_producer *found = stream_find_producer(stream, producer);
    const struct stream_message *message = found == NULL ? NULL : find_message(found, name);
    return message == NULL || has_expired(stream, message, now_ms) ? NULL : message;
}

static void remove_name(struct stream_producer *producer, const struct stream_message *message) {
    bool is_there;
    uint32_t at = stream_names_find(producer->by_name, producer->count, message->name, &is_there);
    stream_names_remove(producer->by_name, producer->count, at);
}

/* `count` names are in the array. */
static void insert_name(struct stream_producer *producer, uint32_t count,
                        struct stream_message *message) {
    bool is_there;
    uint32_t at = stream_names_find(producer->by_name, count, message->name, &is_there);
    producer->by_name =
        stream_names_insert(producer->by_name, count, &producer->name_cap, at, message);
}

static void remove_message(struct stream_producers *producers, struct stream_producer *producer,
                           struct stream_message *message) {
    uint32_t age = 0;
    while (producer->by_age[age] != message)
        age++;
    remove_name(producer, message);
    stream_names_remove(producer->by_age, producer->count--, age);
    producers->message_count--;
    free_named(producers, message);
}

void stream_add_message(struct stream *stream, struct bytes producer_name, struct bytes name,
                        struct stream_id id, int64_t now_ms) {
    struct stream_producers *producers = stream_use_producers(stream);
    bool is_there;
    uint32_t at = stream_names_find(producers->items, producers->count, producer_name, &is_there);
    if (!is_there)
        producers->items = stream_names_insert(
            producers->items, producers->count++, &producers->cap, at,
            create_named(producers, sizeof(struct stream_producer), producer_name));
    struct stream_producer *producer = producers->items[at];
    struct stream_message *old = find_message(producer, name);
    if (old == NULL && producer->count >= stream->limits.max_size) old = producer->by_age[0];
    if (old != NULL) remove_message(producers, producer, old);
    struct stream_message *message = create_named(producers, sizeof(*message), name);
    message->id = id;
    message->since_ms = id.ms < (uint64_t)now_ms ? (int64_t)id.ms : now_ms;
    size_t old_bytes = array_bytes(producer);
    insert_name(producer, producer->count, message);
    producer->by_age = stream_names_insert(producer->by_age, producer->count, &producer->age_cap,
                                           producer->count, message);
    producers->bytes += array_bytes(producer) - old_bytes;
    producer->count++;
    producers->message_count++;
}

static uint32_t count_expired(const struct stream *stream, const struct stream_producer *producer,
                              int64_t now_ms) {
    uint32_t count = 0;
    while (count < producer->count && has_expired(stream, producer->by_age[count], now_ms))
        count++;
    return count;
}

void stream_sweep_producers(struct stream *stream, int64_t now_ms) {
    enum { MESSAGES_A_SWEEP = 16 };
    struct stream_producers *producers = stream->producers;
    for (unsigned i = 0; producers != NULL && producers->count > 0 && i < PRODUCERS_A_SWEEP; i++) {
        uint32_t at = producers->next_swept++ % producers->count;
        struct stream_producer *producer = producers->items[at];
        uint32_t expired = count_expired(stream, producer, now_ms);
        if (expired == producer->count) {
            producers->message_count -= expired;
            free_producer(producers, producer);
            stream_names_remove(producers->items, producers->count--, at);
            continue;
        }
        for (uint32_t k = 0; k < expired && k < MESSAGES_A_SWEEP; k++)
            remove_message(producers, producer, producer->by_age[0]);
    }
}

void stream_count_producers(const struct stream *stream, int64_t now_ms, uint64_t *out_producers,
                            uint64_t *out_messages) {
    *out_producers = *out_messages = 0;
    for (uint32_t i = 0; stream->producers != NULL && i < stream->producers->count; i++) {
        const struct stream_producer *producer = stream->producers->items[i];
        uint32_t living = producer->count - count_expired(stream, producer, now_ms);
        *out_producers += living > 0;
        *out_messages += living;
    }
}

/* -- digests -- */

/* A sum ignores the order of the pairs, and a pair that is repeated does not cancel out. */
static void add_pair(uint64_t sum[2], struct bytes name, struct bytes value) {
    XXH128_hash_t parts[] = {XXH3_128bits(name.data, name.len),
                             XXH3_128bits(value.data, value.len)};
    XXH128_hash_t hash = XXH3_128bits(parts, sizeof(parts));
    sum[0] += hash.low64;
    sum[1] += hash.high64;
}

void stream_digest_pairs(const struct bytes *pairs, uint32_t pair_count,
                         uint8_t out[STREAM_DIGEST_BYTES]) {
    uint64_t sum[2] = {0, 0};
    for (size_t i = 0; i < pair_count; i++)
        add_pair(sum, pairs[2 * i], pairs[2 * i + 1]);
    memcpy(out, sum, STREAM_DIGEST_BYTES);
}

static bool digest_entry(const struct stream *stream, struct stream_id id, uint64_t sum[2]) {
    struct stream_cursor cursor;
    struct stream_entry entry;
    stream_cursor_begin(&cursor, stream, id, id, false);
    if (!stream_cursor_next(&cursor, &entry)) return false;
    for (uint64_t i = 0; i < entry.field_count; i++) {
        struct listpack_value name;
        struct listpack_value value;
        char scratch[2][NUMBER_TEXT_MAX];
        stream_entry_pair(&entry, &name, &value);
        add_pair(sum, element_text(&name, scratch[0]), element_text(&value, scratch[1]));
    }
    return true;
}

/* An id that a client has chosen is text as a rule; a digest almost never is. */
static bool looks_like_digest(struct bytes name) {
    for (size_t i = 0; name.len == STREAM_DIGEST_BYTES && i < name.len; i++) {
        if (name.data[i] < ' ' || name.data[i] > '~') return true;
    }
    return false;
}

void stream_producer_adopt_digests(const struct stream *stream, struct stream_producer *producer) {
    for (uint32_t i = 0; !producer->has_own_digests && i < producer->count; i++) {
        struct stream_message *message = producer->by_age[i];
        uint64_t sum[2] = {0, 0};
        if (!looks_like_digest(message->name) || !digest_entry(stream, message->id, sum) ||
            find_message(producer, bytes_of(sum, sizeof(sum))) != NULL)
            continue;
        remove_name(producer, message);
        memcpy(message + 1, sum, sizeof(sum));
        insert_name(producer, producer->count - 1, message);
    }
    producer->has_own_digests = true;
}

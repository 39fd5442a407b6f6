#include "tools/payload/footprint.h"

#include <string.h>

#include <xxhash.h>

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/rng.h"
#include "server/config/config.h"
#include "server/keyspace/type_options.h"
#include "server/types/registry.h"
#include "server/types/timeseries/core/series.h"
#include "server/types/timeseries/timeseries.h"

enum {
    EXPIRY_BYTES = 8,
    /* Of each class, the first keys are measured, and then one key in SAMPLE_EVERY. */
    SAMPLE_FIRST = 256,
    SAMPLE_EVERY = 16,
    LENGTH_CLASSES = 40,
    /* Small hashes share their field names only with hashes that still exist, so recent ones are kept. */
    KEPT_COUNT = 4096,
    KEPT_BYTES_MAX = 4096,
    /* A longer value is loaded only until it takes LOADED_BYTES_MAX. The rest is extrapolated. */
    WHOLE_LEN_MAX = 256 * 1024,
    LOADED_BYTES_MAX = 32 * 1024 * 1024,
};

/* What the server's label index takes for a series with labels, for each label, and for each distinct one. It
 * can be most of the memory of a short series. */
enum {
    LABELLED_SERIES_BYTES = 50,
    LABEL_BYTES = 12,
    DISTINCT_LABEL_BYTES = 90,
    SEEN_LABEL_BITS = 1 << 25,
    SHORT_SERIES_LEN_MAX = 4096,
};

/* The measured keys of one type whose lengths in the file have the same power of two. */
struct size_class {
    uint64_t key_count;
    uint64_t file_bytes;
    uint64_t memory_bytes; /* Without their names. */
};

struct loaded_value {
    const struct data_type *type;
    struct record *record; /* NULL: there is none. */
};

struct footprint {
    struct config *config; /* Owns the contents of `options`. */
    struct data_type_options options;
    struct rng rng;
    struct size_class classes[RECORD_TYPE_COUNT][LENGTH_CLASSES];
    struct loaded_value kept[KEPT_COUNT];
    size_t next_kept;
    uint8_t
        *seen_labels; /* SEEN_LABEL_BITS, set by the hashes of labels. NULL until one is seen. */
};

const char *footprint_type(const struct rdb_keys_item *item, char room[RDB_MODULE_NAME_SIZE]) {
    struct rdb_reader reader;
    switch (item->type) {
    case RDB_TYPE_HASH:
    case RDB_TYPE_HASH_ZIPMAP:
    case RDB_TYPE_HASH_ZIPLIST:
    case RDB_TYPE_HASH_LISTPACK:
        return "hash";
    case RDB_TYPE_HASH_TIMED_VALKEY:
    case RDB_TYPE_HASH_TIMED_REDIS:
    case RDB_TYPE_HASH_TIMED_LISTPACK:
        return FOOTPRINT_TIMED_HASH;
    case RDB_TYPE_ARRAY:
        return "array";
    case RDB_TYPE_MODULE:
        rdb_reader_init_memory(&reader, item->value);
        if (rdb_peek_module_type(&reader, false, room) != STATUS_OK) room[0] = '\0';
        rdb_reader_deinit(&reader);
        return room;
    default:
        return "";
    }
}

/* -- measuring one value -- */

static void free_value(struct loaded_value value) {
    if (value.record == NULL) return;
    value.type->destroy(value.record);
    record_free(value.record);
}

static void keep_value(struct footprint *footprint, struct loaded_value value) {
    struct loaded_value *oldest = &footprint->kept[footprint->next_kept++ % KEPT_COUNT];
    free_value(*oldest);
    *oldest = value;
}

static uint64_t estimate_label_index(struct footprint *footprint, const struct series *series) {
    struct bytes rest = labels_view(series->labels);
    if (rest.len == 0) return 0;
    if (footprint->seen_labels == NULL)
        footprint->seen_labels = mem_alloc_zero(SEEN_LABEL_BITS / 8);
    uint64_t bytes = LABELLED_SERIES_BYTES;
    for (struct label label; label_take(&rest, &label);) {
        uint64_t seed = XXH3_64bits(label.name.data, label.name.len);
        uint64_t bit =
            XXH3_64bits_withSeed(label.value.data, label.value.len, seed) % SEEN_LABEL_BITS;
        bool is_new = (footprint->seen_labels[bit / 8] >> bit % 8 & 1) == 0;
        footprint->seen_labels[bit / 8] |= (uint8_t)(1 << bit % 8);
        bytes +=
            LABEL_BYTES + (is_new ? DISTINCT_LABEL_BYTES + label.name.len + label.value.len : 0);
    }
    return bytes;
}

static uint64_t allocated_since(int64_t start_bytes) {
    int64_t bytes = mem_thread_bytes() - start_bytes;
    return bytes > 0 ? (uint64_t)bytes : 0;
}

/* Feeds a long value to its loader, and stops the loader at LOADED_BYTES_MAX. */
struct feed {
    struct bytes value;
    size_t offset;
    int64_t start_bytes; /* mem_thread_bytes before the load. */
    /* Memory for each byte of the file. A loader enlarges its table in steps, ahead of the elements, so the
     * lowest ratio is the one that holds for the whole value. 0: not known yet. */
    double lowest_ratio;
};

static enum status feed_chunk(void *context, uint8_t *out, size_t cap, size_t *out_len) {
    struct feed *feed = context;
    uint64_t loaded_bytes = allocated_since(feed->start_bytes);
    if (feed->offset > 0 && loaded_bytes > LOADED_BYTES_MAX / 8) {
        double ratio = (double)loaded_bytes / (double)feed->offset;
        if (feed->lowest_ratio == 0 || ratio < feed->lowest_ratio) feed->lowest_ratio = ratio;
    }
    if (feed->offset > WHOLE_LEN_MAX && loaded_bytes > LOADED_BYTES_MAX) return STATUS_NO_MEMORY;
    *out_len = min_u64(min_u64(cap, RDB_CHUNK_BYTES), feed->value.len - feed->offset);
    memcpy(out, feed->value.data + feed->offset, *out_len);
    feed->offset += *out_len;
    return STATUS_OK;
}

/* Returns the bytes that loading the key allocates. A value that can't be loaded counts as it is in the file. */
static uint64_t measure(struct footprint *footprint, const struct data_type *type,
                        const struct rdb_keys_item *item) {
    const struct data_type_load_context context = {.options = &footprint->options,
                                                   .is_deep_check = true};
    struct feed feed = {.value = item->value, .start_bytes = mem_thread_bytes()};
    struct loaded_value loaded = {type, NULL};
    struct rdb_reader reader;
    if (item->value.len <= WHOLE_LEN_MAX)
        rdb_reader_init_memory(&reader, item->value);
    else
        rdb_reader_init(&reader, (struct rdb_source){feed_chunk, &feed});
    enum status status =
        type->load((uint8_t)item->type, &reader, item->name, &context, &loaded.record);
    rdb_reader_deinit(&reader);
    if (status != STATUS_OK) {
        double ratio = feed.lowest_ratio > 0 ? feed.lowest_ratio : 1;
        return item->name.len + (uint64_t)(ratio * (double)item->value.len);
    }
    uint64_t bytes = allocated_since(feed.start_bytes);
    if (type->code == RECORD_TIMESERIES && loaded.record != NULL)
        bytes += estimate_label_index(footprint, record_pointer(loaded.record));
    if (type->code == RECORD_HASH && bytes <= KEPT_BYTES_MAX)
        keep_value(footprint, loaded);
    else
        free_value(loaded);
    return bytes;
}

/* -- the estimate -- */

struct footprint *footprint_create(void) {
    struct footprint *footprint = mem_alloc_zero(sizeof(*footprint));
    footprint->config = config_create(NULL);
    config_register(footprint->config, data_type_option_rows, data_type_option_count,
                    &footprint->options, NULL, NULL);
    rng_seed(&footprint->rng, 1); // The same file always gets the same estimate.
    return footprint;
}

void footprint_destroy(struct footprint *footprint) {
    if (footprint == NULL) return;
    for (size_t i = 0; i < KEPT_COUNT; i++)
        free_value(footprint->kept[i]);
    mem_free(footprint->seen_labels);
    config_destroy(footprint->config);
    mem_free(footprint);
}

bool footprint_set_option(struct footprint *footprint, struct bytes name, struct bytes value) {
    struct buffer error = {0};
    enum status status =
        config_set(footprint->config, (const struct bytes[]){name, value}, 1, false, &error);
    buffer_deinit(&error);
    return status == STATUS_OK;
}

uint64_t footprint_of_key(struct footprint *footprint, const struct rdb_keys_item *item) {
    char module_type[RDB_MODULE_NAME_SIZE];
    const struct data_type *type = registry_find_loader(
        (uint8_t)item->type,
        item->type == RDB_TYPE_MODULE ? footprint_type(item, module_type) : NULL);
    uint64_t bytes = FOOTPRINT_KEYSPACE_BYTES + (item->expires_at_ms != 0 ? EXPIRY_BYTES : 0);
    if (type == NULL || item->value.len == 0) return bytes + item->name.len + item->value.len;
    unsigned length_class = 63 - (unsigned)__builtin_clzll(item->value.len);
    struct size_class *class =
        &footprint->classes[type->code][min_u64(length_class, LENGTH_CLASSES - 1)];
    // A sample would not show which labels series share.
    bool is_short_series =
        type->code == RECORD_TIMESERIES && item->value.len <= SHORT_SERIES_LEN_MAX;
    if (!is_short_series && class->key_count >= SAMPLE_FIRST &&
        rng_below(&footprint->rng, SAMPLE_EVERY) != 0) {
        double bytes_per_byte = (double)class->memory_bytes / (double)class->file_bytes;
        return bytes + item->name.len + (uint64_t)(bytes_per_byte * (double)item->value.len + 0.5);
    }
    uint64_t measured = measure(footprint, type, item);
    class->key_count++;
    class->file_bytes += item->value.len;
    class->memory_bytes += sub_or_zero(measured, item->name.len);
    return bytes + measured;
}

double footprint_compression_of_file(const char *path) {
    struct footprint *footprint = footprint_create();
    struct rdb_keys *keys = NULL;
    struct rdb_keys_item item;
    struct buffer ignored = {0};
    uint64_t plain_bytes = 0;
    uint64_t used_bytes = 0;
    if (rdb_keys_open(path, &keys, &ignored) == STATUS_OK) {
        while (rdb_keys_next(keys, &item, &ignored) == STATUS_OK && item.kind != RDB_KEYS_END)
            if (item.kind == RDB_KEYS_KEY) plain_bytes += footprint_of_key(footprint, &item);
        used_bytes = rdb_keys_used_memory(keys);
    }
    rdb_keys_close(keys);
    footprint_destroy(footprint);
    buffer_deinit(&ignored);
    return used_bytes > 0 && used_bytes < plain_bytes ? (double)used_bytes / (double)plain_bytes
                                                      : 1;
}

/* The memory of a dump's keys by pattern, as MEMORY PATTERNS would report it after a load. */
#include <sys/stat.h>

#include "server/base/minmax.h"
#include "server/patterns/key_sample.h"
#include "tools/check/check_rdb.h"
#include "tools/payload/footprint.h"

enum { SAMPLE_CAP = 1 << 17 };

/* False: the file could not be read. */
static bool offer_keys(struct rdb_keys *keys, struct key_sample *sample, struct buffer *error) {
    struct footprint *footprint = footprint_create();
    struct rdb_keys_item item;
    enum status status;
    while ((status = rdb_keys_next(keys, &item, error)) == STATUS_OK && item.kind != RDB_KEYS_END) {
        if (item.kind != RDB_KEYS_KEY) continue;
        const struct offered_key key = {
            .name = item.name,
            .db = (uint32_t)min_u64(item.db, UINT32_MAX),
            .bytes = footprint_of_key(footprint, &item) - FOOTPRINT_KEYSPACE_BYTES,
            .has_ttl = item.expires_at_ms != 0,
            .use =
                KEY_USE_UNKNOWN, // A dump's idle times lack the reads on replicas and by queries.
        };
        key_sample_offer(sample, &key);
    }
    footprint_destroy(footprint);
    return status == STATUS_OK;
}

void check_rdb_find_patterns(const char *path, struct check_rdb_report *report) {
    struct stat file;
    struct rdb_keys *keys = NULL;
    if (stat(path, &file) == 0 && !S_ISREG(file.st_mode)) {
        buffer_append_text(&report->patterns_error,
                           "they need a regular file, which is read twice");
        return;
    }
    struct key_sample *sample = key_sample_create(SAMPLE_CAP, 1);
    report->has_patterns = rdb_keys_open(path, &keys, &report->patterns_error) == STATUS_OK &&
                           offer_keys(keys, sample, &report->patterns_error);
    rdb_keys_close(keys);
    if (report->has_patterns)
        key_sample_estimate(sample, 1, (struct pattern_pause){0}, &report->patterns.patterns);
    pattern_list_find_overlaps(&report->patterns.patterns);
    key_sample_destroy(sample);
}

#include "server/types/cms/cms_value.h"

#include "server/base/mem.h"
#include "server/base/murmur.h"

enum { PAGE_COUNTERS = SKETCH_PAGE_BYTES / sizeof(uint32_t) };

size_t cms_counter_bytes(uint64_t width, uint64_t depth) {
    if (depth == 0 || width > SKETCH_BYTES_MAX / sizeof(uint32_t) / depth) return 0;
    return width * depth * sizeof(uint32_t);
}

struct cms *cms_create(uint32_t width, uint32_t depth) {
    struct cms *cms = mem_alloc(sizeof(*cms));
    *cms = (struct cms){.width = width, .depth = depth};
    if (sketch_bytes_init(&cms->counters, cms_counter_bytes(width, depth))) return cms;
    cms_destroy(cms);
    return NULL;
}

struct cms *cms_copy(const struct cms *cms) {
    struct cms *copy = mem_alloc(sizeof(*copy));
    *copy = *cms;
    sketch_bytes_init_copy(&copy->counters, &cms->counters);
    return copy;
}

void cms_destroy(struct cms *cms) {
    sketch_bytes_deinit(&cms->counters);
    mem_free(cms);
}

static const uint32_t *counters_of(const struct cms *cms) {
    return (const void *)cms->counters.data;
}

static uint32_t *change_counters(struct cms *cms, size_t first, size_t count) {
    return (void *)sketch_bytes_change(&cms->counters, first * sizeof(uint32_t),
                                       count * sizeof(uint32_t));
}

static size_t index_of(const struct cms *cms, struct bytes item, uint32_t row) {
    return (size_t)row * cms->width + murmur_hash32(item, row) % cms->width;
}

uint32_t cms_add(struct cms *cms, struct bytes item, uint64_t increment) {
    uint32_t least = UINT32_MAX;
    for (uint32_t row = 0; row < cms->depth; row++) {
        uint32_t *counter = change_counters(cms, index_of(cms, item, row), 1);
        *counter = increment > UINT32_MAX - *counter ? UINT32_MAX : *counter + (uint32_t)increment;
        if (*counter < least) least = *counter;
    }
    cms->total += increment;
    return least;
}

uint32_t cms_count(const struct cms *cms, struct bytes item) {
    uint32_t least = UINT32_MAX;
    for (uint32_t row = 0; row < cms->depth; row++) {
        uint32_t counter = counters_of(cms)[index_of(cms, item, row)];
        if (counter < least) least = counter;
    }
    return least;
}

/* Whether all sums fit. With a `destination` they are stored, too. */
static bool sum_counters(const struct cms_source *sources, uint32_t count,
                         struct cms *destination) {
    size_t end = sources[0].cms->counters.len / sizeof(uint32_t);
    for (size_t first = 0; first < end; first += PAGE_COUNTERS) {
        size_t len = end - first < PAGE_COUNTERS ? end - first : PAGE_COUNTERS;
        __int128_t sums[PAGE_COUNTERS] = {0};
        for (const struct cms_source *source = sources; source < sources + count; source++) {
            for (size_t i = 0; i < len; i++)
                sums[i] += (__int128_t)source->weight * counters_of(source->cms)[first + i];
        }
        uint32_t *out = destination == NULL ? NULL : change_counters(destination, first, len);
        for (size_t i = 0; i < len; i++) {
            if (sums[i] < 0 || sums[i] > UINT32_MAX) return false;
            if (out != NULL) out[i] = (uint32_t)sums[i];
        }
    }
    return true;
}

bool cms_merge(struct cms *cms, const struct cms_source *sources, uint32_t count) {
    __int128_t total = 0;
    for (uint32_t i = 0; i < count; i++) {
        __int128_t share = (__int128_t)sources[i].weight * sources[i].cms->total;
        if (__builtin_add_overflow(total, share, &total)) return false;
    }
    if (total < 0 || total > UINT64_MAX || !sum_counters(sources, count, NULL)) return false;
    cms->total = (uint64_t)total;
    return sum_counters(sources, count, cms);
}

bool cms_load_chunk(struct cms *cms, int64_t position, struct bytes chunk) {
    uint64_t end = (uint64_t)position;
    if (position == 0 && chunk.len == sizeof(cms->total)) {
        memcpy(&cms->total, chunk.data, chunk.len);
        return true;
    }
    if (chunk.len == 0 || chunk.len > end || end > cms->counters.len) return false;
    memcpy(sketch_bytes_change(&cms->counters, end - chunk.len, chunk.len), chunk.data, chunk.len);
    return true;
}

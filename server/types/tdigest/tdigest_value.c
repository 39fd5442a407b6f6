#include "server/types/tdigest/tdigest_value.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>

#include "server/base/mem.h"

enum {
    /* Compressing fills centroids to this fraction of their limit, so that new values find room. */
    HEADROOM = 6,
    LIGHT_RATIO = 16, /* See may_overlap. */
    SPLIT_PIECES = 8,
    BATCH_CENTROIDS = 1 << 16,  /* Beyond the capacity, before a batch is sorted. */
    INSERT_STEPS_MAX = 1 << 24, /* Values times capacity; above it they are added in batches. */
};

struct tdigest *tdigest_create(uint32_t compression) {
    struct tdigest *tdigest = mem_alloc(sizeof(*tdigest));
    *tdigest = (struct tdigest){.compression = compression, .summary = {DBL_MAX, -DBL_MAX, 0}};
    return tdigest;
}

static void set_cap(struct tdigest *tdigest, size_t cap) {
    tdigest->cap = mem_good_size(cap * sizeof(struct centroid)) / sizeof(struct centroid);
    tdigest->centroids = mem_realloc(tdigest->centroids, tdigest->cap * sizeof(struct centroid));
}

static void reserve(struct tdigest *tdigest, size_t extra) {
    if (tdigest->count + extra > tdigest->cap)
        set_cap(tdigest, tdigest->count + tdigest->count / 8 + extra);
}

struct tdigest *tdigest_copy(const struct tdigest *tdigest) {
    struct tdigest *copy = tdigest_create(tdigest->compression);
    if (tdigest->count == 0) return copy;
    set_cap(copy, tdigest->count);
    memcpy(copy->centroids, tdigest->centroids, tdigest->count * sizeof(struct centroid));
    copy->count = tdigest->count;
    copy->weight = tdigest->weight;
    copy->summary = tdigest->summary;
    return copy;
}

void tdigest_destroy(struct tdigest *tdigest) {
    cow_before_end(&tdigest->readers);
    cow_before_end(&tdigest->weight_readers);
    mem_free(tdigest->centroids);
    mem_free(tdigest);
}

/* Appending needs no such call: an image knows how many centroids it has. */
static void before_change(const struct tdigest *tdigest, size_t first, size_t end) {
    if (LIKELY(tdigest->readers == NULL)) return;
    for (size_t part = first / TDIGEST_PART_CENTROIDS; part * TDIGEST_PART_CENTROIDS < end;
         part++) {
        cow_before_change(tdigest->readers, part);
        cow_before_change(tdigest->weight_readers, part);
    }
}

void tdigest_reset(struct tdigest *tdigest) {
    before_change(tdigest, 0, tdigest->count);
    mem_free(tdigest->centroids);
    tdigest->centroids = NULL;
    tdigest->count = tdigest->cap = tdigest->weight = 0;
    tdigest->summary = (struct tdigest_summary){DBL_MAX, -DBL_MAX, 0};
}

size_t tdigest_memory_used(const struct tdigest *tdigest) {
    return mem_usable_size(tdigest) + tdigest->cap * sizeof(struct centroid);
}

size_t tdigest_peak_bytes(uint32_t compression, size_t count) {
    size_t most = tdigest_capacity(compression) + BATCH_CENTROIDS;
    return 2 * (count < most ? count : most) * sizeof(struct centroid); // Sorting takes a copy.
}

double tdigest_interpolate(double low, double high, double share) {
    double span = high - low;
    double value = isfinite(span) ? low + span * share : low * (1 - share) + high * share;
    return value > high ? high : value;
}

/* -- compressing -- */

/* Redis needs two free places to add a value to a digest that it has loaded. */
static size_t count_limit(const struct tdigest *tdigest) {
    return tdigest_capacity(tdigest->compression) - 2;
}

/* A centroid at quantile q of the weight N may weigh 2 pi ln(N) N q (1 - q) / compression. This is that
 * limit's factor. The logarithm comes from the bits of N, since libm's differs between machines. */
static double scale_of(const struct tdigest *tdigest) {
    double logarithm = (64 - __builtin_clzll(tdigest->weight)) * M_LN2;
    return 2 * M_PI * logarithm / tdigest->compression / (double)tdigest->weight;
}

/* Whether a centroid with the weight `below` before it is within the limit at both of its ends. */
static bool fits(const struct tdigest *tdigest, double scale, uint64_t below, uint64_t weight) {
    uint64_t above = tdigest->weight - below - weight;
    uint64_t outside = below < above ? below : above;
    return (double)weight <= scale * (double)outside * (double)(tdigest->weight - outside);
}

static struct centroid join(struct centroid low, struct centroid high) {
    uint64_t weight = low.weight + high.weight;
    double share = (double)high.weight / (double)weight;
    return (struct centroid){tdigest_interpolate(low.mean, high.mean, share), weight};
}

/* Interpolation assumes that neighbours don't overlap, but a much lighter one probably lies within the other. */
static bool may_overlap(struct centroid a, struct centroid b) {
    return a.weight * LIGHT_RATIO < b.weight || b.weight * LIGHT_RATIO < a.weight;
}

enum pairs { PAIRS_ALL, PAIRS_OVERLAPPING };

static void join_neighbours(struct tdigest *tdigest, double scale, enum pairs pairs) {
    struct centroid *last = tdigest->centroids;
    uint64_t below = 0;
    for (size_t i = 1; i < tdigest->count; i++) {
        struct centroid next = tdigest->centroids[i];
        if (fits(tdigest, scale, below, last->weight + next.weight) &&
            (pairs == PAIRS_ALL || may_overlap(*last, next))) {
            *last = join(*last, next);
        } else {
            below += last->weight;
            *++last = next;
        }
    }
    tdigest->count = (size_t)(last - tdigest->centroids) + 1;
}

/* Frees a quarter of the capacity at least. Only extreme weights need a second round. */
static void compress(struct tdigest *tdigest) {
    before_change(tdigest, 0, tdigest->count);
    double scale = scale_of(tdigest);
    do {
        join_neighbours(tdigest, scale / HEADROOM, PAIRS_ALL);
        join_neighbours(tdigest, scale, PAIRS_OVERLAPPING);
        scale *= 2;
    } while (tdigest->count > count_limit(tdigest) * 3 / 4);
    tdigest->summary.compress_count++;
    set_cap(tdigest, tdigest->count);
}

/* -- adding one value -- */

/* Adds the value to the nearer of the centroids at - 1 and `at`. False: that one is full. */
static bool join_nearest(struct tdigest *tdigest, size_t at, uint64_t below,
                         struct centroid added) {
    struct centroid *centroids = tdigest->centroids;
    if (at == 0 || at == tdigest->count) return false;
    bool is_lower = added.mean - centroids[at - 1].mean <= centroids[at].mean - added.mean;
    if (is_lower) below -= centroids[--at].weight;
    if (!fits(tdigest, scale_of(tdigest), below, centroids[at].weight + added.weight)) return false;
    before_change(tdigest, at, at + 1);
    centroids[at] = is_lower ? join(centroids[at], added) : join(added, centroids[at]);
    return true;
}

static void insert(struct tdigest *tdigest, struct centroid added) {
    bool is_exact = tdigest->weight == tdigest->count;
    uint64_t below = 0;
    size_t at = 0;
    while (at < tdigest->count && tdigest->centroids[at].mean <= added.mean)
        below += tdigest->centroids[at++].weight;
    tdigest->weight += added.weight;
    if (!is_exact && join_nearest(tdigest, at, below, added)) return;
    before_change(tdigest, at, tdigest->count);
    reserve(tdigest, 1);
    memmove(tdigest->centroids + at + 1, tdigest->centroids + at,
            (tdigest->count - at) * sizeof(added));
    tdigest->centroids[at] = added;
    if (++tdigest->count > count_limit(tdigest)) compress(tdigest);
}

/* -- adding in batches -- */

/* A total order, so that the result does not depend on the sorting algorithm. */
static int compare_centroids(const void *left, const void *right) {
    const struct centroid *a = left;
    const struct centroid *b = right;
    if (a->mean != b->mean) return a->mean < b->mean ? -1 : 1;
    if (a->weight != b->weight) return a->weight < b->weight ? -1 : 1;
    return !signbit(a->mean) - !signbit(b->mean);
}

static void end_batch(struct tdigest *tdigest) {
    if (tdigest->count == 0) return;
    before_change(tdigest, 0, tdigest->count);
    qsort(tdigest->centroids, tdigest->count, sizeof(struct centroid), compare_centroids);
    if (tdigest->weight > count_limit(tdigest)) compress(tdigest);
}

static void add_to_batch(struct tdigest *tdigest, struct centroid added) {
    if (tdigest->count >= count_limit(tdigest) + BATCH_CENTROIDS) end_batch(tdigest);
    reserve(tdigest, 1);
    tdigest->centroids[tdigest->count++] = added;
    tdigest->weight += added.weight;
}

static void extend_range(struct tdigest_summary *summary, double min, double max) {
    if (min < summary->min) summary->min = min;
    if (max > summary->max) summary->max = max;
}

void tdigest_add(struct tdigest *tdigest, const double *values, size_t count) {
    bool is_batch = count * count_limit(tdigest) > INSERT_STEPS_MAX;
    for (size_t i = 0; i < count; i++) {
        extend_range(&tdigest->summary, values[i], values[i]);
        (is_batch ? add_to_batch : insert)(tdigest, (struct centroid){values[i], 1});
    }
    if (is_batch) end_batch(tdigest);
}

/* -- merging -- */

/* How far a centroid's values reach towards a neighbour. */
static double reach_of(struct centroid centroid, struct centroid neighbour) {
    double share = (double)centroid.weight / (double)(centroid.weight + neighbour.weight);
    return fabs(centroid.mean - neighbour.mean) * share;
}

/* Spreads a centroid evenly around its mean. It has a neighbour on each side. */
static void add_split(struct tdigest *merged, const struct centroid *centroid) {
    double reach = fmin(reach_of(*centroid, centroid[-1]), reach_of(*centroid, centroid[1]));
    for (uint64_t i = 0; i < SPLIT_PIECES; i++) {
        uint64_t first = centroid->weight * i / SPLIT_PIECES;
        uint64_t end = centroid->weight * (i + 1) / SPLIT_PIECES;
        double offset = (double)(first + end) / (double)centroid->weight - 1;
        add_to_batch(merged, (struct centroid){centroid->mean + reach * offset, end - first});
    }
}

/* Centroids of different sources overlap, which shifts ranks by up to half their weight. So those that are
 * heavy even for the result are split, such as the ones that Redis makes. */
static void add_source(struct tdigest *merged, const struct tdigest *source,
                       uint64_t total_weight) {
    if (source->count == 0) return;
    extend_range(&merged->summary, source->summary.min, source->summary.max);
    double growth = (double)total_weight / (double)source->weight;
    double scale = scale_of(source) / HEADROOM * growth * source->compression / merged->compression;
    uint64_t below = 0;
    for (size_t at = 0; at < source->count; at++) {
        const struct centroid *centroid = &source->centroids[at];
        bool can_split = at > 0 && at + 1 < source->count && centroid->weight >= SPLIT_PIECES;
        if (can_split && !fits(source, scale, below, centroid->weight)) {
            add_split(merged, centroid);
        } else {
            add_to_batch(merged, *centroid);
        }
        below += centroid->weight;
    }
}

struct tdigest *tdigest_create_merged(uint32_t compression, const struct tdigest *const *sources,
                                      size_t count) {
    struct tdigest *merged = tdigest_create(compression);
    uint64_t total_weight = 0;
    for (size_t i = 0; i < count; i++)
        total_weight += sources[i]->weight;
    for (size_t i = 0; i < count; i++)
        add_source(merged, sources[i], total_weight);
    end_batch(merged);
    return merged;
}

/* -- loading -- */

bool tdigest_load_chunk(struct tdigest *tdigest, struct bytes summary, struct bytes centroids) {
    struct tdigest_summary loaded;
    size_t count = centroids.len / sizeof(struct centroid);
    if (summary.len != sizeof(loaded) || count == 0 ||
        centroids.len % sizeof(struct centroid) != 0 ||
        tdigest->count + count > tdigest_capacity(tdigest->compression))
        return false;
    memcpy(&loaded, summary.data, sizeof(loaded));
    if (!isfinite(loaded.min) || !isfinite(loaded.max) || loaded.min > tdigest->summary.min)
        return false;
    double previous =
        tdigest->count == 0 ? loaded.min : tdigest->centroids[tdigest->count - 1].mean;
    uint64_t weight = tdigest->weight;
    for (size_t i = 0; i < count; i++) {
        struct centroid next;
        memcpy(&next, centroids.data + i * sizeof(next), sizeof(next));
        bool is_in_order = next.mean >= previous && next.mean <= loaded.max;
        if (!is_in_order || next.weight == 0 || next.weight > TDIGEST_WEIGHT_MAX - weight)
            return false;
        previous = next.mean;
        weight += next.weight;
    }
    reserve(tdigest, count);
    memcpy(tdigest->centroids + tdigest->count, centroids.data, centroids.len);
    tdigest->count += count;
    tdigest->weight = weight;
    tdigest->summary = loaded;
    return true;
}

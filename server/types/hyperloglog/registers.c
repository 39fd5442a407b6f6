#include "server/types/hyperloglog/registers.h"

#include <math.h>

#include "server/base/murmur.h"
#include "server/types/hyperloglog/dense.h"

enum {
    INDEX_BITS = 14,
    HASH_BITS = 64 - INDEX_BITS,
    ENCODING_AT = 4,
    COUNT_AT = 8,
    DENSE = 0,
    SPARSE = 1,
    SHORT_ZERO_MAX = 64,
    VALUE_RUN_MAX = 4,
    VALUE_MAX = 32, /* The highest value that a sparse run can have. */
};

/* -- hashing -- */

/* The register of an element, and the length of its run of zeros plus one. */
static unsigned run_of(struct bytes element, unsigned *out_index) {
    uint64_t hash = murmur_hash64(element, 0xadc83b19u); // The format prescribes the seed.
    *out_index = (unsigned)hash & (HLL_REGISTERS - 1);
    // A bit after the last one ends the longest run.
    uint64_t rest = hash >> INDEX_BITS | (uint64_t)1 << HASH_BITS;
    return (unsigned)__builtin_ctzll(rest) + 1;
}

/* -- the header -- */

bool hll_is_dense(struct bytes value) {
    return value.data[ENCODING_AT] == DENSE;
}

bool hll_is_valid(struct bytes value) {
    if (value.len < HLL_HEADER_BYTES || memcmp(value.data, "HYLL", 4) != 0) return false;
    if (value.data[ENCODING_AT] > SPARSE) return false;
    return !hll_is_dense(value) || value.len == HLL_DENSE_BYTES;
}

static void append_zeros(struct buffer *out, unsigned count);

void hll_create(struct buffer *out) {
    static const uint8_t header[HLL_HEADER_BYTES] = {'H', 'Y', 'L', 'L', SPARSE};
    buffer_clear(out);
    buffer_append(out, header, sizeof(header));
    append_zeros(out, HLL_REGISTERS);
}

bool hll_cached_count(struct bytes value, uint64_t *out) {
    uint64_t count;
    memcpy(&count, value.data + COUNT_AT, sizeof(count));
    if ((count >> 63) != 0) return false;
    *out = count;
    return true;
}

void hll_set_cached_count(uint8_t *value, uint64_t count) {
    memcpy(value + COUNT_AT, &count, sizeof(count));
}

void hll_drop_cached_count(uint8_t *value) {
    value[COUNT_AT + 7] |= 0x80;
}

/* -- dense -- */

static unsigned dense_get(const uint8_t *registers, unsigned index) {
    unsigned bit = index * 6;
    unsigned word = registers[bit / 8];
    // The last register ends with the last byte.
    if (bit / 8 + 1 < HLL_REGISTERS * 6 / 8) word |= (unsigned)registers[bit / 8 + 1] << 8;
    return word >> bit % 8 & 63u;
}

static void dense_put(uint8_t *registers, unsigned index, unsigned count) {
    unsigned bit = index * 6;
    unsigned shift = bit % 8;
    uint8_t *at = registers + bit / 8;
    at[0] = (uint8_t)((at[0] & ~(63u << shift)) | count << shift);
    if (shift > 2) at[1] = (uint8_t)((at[1] & ~(63u >> (8 - shift))) | count >> (8 - shift));
}

static enum hll_result dense_raise(uint8_t *value, unsigned index, unsigned count) {
    uint8_t *registers = value + HLL_HEADER_BYTES;
    if (dense_get(registers, index) >= count) return HLL_SAME;
    dense_put(registers, index, count);
    hll_drop_cached_count(value);
    return HLL_CHANGED;
}

enum hll_result hll_add_dense(uint8_t *value, struct bytes element) {
    unsigned index;
    unsigned count = run_of(element, &index);
    return dense_raise(value, index, count);
}

/* -- sparse -- */

struct run {
    unsigned len;
    unsigned value; /* 0: zeros. */
    unsigned bytes;
};

/* Reads the run at `at`. False when it is cut off. */
static ALWAYS_INLINE bool read_run(struct bytes value, size_t at, struct run *out) {
    if (at >= value.len) return false;
    uint8_t byte = value.data[at];
    if ((byte & 0x80) != 0) {
        *out = (struct run){(byte & 3u) + 1, (byte >> 2 & 31u) + 1, 1};
    } else if ((byte & 0x40) == 0) {
        *out = (struct run){(byte & 63u) + 1, 0, 1};
    } else {
        if (at + 1 >= value.len) return false;
        *out = (struct run){((byte & 63u) << 8 | value.data[at + 1]) + 1, 0, 2};
    }
    return true;
}

static uint8_t value_byte(unsigned value, unsigned len) {
    return (uint8_t)(0x80u | (value - 1) << 2 | (len - 1));
}

static void append_zeros(struct buffer *out, unsigned count) {
    if (count == 0) return;
    if (count <= SHORT_ZERO_MAX) {
        buffer_append_u8(out, (uint8_t)(count - 1));
        return;
    }
    buffer_append_u8(out, (uint8_t)(0x40u | (count - 1) >> 8));
    buffer_append_u8(out, (uint8_t)(count - 1));
}

static void append_run(struct buffer *out, unsigned value, unsigned count) {
    if (value == 0) {
        append_zeros(out, count);
    } else if (count > 0) {
        buffer_append_u8(out, value_byte(value, count));
    }
}

/* Replaces `bytes` bytes at `at`. */
static void splice(struct buffer *value, size_t at, size_t bytes, struct bytes with) {
    size_t behind = value->len - at - bytes;
    buffer_reserve(value, with.len);
    memmove(value->data + at + with.len, value->data + at + bytes, behind);
    memcpy(value->data + at, with.data, with.len);
    value->len = at + with.len + behind;
}

/* Joins neighbouring runs of the same value, looking at five runs from `at` on: a change affects no
 * more. */
static void join_runs(struct buffer *value, size_t at) {
    struct run run;
    struct run next;
    for (int i = 0; i < 5 && read_run(buffer_view(value), at, &run); i++) {
        bool is_pair = run.value > 0 && read_run(buffer_view(value), at + 1, &next);
        if (is_pair && next.value == run.value && run.len + next.len <= VALUE_RUN_MAX) {
            uint8_t joined = value_byte(run.value, run.len + next.len);
            splice(value, at, 2, bytes_of(&joined, 1));
        } else {
            at += run.bytes;
        }
    }
}

static enum hll_result promote_and_raise(struct buffer *value, unsigned index, unsigned count) {
    if (hll_to_dense(value) == HLL_CORRUPT) return HLL_CORRUPT;
    return dense_raise(value->data, index, count);
}

/* The start of a run: its offset in the value, and its first register. */
struct run_start {
    size_t at;
    unsigned first;
};

static const struct run_start first_run = {HLL_HEADER_BYTES, 0};

static unsigned sum_of_bytes(uint64_t word) {
    const uint64_t even = 0x00ff00ff00ff00ffu;
    return (unsigned)(((word & even) + (word >> 8 & even)) * 0x0001000100010001u >> 48);
}

/* Adds up the runs of 8 bytes at a time, since reading them one by one mispredicts many branches.
 * Returns `start`, or a later start that has at least two whole runs before the register. */
static struct run_start skip_runs(struct bytes value, struct run_start start, unsigned index) {
    const uint64_t ones = 0x0101010101010101u; // Each flag below is the low bit of its byte.
    uint64_t word;
    for (struct run_start next = start; next.at + sizeof(word) <= value.len;) {
        memcpy(&word, value.data + next.at, sizeof(word));
        // The second byte of a long run may look like a first one. Three in a row would be ambiguous.
        uint64_t like_long = word >> 6 & ~word >> 7 & ones;
        if ((like_long & like_long << 8 & like_long << 16) != 0) break;
        uint64_t longs = like_long & ~(like_long << 8);
        uint64_t values = word >> 7 & ones & ~(longs << 8);
        uint64_t cut_off = longs >> 56;
        unsigned len = (unsigned)__builtin_popcountll(ones & ~longs) +
                       sum_of_bytes(word & ~(values * 0xfc | longs * 0xff)) +
                       (sum_of_bytes((word & longs * 0x3f) << 8) << 8);
        if (next.first + len > index) break;
        start = next;
        next = (struct run_start){next.at + sizeof(word) - cut_off, next.first + len};
    }
    return start;
}

/* The search for the register begins at *inout_start. That becomes a start for any higher register:
 * two runs back, since a change may join the run before it. */
static enum hll_result sparse_raise(struct buffer *value, unsigned index, unsigned count,
                                    uint64_t sparse_max, struct run_start *inout_start) {
    struct run_start here = skip_runs(buffer_view(value), *inout_start, index);
    struct run_start previous = first_run;
    struct run_start earlier = first_run;
    struct run run;
    if (count > VALUE_MAX) return promote_and_raise(value, index, count);
    for (;;) {
        if (!read_run(buffer_view(value), here.at, &run)) return HLL_CORRUPT;
        if (index < here.first + run.len) break;
        earlier = previous;
        previous = here;
        here = (struct run_start){here.at + run.bytes, here.first + run.len};
    }
    *inout_start = earlier;
    if (run.value >= count) return HLL_SAME;
    // Splits the run into up to three: the registers before, the register itself, and those after
    // it.
    uint8_t room[8];
    struct buffer pieces = {.data = room, .cap = sizeof(room)};
    append_run(&pieces, run.value, index - here.first);
    append_run(&pieces, count, 1);
    append_run(&pieces, run.value, here.first + run.len - 1 - index);
    if (pieces.len > run.bytes && value->len + pieces.len - run.bytes > sparse_max)
        return promote_and_raise(value, index, count);
    splice(value, here.at, run.bytes, buffer_view(&pieces));
    join_runs(value, previous.at);
    hll_drop_cached_count(value->data);
    return HLL_CHANGED;
}

/* -- both -- */

enum hll_result hll_raise(struct buffer *value, unsigned index, unsigned count,
                          uint64_t sparse_max) {
    if (hll_is_dense(buffer_view(value))) return dense_raise(value->data, index, count);
    struct run_start start = first_run;
    return sparse_raise(value, index, count, sparse_max, &start);
}

enum hll_result hll_add(struct buffer *value, struct bytes element, uint64_t sparse_max) {
    unsigned index;
    unsigned count = run_of(element, &index);
    return hll_raise(value, index, count, sparse_max);
}

bool hll_collect(struct bytes value, uint8_t max[HLL_REGISTERS]) {
    if (hll_is_dense(value)) {
        hll_kernels()->raise_to(max, value.data + HLL_HEADER_BYTES);
        return true;
    }
    unsigned index = 0;
    struct run run;
    for (size_t at = HLL_HEADER_BYTES; at < value.len; at += run.bytes) {
        if (!read_run(value, at, &run) || index + run.len > HLL_REGISTERS) return false;
        for (unsigned i = index; run.value > 0 && i < index + run.len; i++)
            max[i] = (uint8_t)(run.value > max[i] ? run.value : max[i]);
        index += run.len;
    }
    return index == HLL_REGISTERS;
}

void hll_set_dense(struct buffer *value, const uint8_t registers[HLL_REGISTERS]) {
    value->len = HLL_HEADER_BYTES;
    hll_kernels()->pack(registers, buffer_reserve(value, HLL_DENSE_BYTES - HLL_HEADER_BYTES));
    value->len = HLL_DENSE_BYTES;
    value->data[ENCODING_AT] = DENSE;
}

enum hll_result hll_to_dense(struct buffer *value) {
    uint8_t registers[HLL_REGISTERS] = {0};
    if (hll_is_dense(buffer_view(value))) return HLL_SAME;
    if (!hll_collect(buffer_view(value), registers)) return HLL_CORRUPT;
    hll_set_dense(value, registers);
    return HLL_CHANGED;
}

void hll_merge_dense(uint8_t *value, const uint8_t max[HLL_REGISTERS]) {
    hll_kernels()->pack(max, value + HLL_HEADER_BYTES);
    hll_drop_cached_count(value);
}

/* A sparse value is raised register by register: its runs, which clients can GET, depend on that. */
static inline bool is_zero_word(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, sizeof(word));
    return word == 0;
}

void hll_merge(struct buffer *value, const uint8_t max[HLL_REGISTERS], uint64_t sparse_max) {
    struct run_start start = first_run;
    for (unsigned i = 0; i < HLL_REGISTERS && !hll_is_dense(buffer_view(value)); i++) {
        // Most registers are 0, so they are skipped a word at a time.
        while (i + sizeof(uint64_t) < HLL_REGISTERS && is_zero_word(max + i))
            i += sizeof(uint64_t);
        while (i < HLL_REGISTERS - 1 && max[i] == 0)
            i++;
        if (max[i] > 0) (void)sparse_raise(value, i, max[i], sparse_max, &start);
    }
    if (hll_is_dense(buffer_view(value))) hll_merge_dense(value->data, max);
    hll_drop_cached_count(value->data);
}

/* -- counting --
 *
 * O. Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017: an estimate from
 * how often each value occurs, without a table of corrections. */

static double sigma(double x) {
    if (x == 1.0) return INFINITY;
    double weight = 1;
    double sum = x;
    double before;
    do {
        x *= x;
        before = sum;
        sum += x * weight;
        weight += weight;
    } while (before != sum);
    return sum;
}

static double tau(double x) {
    if (x == 0.0 || x == 1.0) return 0;
    double weight = 1;
    double sum = 1 - x;
    double before;
    do {
        x = sqrt(x);
        before = sum;
        weight *= 0.5;
        sum -= (1 - x) * (1 - x) * weight;
    } while (before != sum);
    return sum / 3;
}

static uint64_t estimate(const unsigned occurrences[HLL_VALUES]) {
    const double m = HLL_REGISTERS;
    const double alpha = 0.721347520444481703680; // 1 / (2 ln 2)
    double z = m * tau((m - occurrences[HASH_BITS + 1]) / m);
    for (int j = HASH_BITS; j >= 1; j--) {
        z += occurrences[j];
        z *= 0.5;
    }
    z += m * sigma(occurrences[0] / m);
    return (uint64_t)llround(alpha * m * m / z);
}

uint64_t hll_count_registers(const uint8_t registers[HLL_REGISTERS]) {
    unsigned occurrences[HLL_VALUES];
    hll_kernels()->count_values(registers, occurrences);
    return estimate(occurrences);
}

static bool count_sparse(struct bytes value, uint64_t *out) {
    unsigned occurrences[HLL_VALUES] = {0};
    unsigned zeros = 0; // Every other run adds to it, so it is kept in a register.
    unsigned index = 0;
    struct run run;
    for (size_t at = HLL_HEADER_BYTES; at < value.len; at += run.bytes) {
        if (!read_run(value, at, &run) || index + run.len > HLL_REGISTERS) return false;
        if (run.value == 0) {
            zeros += run.len;
        } else {
            occurrences[run.value] += run.len;
        }
        index += run.len;
    }
    if (index != HLL_REGISTERS) return false;
    occurrences[0] = zeros;
    *out = estimate(occurrences);
    return true;
}

bool hll_count(struct bytes value, uint64_t *out) {
    if (!hll_is_dense(value)) return count_sparse(value, out);
    uint8_t registers[HLL_REGISTERS] = {0};
    hll_kernels()->raise_to(registers, value.data + HLL_HEADER_BYTES);
    *out = hll_count_registers(registers);
    return true;
}

bool hll_describe(struct bytes value, struct buffer *out) {
    struct run run;
    for (size_t at = HLL_HEADER_BYTES; at < value.len; at += run.bytes) {
        if (!read_run(value, at, &run)) return false;
        if (at > HLL_HEADER_BYTES) buffer_append_u8(out, ' ');
        if (run.value > 0) {
            buffer_append_format(out, "v:%u,%u", run.value, run.len);
        } else {
            buffer_append_format(out, "%c:%u", run.bytes == 1 ? 'z' : 'Z', run.len);
        }
    }
    return true;
}

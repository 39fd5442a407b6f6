#include "server/rdb/rdb_dialect.h"

#include <string.h>

#include "server/base/compiler.h"
#include "server/base/number.h"

struct dialect {
    const char *header; /* The version that is written. */
    unsigned version;
    unsigned features;
};

enum {
    FEATURES_OF_13 = RDB_FEATURE_FIELD_DEADLINES | RDB_FEATURE_STREAM_PRODUCERS,
    FEATURES_OF_14 = FEATURES_OF_13 | RDB_FEATURE_STREAM_NACKS | RDB_FEATURE_ARRAYS,
};

static const struct dialect dialects[RDB_DIALECT_COUNT] = {
    [RDB_DIALECT_COMMON] = {"REDIS0010", 10, 0}, // Of Redis 7.0: all servers since then read it.
    [RDB_DIALECT_VALKEY] = {"VALKEY080", 80, RDB_FEATURE_FIELD_DEADLINES},
    [RDB_DIALECT_REDIS] = {"REDIS0012", 12, RDB_FEATURE_FIELD_DEADLINES},
    [RDB_DIALECT_REDIS_13] = {"REDIS0013", 13, FEATURES_OF_13},
    [RDB_DIALECT_REDIS_14] = {"REDIS0014", 14, FEATURES_OF_14},
};

enum { COMMON_VERSION_MAX = 11 };

/* The number in `count` digits; 0 when one of them is no digit. */
static unsigned parse_version(const uint8_t *digits, unsigned count) {
    unsigned version = 0;
    for (unsigned i = 0; i < count; i++) {
        if (digits[i] < '0' || digits[i] > '9') return 0;
        version = version * 10 + (digits[i] - '0');
    }
    return version;
}

bool rdb_is_header(const uint8_t *header) {
    return memcmp(header, "REDIS", 5) == 0 || memcmp(header, "VALKEY", 6) == 0;
}

/* Valkey has left the versions from 12 to 79 to Redis. */
enum rdb_dialect rdb_dialect_of_version(unsigned version) {
    if (version <= COMMON_VERSION_MAX) return RDB_DIALECT_COMMON;
    if (version >= dialects[RDB_DIALECT_VALKEY].version) return RDB_DIALECT_VALKEY;
    unsigned dialect = RDB_DIALECT_COUNT - 1;
    while (dialects[dialect].version > version)
        dialect--;
    return (enum rdb_dialect)dialect;
}

bool rdb_version_is_known(unsigned version) {
    return version <= COMMON_VERSION_MAX ||
           version == dialects[rdb_dialect_of_version(version)].version;
}

unsigned rdb_dialect_features(enum rdb_dialect dialect) {
    return dialects[dialect].features;
}

enum rdb_dialect rdb_dialect_choose(unsigned features, enum rdb_dialect preferred,
                                    unsigned unreadable) {
    // Valkey could not load these in any dialect.
    if ((features & (RDB_FEATURE_VECTOR_SETS | RDB_FEATURE_SKETCHES | RDB_FEATURE_TIME_SERIES |
                     RDB_FEATURE_SEARCH)) != 0)
        preferred = RDB_DIALECT_REDIS;
    enum rdb_dialect best = RDB_DIALECT_COMMON;
    for (unsigned i = 0; i < RDB_DIALECT_COUNT; i++) {
        // The preferred one takes the place of the common one, so it is tried first.
        enum rdb_dialect dialect = i == RDB_DIALECT_COMMON ? preferred : (enum rdb_dialect)i;
        bool holds_more = (features & dialects[dialect].features & ~dialects[best].features) != 0;
        if (holds_more && (unreadable >> dialect & 1) == 0) best = dialect;
    }
    return best;
}

struct rdb_variant rdb_variant_choose(unsigned features, enum rdb_dialect preferred,
                                      unsigned unreadable, enum rdb_backlen backlen) {
    enum rdb_dialect dialect = rdb_dialect_choose(features, preferred, unreadable);
    if ((features & RDB_FEATURE_AMBIGUOUS_ENTRIES) == 0 || backlen != RDB_BACKLEN_NARROW)
        return (struct rdb_variant){dialect, false};
    bool is_for_redis = dialect >= RDB_DIALECT_REDIS || preferred == RDB_DIALECT_REDIS ||
                        (unreadable >> RDB_DIALECT_VALKEY & 1) != 0;
    if (is_for_redis && (unreadable >> RDB_DIALECT_REDIS_14 & 1) == 0)
        dialect = RDB_DIALECT_REDIS_14;
    return (struct rdb_variant){dialect, true};
}

enum { VERSION_PART_MAX = 100 };
#define VERSION(major, minor, patch)                                                               \
    (((major)*VERSION_PART_MAX + (minor)) * VERSION_PART_MAX + (patch))

/* The VERSION at the start of the text; 0: there is none. */
static unsigned parse_release(struct bytes text) {
    unsigned version = 0;
    for (unsigned i = 0; i < 3; i++) {
        size_t len = 0;
        while (len < text.len && text.data[len] >= '0' && text.data[len] <= '9')
            len++;
        uint64_t part = 0;
        if (!number_parse_u64(bytes_of(text.data, len), &part)) return 0;
        if (i < 2 && (part >= VERSION_PART_MAX || len == text.len || text.data[len] != '.'))
            return 0;
        // Release candidates have patch levels such as 240.
        version = version * VERSION_PART_MAX +
                  (unsigned)(part < VERSION_PART_MAX ? part : VERSION_PART_MAX - 1);
        if (i < 2) text = bytes_from(text, len + 1);
    }
    return version;
}

/* `field` begins with a line break, and ends with a colon. Empty: the text has no such field. */
static struct bytes text_after(struct bytes info, const char *field) {
    const uint8_t *at = info.len == 0 ? NULL : memmem(info.data, info.len, field, strlen(field));
    return bytes_from(info, at == NULL ? info.len : (size_t)(at - info.data) + strlen(field));
}

enum rdb_backlen rdb_backlen_of_valkey(struct bytes version) {
    unsigned number = parse_release(version);
    bool is_narrow = number >= VERSION(9, 1, 0) && number <= VERSION(9, 1, 2);
    return is_narrow ? RDB_BACKLEN_NARROW : RDB_BACKLEN_WIDE;
}

enum rdb_backlen rdb_backlen_of_info(struct bytes info) {
    if (text_after(info, "\ndunlin_version:").len > 0) return RDB_BACKLEN_WIDE;
    struct bytes of_valkey = text_after(info, "\nvalkey_version:");
    if (of_valkey.len > 0) return rdb_backlen_of_valkey(of_valkey);
    unsigned number = parse_release(text_after(info, "\nredis_version:"));
    if (number == 0) return RDB_BACKLEN_UNKNOWN;
    bool is_narrow = (number >= VERSION(8, 8, 0) && number <= VERSION(8, 8, 4)) ||
                     (number >= VERSION(8, 10, 0) && number <= VERSION(8, 10, 3));
    return is_narrow ? RDB_BACKLEN_NARROW : RDB_BACKLEN_WIDE;
}

bool rdb_dialect_of_header(const uint8_t *header, enum rdb_dialect *out, unsigned *out_version) {
    bool is_redis = memcmp(header, "REDIS", 5) == 0;
    bool is_valkey = memcmp(header, "VALKEY", 6) == 0;
    *out_version = is_redis    ? parse_version(header + 5, 4)
                   : is_valkey ? parse_version(header + 6, 3)
                               : 0;
    *out = rdb_dialect_of_version(*out_version);
    return *out_version != 0 && (*out == RDB_DIALECT_VALKEY) == is_valkey;
}

struct bytes rdb_dialect_header(enum rdb_dialect dialect) {
    return bytes_of_text(dialects[dialect].header);
}

unsigned rdb_dialect_version(enum rdb_dialect dialect) {
    return dialects[dialect].version;
}

bool rdb_dialect_has_type(enum rdb_dialect dialect, unsigned type) {
    switch (type) {
    case 8:
        return false; // This number was never used.
    case RDB_TYPE_HASH_TIMED_VALKEY:
        return dialect == RDB_DIALECT_VALKEY;
    case RDB_TYPE_HASH_TIMED_REDIS:
    case RDB_TYPE_HASH_TIMED_LISTPACK:
        return dialect >= RDB_DIALECT_REDIS;
    case RDB_TYPE_STREAM_4:
        return dialect >= RDB_DIALECT_REDIS_13;
    case RDB_TYPE_STREAM_5:
    case RDB_TYPE_ARRAY:
        return dialect >= RDB_DIALECT_REDIS_14;
    default:
        return type <= RDB_TYPE_STREAM_3;
    }
}

enum rdb_type rdb_dialect_type(enum rdb_dialect dialect, enum rdb_type type) {
    if (UNLIKELY(type == RDB_TYPE_STREAM_2) && dialect >= RDB_DIALECT_REDIS_13)
        return dialect == RDB_DIALECT_REDIS_13 ? RDB_TYPE_STREAM_4 : RDB_TYPE_STREAM_5;
    if (LIKELY(type != RDB_TYPE_HASH_TIMED_VALKEY) || dialect == RDB_DIALECT_VALKEY) return type;
    return dialect == RDB_DIALECT_COMMON ? RDB_TYPE_HASH : RDB_TYPE_HASH_TIMED_REDIS;
}

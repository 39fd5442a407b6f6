/* A record: a key with its value in one allocation.
 *
 *     header      8 bytes
 *     key length  8 bytes, only in a wide record
 *     deadline    only if it has one: 4 bytes, or 8 in a wide record
 *     key
 *     payload     the value itself (a short string, an integer in 8 bytes, or a small collection),
 *                 or a pointer in 8 bytes to the structure that the type keeps
 *
 * The header, from the lowest bit:
 *
 *     bits  0..3   tag: the type's code, or RECORD_EXTENDED
 *           4..7   encoding
 *           8      has a deadline
 *           9..12  marks: which snapshot passes have it
 *          13..36  LRU or LFU clock
 *          37..44  key length; RECORD_LONG_KEY in a wide record
 *          45..52  the high bits of a deadline of 4 bytes
 *          53..63  payload length
 *
 * Those 40 bits count milliseconds from 2020 to 2054. A record is *wide* when its deadline lies
 * outside these years, or when its key is longer than RECORD_SHORT_KEY_MAX.
 *
 * A type whose code does not fit into the tag names itself in one more byte, after the payload.
 *
 * Where a key is all there is, as in a set, a record may be *bare*. Its header is two bytes:
 *
 *     bits  0..3   tag: RECORD_BARE
 *           4..8   0
 *           9..15  key length
 *
 * A bare record has no payload, deadline, marks or clock. Only record_key, record_has_deadline,
 * record_free and record_memory_used accept it.
 *
 * A record has one owner: the bucket that points to it. No other pointer to it may be kept after
 * its slot is unlocked, since growth and defragmentation move it. Keys of a keyspace, fields of a
 * hash and members of a set are all records.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "server/base/bytes.h"
#include "server/base/mem.h"

#define RECORD_INLINE_MAX 2047u   /* Longest payload that is stored in the record. */
#define RECORD_SHORT_KEY_MAX 254u /* Longer keys have their length in 8 bytes of their own. */
#define RECORD_LONG_KEY 255u
#define RECORD_EPOCH_MS INT64_C(1577836800000) /* 2020-01-01 */

/* A bit of the encoding: parts of the value (the fields of a hash) have deadlines of their own. The
 * payload then points to a `struct timed_parts`, unless the encoding also has RECORD_LISTED_PARTS:
 * then the value is a body that lists the deadlines (body.h). */
#define RECORD_TIMED_PARTS 8u
#define RECORD_LISTED_PARTS 2u

/* A bit of the encoding of the types 1 to RECORD_EMBEDDING_TYPE_MAX, which are the collections: the
 * payload is the collection's body (body.h). */
#define RECORD_EMBEDDED 4u
#define RECORD_EMBEDDING_TYPE_MAX 4u

#define RECORD_EXTENDED 14u /* The tag of all types from this code on. */
#define RECORD_BARE 15u     /* The tag of a bare record. */
#define RECORD_BARE_KEY_MAX 127u
#define RECORD_BARE_HEADER_BYTES 2u

struct record {
    uint64_t header;
};

enum {
    RECORD_TYPE_SHIFT = 0,
    RECORD_ENCODING_SHIFT = 4,
    RECORD_DEADLINE_SHIFT = 8,
    RECORD_MARKS_SHIFT = 9,
    RECORD_ACCESS_SHIFT = 13,
    RECORD_KEY_LEN_SHIFT = 37,
    RECORD_DEADLINE_HIGH_SHIFT = 45,
    RECORD_PAYLOAD_LEN_SHIFT = 53,
};

static inline unsigned record_tag(const struct record *record) {
    return (unsigned)record->header & 15u;
}

static inline unsigned record_encoding(const struct record *record) {
    return (unsigned)(record->header >> RECORD_ENCODING_SHIFT) & 15u;
}

static inline void record_set_encoding(struct record *record, unsigned encoding) {
    record->header = (record->header & ~((uint64_t)15 << RECORD_ENCODING_SHIFT)) |
                     ((uint64_t)encoding << RECORD_ENCODING_SHIFT);
}

static inline bool record_has_deadline(const struct record *record) {
    return (record->header >> RECORD_DEADLINE_SHIFT) & 1u;
}

static inline bool record_has_timed_parts(const struct record *record) {
    return (record_encoding(record) & RECORD_TIMED_PARTS) != 0;
}

/* True when the record or a part of its value has a deadline: one test for both. */
static inline bool record_is_timed(const struct record *record) {
    return (record->header & ((uint64_t)1 << RECORD_DEADLINE_SHIFT |
                              (uint64_t)RECORD_TIMED_PARTS << RECORD_ENCODING_SHIFT)) != 0;
}

/* A bit for each snapshot pass: set when the pass has this record already, or does not need it. */
static inline unsigned record_marks(const struct record *record) {
    return (unsigned)(record->header >> RECORD_MARKS_SHIFT) & 15u;
}

static inline void record_set_marks(struct record *record, unsigned marks) {
    record->header = (record->header & ~((uint64_t)15 << RECORD_MARKS_SHIFT)) |
                     ((uint64_t)marks << RECORD_MARKS_SHIFT);
}

/* The 24-bit LRU or LFU clock: seconds, or minutes and a counter. */
static inline uint32_t record_access(const struct record *record) {
    return (uint32_t)(record->header >> RECORD_ACCESS_SHIFT) & 0xffffffu;
}

static inline void record_set_access(struct record *record, uint32_t access) {
    record->header = (record->header & ~((uint64_t)0xffffff << RECORD_ACCESS_SHIFT)) |
                     ((uint64_t)(access & 0xffffffu) << RECORD_ACCESS_SHIFT);
}

/* True for every wide record. */
static inline bool record_has_long_key(const struct record *record) {
    return ((record->header >> RECORD_KEY_LEN_SHIFT) & 255u) == RECORD_LONG_KEY;
}

static inline size_t record_key_offset(const struct record *record) {
    size_t narrow = sizeof(uint64_t) + (record_has_deadline(record) ? 4u : 0u);
    return __builtin_expect(record_has_long_key(record), 0) ? 2 * narrow : narrow;
}

static inline size_t record_key_len(const struct record *record) {
    size_t len = (record->header >> RECORD_KEY_LEN_SHIFT) & 255u;
    if (__builtin_expect(len != RECORD_LONG_KEY, 1)) return len;
    uint64_t long_len;
    memcpy(&long_len, (const uint8_t *)record + 8, 8);
    return long_len;
}

static inline bool record_is_bare(const struct record *record) {
    return record_tag(record) == RECORD_BARE;
}

/* The view ends when the record moves or is freed. */
static inline struct bytes record_key(const struct record *record) {
    if (__builtin_expect(record_is_bare(record), 0))
        return bytes_of((const uint8_t *)record + 2, (record->header >> 9) & 127u);
    return bytes_of((const uint8_t *)record + record_key_offset(record), record_key_len(record));
}

/* Length of the payload in the record: that of the string, or 8 for an integer or a pointer. */
static inline size_t record_payload_len(const struct record *record) {
    return (size_t)(record->header >> RECORD_PAYLOAD_LEN_SHIFT);
}

/* For a payload that changes in place. The caller has checked that the allocation has room. Not
 * for RECORD_EXTENDED. */
static inline void record_set_payload_len(struct record *record, size_t len) {
    record->header = (record->header & (((uint64_t)1 << RECORD_PAYLOAD_LEN_SHIFT) - 1)) |
                     ((uint64_t)len << RECORD_PAYLOAD_LEN_SHIFT);
}

static inline uint8_t *record_wide_payload(const struct record *record) {
    uint64_t key_len;
    memcpy(&key_len, (const uint8_t *)record + 8, 8);
    return (uint8_t *)record + (record_has_deadline(record) ? 24u : 16u) + key_len;
}

static inline uint8_t *record_payload(const struct record *record) {
    size_t key_len = (record->header >> RECORD_KEY_LEN_SHIFT) & 255u;
    if (__builtin_expect(key_len == RECORD_LONG_KEY, 0)) return record_wide_payload(record);
    return (uint8_t *)record + sizeof(uint64_t) + (record_has_deadline(record) ? 4u : 0u) + key_len;
}

/* The byte is an offset, so the compiler reduces a comparison with a lower code to one of the tag. */
static inline unsigned record_type(const struct record *record) {
    if (__builtin_expect(record_tag(record) != RECORD_EXTENDED, 1)) return record_tag(record);
    return RECORD_EXTENDED + record_payload(record)[record_payload_len(record)];
}

/* The payload of a record that is an integer or a pointer. It may be unaligned. */
static inline void *record_pointer(const struct record *record) {
    void *pointer;
    memcpy(&pointer, record_payload(record), sizeof(pointer));
    return pointer;
}

static inline void record_set_pointer(struct record *record, void *pointer) {
    memcpy(record_payload(record), &pointer, sizeof(pointer));
}

static inline int64_t record_integer(const struct record *record) {
    int64_t value;
    memcpy(&value, record_payload(record), sizeof(value));
    return value;
}

static inline void record_set_integer(struct record *record, int64_t value) {
    memcpy(record_payload(record), &value, sizeof(value));
}

/* Unix time in ms; 0 when the record has none. */
static inline int64_t record_deadline_ms(const struct record *record) {
    if (!record_has_deadline(record)) return 0;
    if (__builtin_expect(record_has_long_key(record), 0)) {
        int64_t deadline;
        memcpy(&deadline, (const uint8_t *)record + 16, 8);
        return deadline;
    }
    uint32_t low;
    memcpy(&low, (const uint8_t *)record + 8, 4);
    uint64_t high = (record->header >> RECORD_DEADLINE_HIGH_SHIFT) & 255u;
    return RECORD_EPOCH_MS + (int64_t)(high << 32 | low);
}

/* The content of a new record. `payload.data` may be NULL: the caller then fills in the bytes. */
struct record_spec {
    unsigned type;
    unsigned encoding;
    struct bytes key;
    struct bytes payload; /* At most RECORD_INLINE_MAX bytes. */
    bool has_deadline;
    int64_t deadline_ms;
    uint32_t access;
};

/* Never NULL. The caller owns it until a table takes it; release with record_free. */
struct record *record_create(const struct record_spec *spec);

/* A record with a pointer (or integer) as payload. */
struct record *record_create_pointer(const struct record_spec *spec, void *pointer);

/* The allocator's size class for `size` bytes: steps of 16 up to RECORD_EVEN_SIZES_MAX, then four
 * steps for each doubling. With another allocator this only costs memory. */
#define RECORD_EVEN_SIZES_MAX 128u
static inline size_t record_size_class(size_t size) {
    size_t step = (size_t)1 << (61 - __builtin_clzll((size - 1) | RECORD_EVEN_SIZES_MAX / 2));
    return (size + step - 1) & ~(step - 1);
}

/* mem_usable_size of a block that was allocated with `size` bytes, without a call into jemalloc. */
static inline size_t record_block_size(const void *block UNUSED, size_t size UNUSED) {
#ifdef DUNLIN_JEMALLOC
    return size <= sizeof(uint64_t) ? sizeof(uint64_t) : record_size_class(size);
#else
    return mem_usable_size(block);
#endif
}

/* The allocation of a record with RECORD_EMBEDDED, which has `head_len` bytes before its payload.
 * The payload may grow into all of it, and may be replaced by a pointer. */
static inline size_t record_embedding_size(size_t head_len, size_t payload_len) {
    return record_size_class(head_len +
                             (payload_len < sizeof(void *) ? sizeof(void *) : payload_len));
}

/* As record_create, with an allocation of that size. */
struct record *record_create_embedding(const struct record_spec *spec);

/* A record without a value: bare when the key is short enough. */
struct record *record_create_bare(struct bytes key);
/* Writes a bare record into the caller's memory, which has at least 8 bytes. */
struct record *record_init_bare(void *memory, struct bytes key);

/* Frees the record's own allocation, not the value that it points to. NULL is fine. */
void record_free(struct record *record);

/* Replaces key, payload or deadline. Only the returned record is valid. Marks and clock stay. */
struct record *record_with_payload(struct record *record, unsigned encoding, struct bytes payload);
struct record *record_with_deadline(struct record *record, bool has_deadline, int64_t deadline_ms);
struct record *record_with_key(struct record *record, struct bytes key);

/* Bytes that the allocator holds for the record itself. */
size_t record_memory_used(const struct record *record);

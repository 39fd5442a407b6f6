/* Payloads: framing, digests across encodings, commands; and files that give them. */
#include <stdio.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/rdb/rdb_dump.h"
#include "server/rdb/rdb_format.h"
#include "tools/payload/payload.h"
#include "tools/payload/rdb_keys.h"

#define VALUE(text) BYTES_LITERAL(text)

static struct buffer payload_of(unsigned type, struct bytes value) {
    struct buffer payload = {0};
    payload_append(type, value, &payload);
    return payload;
}

static uint64_t digest_of(unsigned type, struct bytes value) {
    struct buffer payload = payload_of(type, value);
    uint64_t digest = 0;
    cr_assert_eq(payload_digest(buffer_view(&payload), 0, &digest), STATUS_OK);
    buffer_deinit(&payload);
    return digest;
}

Test(payload, says_the_lowest_version_that_has_the_type) {
    static const struct {
        unsigned type;
        unsigned version;
    } cases[] = {
        {RDB_TYPE_STRING, 9},
        {RDB_TYPE_STREAM_1, 9},
        {RDB_TYPE_HASH_LISTPACK, 10},
        {RDB_TYPE_STREAM_2, 10},
        {RDB_TYPE_STREAM_3, 11},
        {RDB_TYPE_HASH_TIMED_VALKEY, 80},
        {RDB_TYPE_HASH_TIMED_REDIS, 12},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer payload = payload_of(cases[i].type, VALUE("\1x"));
        struct rdb_dump dump;
        cr_assert_eq(rdb_dump_open(buffer_view(&payload), &dump), STATUS_OK);
        cr_assert_eq(dump.version, cases[i].version, "type %u", cases[i].type);
        cr_assert(bytes_equal(bytes_from(dump.content, 1), VALUE("\1x")));
        buffer_deinit(&payload);
    }
}

Test(payload, digests_ignore_encoding_and_order_of_sets) {
    uint64_t set = digest_of(RDB_TYPE_SET, VALUE("\2\1"
                                                 "1\1"
                                                 "2"));
    cr_assert_eq(set, digest_of(RDB_TYPE_SET, VALUE("\2\1"
                                                    "2\1"
                                                    "1")));
    cr_assert_eq(set, digest_of(RDB_TYPE_SET_INTSET, VALUE("\x0c\2\0\0\0\2\0\0\0\1\0\2\0")));
    cr_assert_neq(set, digest_of(RDB_TYPE_SET, VALUE("\2\1"
                                                     "1\1"
                                                     "3")));
    cr_assert_neq(set, digest_of(RDB_TYPE_SET, VALUE("\1\1"
                                                     "1")));
    cr_assert_neq(set, digest_of(RDB_TYPE_LIST, VALUE("\2\1"
                                                      "1\1"
                                                      "2")));
}

Test(payload, digests_see_order_of_lists_and_pairs_of_hashes) {
    cr_assert_neq(digest_of(RDB_TYPE_LIST, VALUE("\2\1a\1b")),
                  digest_of(RDB_TYPE_LIST, VALUE("\2\1b\1a")));
    uint64_t hash = digest_of(RDB_TYPE_HASH, VALUE("\2\1a\1x\1b\1y"));
    cr_assert_eq(hash, digest_of(RDB_TYPE_HASH, VALUE("\2\1b\1y\1a\1x")));
    cr_assert_neq(hash, digest_of(RDB_TYPE_HASH, VALUE("\2\1a\1y\1b\1x")));
    cr_assert_neq(digest_of(RDB_TYPE_STRING, VALUE("\1a")),
                  digest_of(RDB_TYPE_STRING, VALUE("\1b")));
}

Test(payload, compares_whatever_it_can_read) {
    struct buffer plain = payload_of(RDB_TYPE_SET, VALUE("\1\1"
                                                         "7"));
    struct buffer packed = payload_of(RDB_TYPE_SET_INTSET, VALUE("\x0a\2\0\0\0\1\0\0\0\7\0"));
    struct buffer module = payload_of(RDB_TYPE_MODULE, VALUE("\1\0"));
    struct buffer other = payload_of(RDB_TYPE_MODULE, VALUE("\2\0"));
    cr_assert(payload_is_same(buffer_view(&plain), buffer_view(&packed)));
    cr_assert(payload_is_same(buffer_view(&module), buffer_view(&module)));
    cr_assert(!payload_is_same(buffer_view(&module), buffer_view(&other)));
    cr_assert(!payload_is_same(buffer_view(&module), buffer_view(&plain)));
    buffer_deinit(&plain);
    buffer_deinit(&packed);
    buffer_deinit(&module);
    buffer_deinit(&other);
}

Test(payload, refuses_damage_and_modules) {
    struct buffer payload = payload_of(RDB_TYPE_STRING, VALUE("\1a"));
    uint64_t digest;
    payload.data[2] ^= 1;
    cr_assert_eq(payload_digest(buffer_view(&payload), 0, &digest), STATUS_BAD_CHECKSUM);
    cr_assert_eq(payload_digest(bytes_of(payload.data, 5), 0, &digest), STATUS_BAD_FORMAT);
    buffer_deinit(&payload);
    payload = payload_of(RDB_TYPE_MODULE, VALUE("\1\0"));
    cr_assert_eq(payload_digest(buffer_view(&payload), 0, &digest), STATUS_UNSUPPORTED);
    struct buffer out = {0};
    size_t count = 0;
    const struct payload_key key = {.name = BYTES_LITERAL("key")};
    cr_assert_eq(payload_write_commands(&key, buffer_view(&payload), &out, &count),
                 STATUS_UNSUPPORTED, "else its key would be deleted, and nothing built");
    cr_assert_eq(out.len, 0);
    buffer_deinit(&out);
    buffer_deinit(&payload);
    payload = payload_of(RDB_TYPE_LIST, VALUE("\7\1a")); /* Claims more than there is. */
    cr_assert_neq(payload_digest(buffer_view(&payload), 0, &digest), STATUS_OK);
    buffer_deinit(&payload);
}

Test(payload, is_told_as_a_transaction) {
    struct buffer payload = payload_of(RDB_TYPE_LIST, VALUE("\2\1a\1b"));
    struct buffer out = {0};
    size_t count = 0;
    const struct payload_key key = {.name = VALUE("k\0"), .db = 3, .expires_at_ms = 77};
    cr_assert_eq(payload_write_commands(&key, buffer_view(&payload), &out, &count), STATUS_OK);
    cr_assert_eq(count, 6);
    cr_assert(bytes_equal(buffer_view(&out),
                          VALUE("*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$2\r\nk\0\r\n"
                                "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n"
                                "*4\r\n$5\r\nRPUSH\r\n$2\r\nk\0\r\n$1\r\na\r\n$1\r\nb\r\n"
                                "*3\r\n$9\r\nPEXPIREAT\r\n$2\r\nk\0\r\n$2\r\n77\r\n"
                                "*1\r\n$4\r\nEXEC\r\n")),
              "%.*s", (int)out.len, (char *)out.data);
    buffer_deinit(&out);
    buffer_deinit(&payload);
}

/* ---- files ---- */

#define HEADER "REDIS0011"
#define CHECKSUM "\0\0\0\0\0\0\0\0"

static struct rdb_keys *open_file(struct bytes content) {
    char path[] = "/tmp/rdb-keys-XXXXXX";
    struct buffer error = {0};
    struct rdb_keys *keys = NULL;
    int file = mkstemp(path);
    cr_assert_eq(write(file, content.data, content.len), (ssize_t)content.len);
    close(file);
    cr_assert_eq(rdb_keys_open(path, &keys, &error), STATUS_OK);
    unlink(path);
    return keys;
}

Test(rdb_keys, gives_what_restore_needs) {
    struct rdb_keys *keys = open_file(VALUE(HEADER "\xfa\1a\1b\xf5\4code\xfe\3\xfb\2\1"
                                                   "\xfc\x10\0\0\0\0\0\0\0\xf8\5\0\1k\1v"
                                                   "\xf9\7\1\1l\1\1x\xff" CHECKSUM));
    struct rdb_keys_item item;
    struct buffer error = {0};
    cr_assert_eq(rdb_keys_next(keys, &item, &error), STATUS_OK);
    cr_assert(item.kind == RDB_KEYS_LIBRARY && bytes_equal_text(item.value, "code"));
    cr_assert_eq(rdb_keys_next(keys, &item, &error), STATUS_OK);
    cr_assert(item.kind == RDB_KEYS_KEY && item.db == 3 && bytes_equal_text(item.name, "k"));
    cr_assert(item.type == RDB_TYPE_STRING && bytes_equal_text(item.value, "\1v"));
    cr_assert(item.expires_at_ms == 16 && item.idle_seconds == 5 && item.freq == -1);
    cr_assert_eq(rdb_keys_next(keys, &item, &error), STATUS_OK);
    cr_assert(item.type == RDB_TYPE_LIST && bytes_equal_text(item.value, "\1\1x"));
    cr_assert(item.expires_at_ms == 0 && item.idle_seconds == -1 && item.freq == 7);
    cr_assert_eq(rdb_keys_next(keys, &item, &error), STATUS_OK);
    cr_assert_eq(item.kind, RDB_KEYS_END);
    cr_assert_eq(rdb_keys_offset(keys), rdb_keys_size(keys));
    rdb_keys_close(keys);
}

Test(rdb_keys, tells_where_a_file_is_damaged) {
    struct rdb_keys *keys = open_file(VALUE(HEADER "\0\1k\7v"));
    struct rdb_keys_item item;
    struct buffer error = {0};
    cr_assert_eq(rdb_keys_next(keys, &item, &error), STATUS_CLOSED);
    cr_assert(error.len > 0);
    rdb_keys_close(keys);
    buffer_clear(&error);
    cr_assert_eq(rdb_keys_open("/none", &keys, &error), STATUS_IO_ERROR);
    buffer_append_u8(&error, 0);
    cr_assert_str_eq((char *)error.data, "Can't read /none: No such file or directory");
    buffer_deinit(&error);
}

/* Hello messages: how sentinels find each other and spread who the primary is.
 *
 *     ip,port,id,current epoch,shard,primary's ip,primary's port,config epoch[,signatures]
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"

#define EPOCH_MAX (UINT64_C(1) << 62)
MUST_USE bool epoch_parse(struct bytes text, uint64_t *out);

/* Who a sentinel is: SENTINEL_ID_LENGTH letters and digits. */
bool id_is_valid(struct bytes id);

struct hello {
    struct bytes host; /* Of the sentinel that says it. */
    uint16_t port;
    struct bytes id;
    uint64_t current_epoch;
    struct bytes shard;
    struct bytes primary_host;
    uint16_t primary_port;
    uint64_t config_epoch;
    struct bytes signed_text; /* The first eight fields. */
    struct bytes signatures;  /* Empty: it has none. */
};

/* False for anything but these fields, with an id of SENTINEL_ID_LENGTH bytes, ports and epochs. The
 * parts of `out` point into `payload`. Source: specification 6. */
MUST_USE bool hello_parse(struct bytes payload, struct hello *out);

void hello_write(const struct hello *hello, struct buffer *out);

struct hello_keys {
    const char *passwords[2]; /* Each may be NULL. */
};

/* Appends a signature for each password to a written message. False: OpenSSL offers no HMAC. */
MUST_USE bool hello_sign(struct buffer *payload, struct hello_keys keys);
bool hello_is_signed(const struct hello *hello, struct hello_keys keys); /* With any of them. */

/* The payload of a SETTINGS frame: the state of a client that its commands depend on.
 *
 *     flags (1 byte) | protocol (1) | durability (1) | database (4, little-endian) |
 *     length of the address (1) | address | user name
 */
#pragma once

#include "server/base/buffer.h"

enum {
    STREAM_NO_TOUCH = 1 << 0,
    STREAM_ASKING = 1 << 1,  /* For the next command or transaction. */
    STREAM_UNWATCH = 1 << 2, /* Now. */
    STREAM_NOPASS = 1 << 3,  /* The user needs no password at the entry. */
    STREAM_ADDRESS_MAX = 63,
};

struct stream_settings {
    uint8_t flags;
    uint8_t resp;
    uint8_t durability; /* As in struct session. */
    uint32_t db;
    struct bytes address; /* The client's, for logs. */
    struct bytes user;
};

void stream_settings_write(const struct stream_settings *settings, struct buffer *out);
/* The result borrows from `payload`. False: it is malformed. */
MUST_USE bool stream_settings_parse(struct bytes payload, struct stream_settings *out);

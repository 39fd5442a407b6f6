/* A list of IPv4 and IPv6 subnets, and whether a peer is in one of them. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include "server/base/buffer.h"

#define SUBNETS_MAX 256u

struct subnet {
    uint8_t address[16]; /* IPv4 in its mapped form, ::ffff:a.b.c.d. */
    uint8_t prefix_bits; /* Of all 128. */
};

struct subnets {
    uint32_t count;
    struct subnet items[SUBNETS_MAX];
};

/* Parses addresses with an optional "/prefix", separated by white space or commas. On failure appends
 * the reason to `error`. */
bool subnets_parse(const char *text, struct subnets *out, struct buffer *error);

/* An IPv4 peer is only in IPv4 subnets, so not in ::/0. The peer of a Unix socket is in none. */
bool subnets_contain(const struct subnets *subnets, const struct sockaddr_storage *peer);

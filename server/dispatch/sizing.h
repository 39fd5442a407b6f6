/* Defaults that grow with the server. */
#pragma once

#include <stdint.h>

struct command_modules;

/* The size of the server for `option`: maxmemory, or the data if there is
 * none. 0 if the operator has set the option. Takes some microseconds; the caller's turn is held. */
uint64_t sizing_server_bytes(const struct command_modules *modules, const char *option);

/* `bytes`, or the `share`th part of the server in whole megabytes if that is more. 0 stays 0: no limit. */
static inline uint64_t sizing_grow(uint64_t bytes, uint64_t server_bytes, uint64_t share) {
    uint64_t part = server_bytes / share >> 20 << 20;
    return bytes != 0 && part > bytes ? part : bytes;
}

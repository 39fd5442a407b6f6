/* Any text is refused with a reason, or gives subnets that contain their own addresses. */
#include <netinet/in.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/net/io/subnets.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *text = bytes_copy_text(bytes_of(data, size));
    struct subnets subnets;
    struct buffer error = {0};
    bool is_parsed = subnets_parse(text, &subnets, &error);
    ASSERT(is_parsed == (error.len == 0));
    for (uint32_t i = 0; i < subnets.count; i++) {
        struct sockaddr_storage peer = {.ss_family = AF_INET6};
        struct in6_addr *address = &((struct sockaddr_in6 *)&peer)->sin6_addr;
        memcpy(address, subnets.items[i].address, sizeof(*address));
        bool is_wider_than_ipv4 =
            IN6_IS_ADDR_V4MAPPED(address) && subnets.items[i].prefix_bits < 96;
        ASSERT(subnets_contain(&subnets, &peer) || is_wider_than_ipv4);
    }
    buffer_deinit(&error);
    mem_free(text);
    return 0;
}

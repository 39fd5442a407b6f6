#include "server/net/io/subnets.h"

#include <arpa/inet.h>
#include <string.h>

#include "server/base/number.h"

enum { ADDRESS_BITS = 128, IPV4_BITS = 32, SHOWN_MAX = 64 };

static const char separators[] = ", \t\r\n";
static const struct subnet all_ipv4 = {{[10] = 0xff, [11] = 0xff}, ADDRESS_BITS - IPV4_BITS};

static uint8_t *ipv4_part(struct subnet *subnet) {
    return subnet->address + all_ipv4.prefix_bits / 8;
}

static bool parse_subnet(struct bytes word, struct subnet *out) {
    char text[INET6_ADDRSTRLEN + sizeof("/128")];
    if (word.len >= sizeof(text)) return false;
    bytes_to_text(word, text, sizeof(text));
    char *slash = strchr(text, '/');
    if (slash != NULL) *slash = '\0';
    *out = all_ipv4;
    bool is_ipv4 = inet_pton(AF_INET, text, ipv4_part(out)) == 1;
    if (!is_ipv4 && inet_pton(AF_INET6, text, out->address) != 1) return false;
    uint64_t width = is_ipv4 ? IPV4_BITS : ADDRESS_BITS;
    uint64_t bits = width;
    if (slash != NULL && (!number_parse_u64(bytes_of_text(slash + 1), &bits) || bits > width))
        return false;
    out->prefix_bits = (uint8_t)(ADDRESS_BITS - width + bits);
    return true;
}

bool subnets_parse(const char *text, struct subnets *out, struct buffer *error) {
    out->count = 0;
    for (text += strspn(text, separators); *text != '\0'; text += strspn(text, separators)) {
        size_t len = strcspn(text, separators);
        if (out->count == SUBNETS_MAX) {
            buffer_append_format(error, "Too many subnets: at most %u", SUBNETS_MAX);
            return false;
        }
        if (!parse_subnet(bytes_of(text, len), &out->items[out->count])) {
            buffer_append_format(error,
                                 "'%.*s' is not an IP address or a subnet such as 10.0.0.0/8",
                                 (int)(len < SHOWN_MAX ? len : SHOWN_MAX), text);
            return false;
        }
        out->count++;
        text += len;
    }
    return true;
}

static bool contains(const struct subnet *subnet, const uint8_t *address) {
    unsigned whole = subnet->prefix_bits / 8;
    unsigned rest = subnet->prefix_bits % 8;
    return memcmp(subnet->address, address, whole) == 0 &&
           (rest == 0 || (subnet->address[whole] ^ address[whole]) >> (8 - rest) == 0);
}

bool subnets_contain(const struct subnets *subnets, const struct sockaddr_storage *peer) {
    struct subnet host = all_ipv4;
    if (peer->ss_family == AF_INET) {
        memcpy(ipv4_part(&host), &((const struct sockaddr_in *)peer)->sin_addr, IPV4_BITS / 8);
    } else if (peer->ss_family == AF_INET6) {
        memcpy(host.address, &((const struct sockaddr_in6 *)peer)->sin6_addr, ADDRESS_BITS / 8);
    } else {
        return false;
    }
    unsigned min_bits = contains(&all_ipv4, host.address) ? all_ipv4.prefix_bits : 0;
    for (uint32_t i = 0; i < subnets->count; i++) {
        const struct subnet *subnet = &subnets->items[i];
        if (subnet->prefix_bits >= min_bits && contains(subnet, host.address)) return true;
    }
    return false;
}

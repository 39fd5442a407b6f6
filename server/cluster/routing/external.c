#include "server/cluster/routing/external.h"

#include <arpa/inet.h>
#include <string.h>

#include "server/base/number.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-."

/* 0 if the text ends with no valid port. */
static uint16_t port_of(const char *text) {
    const char *colon = strrchr(text, ':');
    int64_t port = 0;
    if (colon == NULL || !number_parse_i64(bytes_of_text(colon + 1), &port)) return 0;
    return port > 0 && port <= UINT16_MAX ? (uint16_t)port : 0;
}

bool external_parse(const char *text, struct external_address *out) {
    struct in6_addr ipv6;
    out->port = port_of(text);
    if (out->port == 0 || strlen(text) >= sizeof(out->host)) return false;
    size_t len = (size_t)(strrchr(text, ':') - text);
    bytes_to_text(bytes_of(text, len), out->host, sizeof(out->host));
    return len > 0 && (strspn(out->host, NAME_CHARACTERS) == len ||
                       inet_pton(AF_INET6, out->host, &ipv6) == 1);
}

bool external_is_client(const char *local_address, uint64_t external_port) {
    return external_port != 0 && port_of(local_address) == external_port;
}

void external_apply(struct bus_node_view *view, bool is_encrypted,
                    struct external_address *storage) {
    if (!external_parse(view->external, storage)) return;
    // Clients differ in the field that they connect to.
    view->client_ipv4 = view->client_ipv6 = view->hostname = storage->host;
    view->client_port = is_encrypted ? 0 : storage->port;
    view->client_tls_port = is_encrypted ? storage->port : 0;
}

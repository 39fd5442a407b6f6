/* INFO tls: the certificates in use, when each expires, and the progress of a switch to TLS. */
#include <stdio.h>

#include "server/base/clock.h"
#include "server/metrics/metric.h"
#include "server/net/network_internal.h"
#include "server/net/tls_plain_clients.h"

struct certificate_sample {
    char serial[64];
    int64_t expires_s;
};

struct tls_sample {
    struct certificate_sample server;
    struct certificate_sample client;
    struct certificate_sample ca;
    bool is_in_use;
    bool is_in_transition;
    int64_t plain_connections;
    uint64_t plain_total;
};

void network_count_plain(struct network *network, int change) {
    atomic_fetch_add_explicit(&network->plain_count, change, memory_order_relaxed);
    if (change > 0) atomic_fetch_add_explicit(&network->plain_total, 1, memory_order_relaxed);
}

static void fill(struct certificate_sample *out, bool is_there,
                 const struct tls_certificate *certificate) {
    snprintf(out->serial, sizeof(out->serial), "%s", is_there ? certificate->serial : "none");
    int64_t left_s = certificate->not_after_s - (int64_t)(clock_wall_ms() / 1000);
    out->expires_s = is_there && left_s > 0 ? left_s : 0;
}

static void read_certificates(void *state, struct metric_samples *out) {
    const struct network *network = state;
    struct tls_sample *sample = metric_samples_add(out, NULL);
    struct certificate_figures figures;
    certificates_describe(network->options->tls.certificates, &figures);
    fill(&sample->server, figures.has_server, &figures.server);
    fill(&sample->client, figures.has_client, &figures.client);
    fill(&sample->ca, figures.has_ca, &figures.ca);
    sample->is_in_use = tls_is_in_use(&network->options->tls);
    sample->is_in_transition = network->options->tls.is_in_transition;
    sample->plain_connections = atomic_load(&network->plain_count);
    sample->plain_total = atomic_load(&network->plain_total);
}

#define OF(member) METRIC_VALUE(struct tls_sample, member)
static const struct metric rows[] = {
    {.name = "tls_server_cert_serial",
     .value = OF(server.serial),
     .help = "Serial number of the server certificate, or none if there is no certificate."},
    {.name = "tls_server_cert_expires_in_seconds",
     .value = OF(server.expires_s),
     .unit = UNIT_SECONDS,
     .help = "Time until the server certificate expires."},
    {.name = "tls_client_cert_serial",
     .value = OF(client.serial),
     .help = "Serial number of the certificate for outgoing connections."},
    {.name = "tls_client_cert_expires_in_seconds",
     .value = OF(client.expires_s),
     .unit = UNIT_SECONDS,
     .help = "Time until the certificate for outgoing connections expires."},
    {.name = "tls_ca_cert_serial",
     .value = OF(ca.serial),
     .help = "Serial number of the CA certificate that expires first."},
    {.name = "tls_ca_cert_expires_in_seconds",
     .value = OF(ca.expires_s),
     .unit = UNIT_SECONDS,
     .help = "Time until the first CA certificate expires."},
    {.name = "tls_transition",
     .value = OF(is_in_transition),
     .only_if = OF(is_in_use),
     .help = "Whether tls-transition is on. Only on a server that uses TLS."},
    {.name = "tls_plain_connections",
     .value = OF(plain_connections),
     .only_if = OF(is_in_use),
     .help = "Open TCP connections without TLS: those of clients, replicas and other nodes, and "
             "links of the cluster bus. Only on a server that uses TLS."},
    {.name = "tls_plain_connections_received",
     .value = OF(plain_total),
     .type = METRIC_COUNTER,
     .only_if = OF(is_in_use),
     .help = "TCP connections without TLS since the start, including closed ones. Only on a server "
             "that uses TLS."},
    METRIC_END,
};
#undef OF

static const struct metric_group group = {
    .section = METRIC_SECTION_TLS,
    .rows = rows,
    .sample_size = sizeof(struct tls_sample),
    .read = read_certificates,
};

struct client_sample {
    struct plain_client client;
    uint64_t idle_s;
};

static void read_plain_clients(void *state, struct metric_samples *out) {
    const struct network *network = state;
    if (!network->options->tls.is_in_transition) return;
    struct plain_client clients[PLAIN_CLIENTS_MAX];
    uint32_t count = plain_clients_list(network->plain_clients, clients);
    uint64_t now_ms = clock_monotonic_ms();
    for (uint32_t i = 0; i < count; i++) {
        char label[16];
        snprintf(label, sizeof(label), "%u", i);
        struct client_sample *sample = metric_samples_add(out, label);
        *sample = (struct client_sample){clients[i], (now_ms - clients[i].seen_ms) / 1000};
    }
}

#define OF(member) METRIC_VALUE(struct client_sample, member)
static const struct metric client_rows[] = {
    {.name = "user",
     .value = OF(client.user),
     .help = "User of a client that has had a connection without TLS during the current "
             "`tls-transition`, or `(unknown)` if it has not logged in."},
    {.name = "address", .value = OF(client.host), .help = "IP address of a client without TLS."},
    {.name = "closed_connections",
     .value = OF(client.closed_count),
     .help = "Connections without TLS from this user and address that have ended."},
    {.name = "idle_seconds",
     .value = OF(idle_s),
     .unit = UNIT_SECONDS,
     .help = "Time since a connection without TLS from this user and address was last open."},
    METRIC_END,
};
#undef OF

static const struct metric_group client_group = {
    .section = METRIC_SECTION_TLS,
    .order = 1,
    .rows = client_rows,
    .sample_size = sizeof(struct client_sample),
    .read = read_plain_clients,
    .line = "tls_plain_client*",
    .label = "index",
    .family = "tls_plain_client",
};

const struct metric_group *const network_metrics[] = {&group, &client_group, NULL};

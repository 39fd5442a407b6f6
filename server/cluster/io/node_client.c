#include "server/cluster/io/node_client.h"

#include <stdio.h>

#include "server/cluster/node.h"
#include "server/replication/replication.h"

enum { ANSWER_MS = 10000 };

/* Finds out where the node listens. False: it is unknown. */
static bool find_address(struct cluster *cluster, const struct node_id *id, char *ip,
                         uint16_t *out_port) {
    struct bus_node_view node;
    cluster_lock(cluster);
    bool is_known = bus_node_find(cluster->bus, bytes_of(id->text, NODE_ID_LENGTH), &node);
    if (is_known) {
        snprintf(ip, BUS_IP_CAP, "%s", node.ip);
        *out_port = cluster->made_of.network->tls.encrypts_cluster ? node.tls_port : node.tcp_port;
    }
    cluster_unlock(cluster);
    return is_known && ip[0] != '\0' && *out_port != 0;
}

struct resp_client *node_client_connect(struct cluster *cluster, const struct node_id *node,
                                        struct bytes auth, const struct resp_client_events *events,
                                        resp_client_answer *on_login, void *arg) {
    const struct cluster_create_options *made_of = &cluster->made_of;
    const struct tls_options *tls = &made_of->network->tls;
    const struct replication_options *replication = made_of->modules->settings.replication;
    const struct resp_client_options options = {
        .link = {.certificates = tls->encrypts_cluster ? tls->certificates : NULL,
                 .bind_source = made_of->network->bind_source,
                 .no_delay = true,
                 .account = LEDGER_SLOT_MOVES},
        .timeout_ms = ANSWER_MS,
    };
    char ip[BUS_IP_CAP];
    uint16_t port = 0;
    if (!find_address(cluster, node, ip, &port)) return NULL;
    struct resp_client *client =
        resp_client_connect(made_of->node_loop, ip, port, &options, events, arg);
    const struct resp_login login = {.user = replication->primary_user,
                                     .password = buffer_view(&replication->primary_auth)};
    if (client == NULL) return NULL;
    if (auth.len > 0)
        resp_client_send_encoded(client, auth, on_login, arg);
    else
        resp_client_login(client, &login, on_login, arg);
    return client;
}

bool node_client_is_refused(const struct reply *reply) {
    return reply->kind == REPLY_ERROR &&
           !bytes_start_with(reply->text, "ERR AUTH <password> called without");
}

struct bytes node_client_refusal(const struct reply *reply) {
    return bytes_start_with(reply->text, "ERR unknown command")
               ? BYTES_LITERAL("ERR unknown command 'AUTH'")
               : reply->text;
}

bool node_client_is_other_kind(const struct reply *reply) {
    return reply->kind == REPLY_ERROR && (bytes_start_with(reply->text, "ERR syntax error") ||
                                          bytes_start_with(reply->text, "ERR unknown subcommand"));
}

/* CLUSTER MEET replies when the other node has answered, with an error if that node can't join this
 * cluster. After a second without an answer it replies OK, as other servers do, and the bus keeps
 * trying. */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/waiting/session_host.h"

enum { ANSWER_MS = 1000, ADDRESS_CAP = 72 };

/* A client that waits for a handshake. */
struct meeting {
    struct meeting *next;
    uint64_t session_id;
    uint64_t until_ms;
    char ip[BUS_IP_CAP];
    uint16_t port; /* Of the bus. */
    char address[ADDRESS_CAP];
};

/* Removes the entries that have timed out, and that of this session. The lock is held. */
static void drop(struct cluster *cluster, uint64_t session_id) {
    ASSERT_CLUSTER_LOCKED(cluster);
    uint64_t now_ms = clock_monotonic_ms();
    for (struct meeting **link = &cluster->commands.meetings; *link != NULL;) {
        struct meeting *meeting = *link;
        if (meeting->session_id != session_id && meeting->until_ms >= now_ms) {
            link = &meeting->next;
            continue;
        }
        *link = meeting->next;
        mem_free(meeting);
    }
}

static void on_timeout(struct session *session, void *arg) {
    struct cluster *cluster = arg;
    cluster_lock(cluster);
    drop(cluster, session->id);
    cluster_unlock(cluster);
    reply_ok(&session->reply);
    session_host_unblock(cluster->made_of.modules->host, session);
}

void meetings_end(struct cluster *cluster, const struct pending_effect *effect) {
    cluster_lock(cluster);
    for (struct meeting **link = &cluster->commands.meetings; *link != NULL;) {
        struct meeting *meeting = *link;
        if (meeting->port != effect->port || strcmp(meeting->ip, effect->ip) != 0) {
            link = &meeting->next;
            continue;
        }
        *link = meeting->next;
        struct bus_answer answer;
        answer_init(&answer, effect->result,
                    &(struct bus_result_args){.argument = bytes_of_text(meeting->address)});
        answers_reply(cluster, meeting->session_id, &answer);
        buffer_deinit(&answer.text);
        mem_free(meeting);
    }
    cluster_unlock(cluster);
}

/* Copies an address in the canonical form that the bus uses. */
static void copy_ip(struct bytes typed, char *out) {
    uint8_t parsed[sizeof(struct in6_addr)];
    bytes_to_text(typed, out, BUS_IP_CAP);
    if (inet_pton(AF_INET6, out, parsed) == 1) inet_ntop(AF_INET6, parsed, out, BUS_IP_CAP);
}

bool meetings_await(struct command_context *context, const struct bus_command *command) {
    struct cluster *cluster = context_modules(context)->cluster;
    struct session *session = context->session;
    if (!cluster_can_block_client(context)) return false;
    drop(cluster, session->id);
    struct meeting *meeting = mem_alloc_zero(sizeof(*meeting));
    meeting->session_id = session->id;
    meeting->until_ms = clock_monotonic_ms() + ANSWER_MS;
    int64_t port = command->has_bus_port ? command->bus_port : command->port + BUS_PORT_OFFSET;
    meeting->port = (uint16_t)port;
    copy_ip(command->ip, meeting->ip);
    snprintf(meeting->address, sizeof(meeting->address), "%s:%lld", meeting->ip,
             (long long)command->port);
    session->block = SESSION_BLOCKED_CLUSTER;
    session_host_block(context_modules(context)->host, session, ANSWER_MS, on_timeout, cluster);
    meeting->next = cluster->commands.meetings;
    cluster->commands.meetings = meeting;
    return true;
}

void meetings_deinit(struct cluster *cluster) {
    while (cluster->commands.meetings != NULL) {
        struct meeting *meeting = cluster->commands.meetings;
        cluster->commands.meetings = meeting->next;
        mem_free(meeting);
    }
}

/* The entry's connections to other nodes, and the attempts that wait on each. */
#include <errno.h>
#include <stdio.h>

#include "server/base/ledger.h"
#include "server/base/number.h"
#include "server/cluster/routing/owners.h"
#include "server/dispatch/execution/command_room.h"
#include "server/forward/fanout/host_internal.h"
#include "server/net/io/resp_client.h"
#include "server/net/network.h"

enum {
    TICK_MS = 250,
    SUSPECTED_TICKS = 2, /* Of silence, after which the bus's suspicion ends a connection. */
    DEPOSED_TICKS = 8,   /* The same for a node that has no slots. */
    IDLE_TICKS = 240,    /* An unused connection is closed. */
    PUSH_MAX = 32 << 20,
};
#define PART_MAX (UINT64_C(4) << 30)

struct peer {
    struct peer *next;
    struct fanout_worker *worker;
    struct node_id node;
    struct cluster_peer dialled;
    struct resp_client *client;
    struct loop_timer *timer;
    struct remote_attempt *attempts; /* The oldest is first, since it is usually answered first. */
    struct remote_attempt **attempts_end;
    int64_t last_id;
    /* Silence is counted in ticks, so that a pause of this worker does not count against the node. */
    uint32_t silent_ticks;
    uint32_t idle_ticks;
    bool is_retired; /* TLS was switched on or off: it only completes its attempts. */
};

struct remote_attempt {
    struct remote_attempt *next;
    struct peer *peer;
    struct attempt *attempt;
    int64_t id;
    struct buffer message;     /* Empty until the answer has come. */
    struct task_answer answer; /* It borrows from `message`. */
    struct buffer part;
};

static struct cluster *cluster_of(const struct peer *peer) {
    return peer->worker->fanout->modules->cluster;
}

/* -- the end of a connection -- */

static void peer_close(struct peer *peer, enum task_status status, const char *error) {
    resp_client_close(peer->client);
    peer->client = NULL;
    while (peer->attempts != NULL)
        attempt_fail(peer->attempts->attempt, status, error);
    struct peer **link = &peer->worker->peers;
    while (*link != peer)
        link = &(*link)->next;
    *link = peer->next;
    loop_timer_destroy(peer->timer);
    ledger_free(LEDGER_CLIENTS, peer);
}

void peers_destroy(struct fanout_worker *worker) {
    while (worker->peers != NULL)
        peer_close(worker->peers, TASK_DECLINED, NULL);
}

static void on_closed(void *arg, int reason) {
    struct peer *peer = arg;
    struct buffer error = {0};
    node_client_blame(cluster_of(peer), &peer->node, node_client_cause(reason), &error);
    buffer_append_u8(&error, '\0');
    peer_close(peer, TASK_DECLINED, (const char *)error.data);
    buffer_deinit(&error);
}

void peers_blame_silence(const struct attempt *attempt, struct buffer *out) {
    const struct peer *peer = attempt->remote->peer;
    if (peer->silent_ticks >= SUSPECTED_TICKS)
        node_client_blame(cluster_of(peer), &peer->node, node_client_cause(ETIMEDOUT), out);
}

/* -- requests -- */

/* Other errors, such as LOADING or BUSY, pass by themselves. */
static void on_reply(void *arg, const struct reply *reply) {
    static const char *const refusals[] = {"NOAUTH", "NOPERM", "DENIED"};
    struct peer *peer = arg;
    peer->silent_ticks = 0;
    if (reply->kind != REPLY_ERROR) return;
    if (bytes_start_with(reply->text, "ERR unknown"))
        return peer_close(peer, TASK_UNSUPPORTED, NULL);
    char error[320];
    for (size_t i = 0; i < ARRAY_COUNT(refusals); i++) {
        if (!bytes_start_with(reply->text, refusals[i])) continue;
        snprintf(error, sizeof(error),
                 "ERR Node %.40s" NODE_REFUSES
                 "%s at %s:%u: masteruser and masterauth must be those "
                 "of a user that may run PSYNC",
                 peer->node.text, refusals[i], peer->dialled.ip, peer->dialled.port);
        return peer_close(peer, TASK_FAILED, error);
    }
    snprintf(error, sizeof(error), "Node %.40s is not ready at %s:%u: %.*s", peer->node.text,
             peer->dialled.ip, peer->dialled.port, BYTES_PRINTED(reply->text));
    peer_close(peer, TASK_DECLINED, error);
}

static void send_command(struct peer *peer, int64_t id, struct bytes message) {
    char digits[NUMBER_TEXT_MAX];
    const struct bytes argv[] = {
        command_table_name_now(peer->worker->fanout->modules->commands, BYTES_LITERAL("fanout")),
        BYTES_LITERAL(FANOUT_VERSION),
        bytes_of(digits, number_format_i64(id, digits)),
        message,
    };
    resp_client_send(peer->client, argv, message.len > 0 ? 4 : 3, on_reply, peer);
}

static void ping(struct peer *peer) {
    send_command(peer, 0, BYTES_LITERAL(""));
}

void peers_withdraw(struct attempt *attempt) {
    struct remote_attempt *remote = attempt->remote;
    struct peer *peer = remote->peer;
    struct remote_attempt **link = &peer->attempts;
    while (*link != remote)
        link = &(*link)->next;
    *link = remote->next;
    if (*link == NULL) peer->attempts_end = link;
    if (remote->id != 0 && peer->client != NULL && !peer->worker->fanout->is_stopped)
        send_command(peer, remote->id, BYTES_LITERAL(""));
    slot_groups_clear(&remote->answer.claim.referrals);
    buffer_deinit(&remote->message);
    buffer_deinit(&remote->part);
    ledger_free(LEDGER_CLIENTS, remote);
}

/* -- answers -- */

#define MALFORMED "ERR Another node has sent a malformed answer"

/* The next two return an error, or NULL. */

static const char *take_answer(struct remote_attempt *remote, struct bytes message) {
    buffer_append_bytes(&remote->message, message);
    if (!task_answer_decode(buffer_view(&remote->message), &remote->answer)) return MALFORMED;
    uint64_t len = remote->answer.part_len;
    if (len > PART_MAX) return "ERR A shard's part of the reply is larger than 4 GB";
    if (len >= COMMAND_ROOM_STEP && !command_room_make(len)) return NO_ROOM_ERROR;
    if (len > 0) buffer_set_cap(&remote->part, len);
    return NULL;
}

static const char *take_piece(struct remote_attempt *remote, struct bytes piece) {
    if (piece.len > remote->answer.part_len - remote->part.len) return MALFORMED;
    // The part's pages become resident only now, and other parts may have found the same room.
    if (remote->part.len >= COMMAND_ROOM_STEP && !command_room_make(piece.len))
        return NO_ROOM_ERROR;
    buffer_append_bytes(&remote->part, piece);
    return NULL;
}

static void on_pushed(void *arg, const struct reply *push) {
    struct peer *peer = arg;
    if (push->count != 2) return peer_close(peer, TASK_FAILED, MALFORMED);
    peer->silent_ticks = 0;
    struct remote_attempt *remote = peer->attempts;
    while (remote != NULL && remote->id != push->items[0].integer)
        remote = remote->next;
    if (remote == NULL) return; // The attempt was withdrawn.
    const char *error = remote->message.len == 0 ? take_answer(remote, push->items[1].text)
                                                 : take_piece(remote, push->items[1].text);
    if (error != NULL) return attempt_fail(remote->attempt, TASK_FAILED, error);
    if (remote->part.len < remote->answer.part_len) return;
    remote->id = 0; // There is no task left to cancel.
    attempt_end(remote->attempt, &remote->answer, &remote->part);
}

/* -- the life of a connection -- */

static bool is_lost(const struct peer *peer) {
    const struct fanout *fanout = peer->worker->fanout;
    struct cluster_peer node;
    if (peer->silent_ticks < SUSPECTED_TICKS) return false;
    return !cluster_find_peer(fanout->modules->cluster, &peer->node, &node) || !node.is_reachable ||
           (!node.has_slots && peer->silent_ticks >= DEPOSED_TICKS) ||
           (uint64_t)peer->silent_ticks * TICK_MS > view_patience_ms(fanout);
}

static void on_tick(void *arg) {
    struct peer *peer = arg;
    if (resp_client_unanswered(peer->client) > 0) {
        peer->silent_ticks++;
    } else if (peer->attempts != NULL) {
        ping(peer);
    } else {
        peer->idle_ticks++;
    }
    bool is_in_doubt = peer->silent_ticks >= SUSPECTED_TICKS;
    peer->is_retired |= node_client_has_old_transport(cluster_of(peer), &peer->dialled);
    if (peer->idle_ticks >= IDLE_TICKS || (peer->is_retired && peer->attempts == NULL) ||
        (is_in_doubt && node_client_has_moved(cluster_of(peer), &peer->dialled))) {
        peer_close(peer, TASK_DECLINED, NULL);
    } else if (is_lost(peer)) {
        on_closed(peer, ETIMEDOUT);
    }
}

/* NULL: the node can't be dialled, and `error` says why. */
static struct peer *peer_create(struct fanout_worker *worker, const struct node_id *node,
                                struct buffer *error) {
    static const struct resp_client_events events = {.pushed = on_pushed, .closed = on_closed};
    const struct command_modules *modules = worker->fanout->modules;
    if (modules->cluster == NULL) return NULL;
    struct loop *loop = network_loop(modules->network, worker->index);
    struct peer *peer = ledger_alloc(LEDGER_CLIENTS, sizeof(*peer));
    *peer = (struct peer){
        .next = worker->peers, .worker = worker, .node = *node, .attempts_end = &peer->attempts};
    const struct node_client_options options = {.loop = loop,
                                                .events = &events,
                                                .on_greeting = on_reply,
                                                .arg = peer,
                                                .reply_max = PUSH_MAX};
    peer->client = node_client_connect(modules->cluster, node, &options, &peer->dialled);
    if (peer->client == NULL) {
        node_client_blame(modules->cluster, node, node_client_cause(errno), error);
        ledger_free(LEDGER_CLIENTS, peer);
        return NULL;
    }
    peer->timer = loop_timer_create(loop, on_tick, peer);
    loop_timer_start(peer->timer, TICK_MS, TICK_MS);
    return worker->peers = peer;
}

void peers_send(struct fanout_worker *worker, struct attempt *attempt, struct bytes message) {
    struct peer *peer = worker->peers;
    while (peer != NULL &&
           (peer->is_retired || !node_id_equal(&peer->node, &attempt->assignment.node)))
        peer = peer->next;
    struct buffer error = {0};
    if (peer == NULL) peer = peer_create(worker, &attempt->assignment.node, &error);
    if (peer == NULL)
        return attempt_end(attempt, &(struct task_answer){.status = TASK_DECLINED}, &error);
    struct remote_attempt *remote = attempt->remote = ledger_alloc(LEDGER_CLIENTS, sizeof(*remote));
    *remote = (struct remote_attempt){.peer = peer,
                                      .attempt = attempt,
                                      .id = ++peer->last_id,
                                      .message.account = LEDGER_CLIENTS,
                                      .part.account = LEDGER_CLIENTS};
    *peer->attempts_end = remote;
    peer->attempts_end = &remote->next;
    peer->idle_ticks = 0;
    send_command(peer, remote->id, message);
}

/* Commands that take effect only when the replicas have what came before them, or when a hand-over
 * has ended. */
#include "server/base/mem.h"
#include "server/migration/migration_internal.h"
#include "server/replication/replication.h"
#include "server/waiting/session_host.h"

struct told_command {
    struct told_command *next; /* Among the postponed ones. */
    struct command_modules const *modules;
    const struct cluster *cluster;
    uint64_t session_id;
    struct replica_timeout timeout;
    uint32_t argc;
    struct bytes argv[]; /* The words follow this struct. */
};

static struct told_command *copy_command(const struct command_context *context) {
    size_t size = sizeof(struct told_command) + context->argc * sizeof(struct bytes);
    size_t total = size;
    for (uint32_t i = 0; i < context->argc; i++)
        total += context->argv[i].len;
    struct told_command *command = mem_alloc(total);
    command->modules = context_modules(context);
    command->cluster = context_modules(context)->cluster;
    command->session_id = context->session->id;
    command->timeout = (struct replica_timeout){0};
    command->argc = context->argc;
    uint8_t *at = (uint8_t *)command + size;
    for (uint32_t i = 0; i < context->argc; i++) {
        struct bytes word = context->argv[i];
        command->argv[i] = bytes_of(at, word.len);
        if (word.len > 0) memcpy(at, word.data, word.len);
        at += word.len;
    }
    return command;
}

/* Runs the command now that replicas know it, also when its client has left (NULL). The slot or
 * this node's role may have changed since the check; then the client gets the error. False: the
 * client stays blocked until a promise is durable (persist_reply_when_durable). */
static bool run_told(struct session *client, const struct told_command *command) {
    struct buffer out = {0};
    struct session session;
    uint32_t worker = session_host_worker_of(command->modules->host, command->session_id);
    session_init(&session, command->session_id, &out);
    session.kind = SESSION_INTERNAL;
    session_trust(&session);
    struct dispatch_worker *runner = network_dispatch_worker(command->modules->network, worker);
    dispatch_batch_begin(runner);
    dispatch_run(runner, &session, command->argv, command->argc);
    bool is_answered = session.block == SESSION_NOT_BLOCKED;
    if (client != NULL) {
        if (!is_answered) client->block = session.block;
        reply_raw(&client->reply, buffer_view(&out));
    }
    session_deinit(&session);
    buffer_deinit(&out);
    return is_answered;
}

static void on_told(struct session *client, void *arg, bool is_told) {
    struct told_command *command = arg;
    bool is_answered = true;
    if (is_told || (client != NULL &&
                    (command->timeout.runs_anyway || !command->cluster->routing.is_primary))) {
        is_answered = run_told(client, command);
    } else if (client != NULL && command->timeout.reply != NULL) {
        reply_raw(&client->reply, bytes_of_text(command->timeout.reply));
    } else if (client != NULL) {
        reply_error(&client->reply, "NOREPLICAS Not enough good replicas to write.");
    }
    if (client != NULL && is_answered) session_host_unblock(command->modules->host, client);
    mem_free(command);
}

void cluster_run_when_told(struct command_context *context, struct replica_timeout timeout) {
    struct told_command *command = copy_command(context);
    command->timeout = timeout;
    context->session->block = SESSION_BLOCKED_WAIT;
    replication_tell_first(context_modules(context)->replication, context->session, timeout.ms,
                           on_told, command);
}

void moves_postpone(struct slot_moves *moves, struct command_context *context) {
    ASSERT_PARKED();
    struct told_command *command = copy_command(context);
    context->session->block = SESSION_BLOCKED_CLUSTER;
    command->next = moves->postponed;
    moves->postponed = command;
}

static void retry(struct session *client, void *command) {
    on_told(client != NULL && client->block == SESSION_BLOCKED_CLUSTER ? client : NULL, command,
            true);
}

void moves_end_postponed(struct slot_moves *moves, bool should_retry) {
    while (moves->postponed != NULL) {
        struct told_command *command = moves->postponed;
        moves->postponed = command->next;
        if (should_retry)
            session_host_post(command->modules->host, command->session_id, retry, command);
        else
            mem_free(command);
    }
}

static bool has_failed(void *bus, struct bytes node_id) {
    struct bus_node_view node;
    return bus_node_find(bus, node_id, &node) && (node.flags & BUS_NODE_FAILED) != 0;
}

void cluster_note_failed_replicas(struct cluster *cluster) {
    cluster_lock(cluster);
    replication_note_failed(cluster->made_of.modules->replication, has_failed, cluster->bus);
    cluster_unlock(cluster);
}

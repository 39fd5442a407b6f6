/* Promises: states of nodes.conf that must be durable before anything relies on them.
 *
 * A step of the bus does not wait for the disk. It notes the number of its state, and everything
 * that relies on the state waits for that number: packets, replies to CLUSTER commands, deletions
 * by MIGRATE. So neither the bus's lock nor an exclusive section is held during a sync, and one
 * sync serves all that wait.
 */
#include <errno.h>
#include <string.h>

#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/waiting/session_host.h"

enum { WRITE_AT_ONCE_NODES_MAX = 32 }; /* Formatting so many takes some microseconds. */

/* A function that a worker runs once a state is durable. */
struct awaited_promise {
    struct awaited_promise *next;
    uint64_t number;
    uint32_t worker;
    void (*fn)(void *arg);
    void *arg;
};

static uint64_t put_state(struct cluster *cluster, bool must_be_durable) {
    struct buffer text = {0};
    nodes_conf_write(cluster->bus, &text);
    uint64_t number = nodes_file_put(cluster->nodes_file, buffer_view(&text), must_be_durable);
    buffer_deinit(&text);
    cluster->is_unwritten = false;
    return number;
}

static void note_number(struct cluster *cluster, uint64_t number, bool must_be_durable) {
    cluster->step_promise = number;
    if (cluster->step_promise != 0) cluster->last_promise = cluster->step_promise;
    // The log's messages wait for this state, and clients wait for them.
    if (must_be_durable && cluster->is_started && bus_has_log(cluster->bus))
        nodes_file_hurry(cluster->nodes_file, cluster->step_promise);
}

void promises_note(struct cluster *cluster, bool must_be_durable) {
    note_number(cluster, put_state(cluster, must_be_durable), must_be_durable);
}

static void fetch_state(void *cluster) {
    cluster_lock(cluster);
    promises_write(cluster);
    cluster_unlock(cluster);
}

void promises_note_step(struct cluster *cluster, bool must_be_durable) {
    cluster->is_unwritten = bus_node_count(cluster->bus) > WRITE_AT_ONCE_NODES_MAX;
    uint64_t number = cluster->is_unwritten
                          ? nodes_file_announce(cluster->nodes_file, fetch_state, must_be_durable)
                          : put_state(cluster, must_be_durable);
    note_number(cluster, number, must_be_durable);
}

uint64_t promises_write(struct cluster *cluster) {
    return cluster->is_unwritten ? put_state(cluster, false) : 0;
}

void promises_wait(struct cluster *cluster) {
    cluster_lock(cluster);
    uint64_t number = cluster->last_promise;
    cluster_unlock(cluster);
    nodes_file_wait(cluster->nodes_file, number);
}

void promises_deinit(struct cluster *cluster) {
    while (cluster->awaited_promises != NULL) {
        struct awaited_promise *awaited = cluster->awaited_promises;
        cluster->awaited_promises = awaited->next;
        mem_free(awaited);
    }
}

bool promises_await(struct cluster *cluster, uint64_t number, uint32_t worker,
                    void (*fn)(void *arg), void *arg) {
    if (nodes_file_has(cluster->nodes_file, number)) return false;
    struct awaited_promise *awaited = mem_alloc(sizeof(*awaited));
    *awaited = (struct awaited_promise){.number = number, .worker = worker, .fn = fn, .arg = arg};
    cluster_lock(cluster);
    bool must_wait = !nodes_file_has(cluster->nodes_file, number);
    if (must_wait) {
        awaited->next = cluster->awaited_promises;
        cluster->awaited_promises = awaited;
    }
    cluster_unlock(cluster);
    if (must_wait) {
        nodes_file_hurry(cluster->nodes_file, number);
    } else {
        mem_free(awaited);
    }
    return must_wait;
}

static struct awaited_promise *take_kept(struct cluster *cluster) {
    struct awaited_promise *kept = NULL;
    struct awaited_promise **link = &cluster->awaited_promises;
    while (*link != NULL) {
        struct awaited_promise *awaited = *link;
        if (!nodes_file_has(cluster->nodes_file, awaited->number)) {
            link = &awaited->next;
            continue;
        }
        *link = awaited->next;
        awaited->next = kept;
        kept = awaited;
    }
    return kept;
}

void promises_kept(void *context) {
    struct cluster *cluster = context;
    cluster_lock(cluster);
    struct awaited_promise *awaited = take_kept(cluster);
    cluster_unlock(cluster);
    while (awaited != NULL) {
        struct awaited_promise *next = awaited->next;
        session_host_post_worker(cluster->made_of.modules->host, awaited->worker, awaited->fn,
                                 awaited->arg);
        mem_free(awaited);
        awaited = next;
    }
    cluster_after_steps(cluster, false); // Sends the packets that waited.
}

/* -- answers -- */

struct promised_answer {
    struct session_host *host;
    uint64_t session_id;
    char text[]; /* A simple string. */
};

static void give(struct session *session, void *arg) {
    struct promised_answer *answer = arg;
    if (session != NULL && session->block == SESSION_BLOCKED_SAVE) {
        reply_simple(&session->reply, answer->text);
        session_host_unblock(answer->host, session);
    }
    mem_free(answer);
}

static void give_posted(void *arg) {
    struct promised_answer *answer = arg;
    session_host_post(answer->host, answer->session_id, give, answer);
}

/* A transaction never waits, and the server's own commands
 * only when they run on behalf of a client (their session then has the client's id). */
bool promises_can_sleep(const struct command_context *context) {
    const struct session *session = context->session;
    return !context->in_transaction &&
           (session->kind == SESSION_NORMAL || session->kind == SESSION_IMPORTER ||
            (session->kind == SESSION_INTERNAL && session->id != 0));
}

/* False: the state is durable by now, or the session can't wait. */
static bool answer_later(struct command_context *context, uint64_t number, const char *text) {
    struct cluster *cluster = context_modules(context)->cluster;
    struct session *session = context->session;
    if (!promises_can_sleep(context) || nodes_file_has(cluster->nodes_file, number)) return false;
    size_t len = strlen(text) + 1;
    struct promised_answer *answer = mem_alloc(sizeof(*answer) + len);
    *answer = (struct promised_answer){context_modules(context)->host, session->id};
    memcpy(answer->text, text, len);
    // The worker reads its mailbox after this command, so the session is blocked by then.
    bool is_later = promises_await(
        cluster, number, session_host_worker_of(answer->host, session->id), give_posted, answer);
    if (is_later) {
        session->block = SESSION_BLOCKED_SAVE;
    } else {
        mem_free(answer);
    }
    return is_later;
}

void promises_answer(struct command_context *context, uint64_t number, const char *text) {
    if (answer_later(context, number, text)) return;
    nodes_file_wait(context_modules(context)->cluster->nodes_file, number);
    reply_simple(context->reply, text);
}

#include "server/dispatch/stats/refused_clients.h"

#include <ctype.h>

#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/dispatch/worker_internal.h"

enum { CLIENTS_MAX = 32, NAME_SIZE = 96 };

struct refused_clients {
    pthread_mutex_t lock; /* A leaf. */
    uint32_t count;
    struct refused_client {
        char name[NAME_SIZE];
        uint64_t count;
    } latest[CLIENTS_MAX]; /* The most recent one is the first. */
};

struct refused_clients *refused_clients_create(void) {
    struct refused_clients *clients = mem_alloc_zero(sizeof(*clients));
    mutex_init(&clients->lock, LOCK_LEAF);
    return clients;
}

void refused_clients_destroy(struct refused_clients *clients) {
    pthread_mutex_destroy(&clients->lock);
    mem_free(clients);
}

/* The name becomes a field of INFO and a label, so it keeps only harmless characters. */
static void append_part(char *name, const char *part, size_t len) {
    size_t at = strlen(name);
    if (at > 0 && at + 1 < NAME_SIZE) name[at++] = '/';
    for (size_t i = 0; i < len && at + 1 < NAME_SIZE; i++)
        name[at++] =
            (char)(isalnum((unsigned char)part[i]) || part[i] == '.' || part[i] == '-' ? part[i]
                                                                                       : '_');
}

void refused_clients_add(struct dispatcher *dispatcher, const struct session *session) {
    struct refused_clients *clients = dispatcher->refused_clients;
    struct refused_client client = {.count = 1};
    const char *port = strrchr(session->peer, ':');
    if (port == NULL) return;
    append_part(client.name, session->peer, (size_t)(port - session->peer));
    if (session->lib_name != NULL)
        append_part(client.name, session->lib_name, strlen(session->lib_name));
    if (session->name != NULL) append_part(client.name, session->name, strlen(session->name));
    pthread_mutex_lock(&clients->lock);
    uint32_t at = 0;
    while (at < clients->count && strcmp(clients->latest[at].name, client.name) != 0)
        at++;
    if (at < clients->count) {
        client.count += clients->latest[at].count;
    } else if (at < CLIENTS_MAX) {
        clients->count++;
    } else {
        at--;
    }
    memmove(&clients->latest[1], &clients->latest[0], at * sizeof(client));
    clients->latest[0] = client;
    pthread_mutex_unlock(&clients->lock);
}

void refused_clients_reset(struct dispatcher *dispatcher) {
    pthread_mutex_lock(&dispatcher->refused_clients->lock);
    dispatcher->refused_clients->count = 0;
    pthread_mutex_unlock(&dispatcher->refused_clients->lock);
}

void refused_clients_each(struct dispatcher *dispatcher,
                          void (*visit)(void *arg, const char *client, uint64_t count), void *arg) {
    struct refused_clients *clients = dispatcher->refused_clients;
    pthread_mutex_lock(&clients->lock);
    for (uint32_t i = 0; i < clients->count; i++)
        visit(arg, clients->latest[i].name, clients->latest[i].count);
    pthread_mutex_unlock(&clients->lock);
}

#include "server/net/tls_plain_clients.h"

#include <pthread.h>
#include <string.h>

#include "server/acl/acl.h"
#include "server/base/clock.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/dispatch/session/session.h"

struct plain_clients {
    pthread_mutex_t lock;
    uint32_t count;
    struct plain_client items[PLAIN_CLIENTS_MAX];
};

struct plain_clients *plain_clients_create(void) {
    struct plain_clients *clients = mem_alloc_zero(sizeof(*clients));
    mutex_init(&clients->lock, LOCK_LEAF);
    return clients;
}

void plain_clients_destroy(struct plain_clients *clients) {
    pthread_mutex_destroy(&clients->lock);
    mem_free(clients);
}

/* The lock is held. */
static struct plain_client *find_or_add(struct plain_clients *clients,
                                        const struct plain_client *client) {
    struct plain_client *place = clients->items;
    for (uint32_t i = 0; i < clients->count; i++) {
        struct plain_client *item = &clients->items[i];
        if (strcmp(item->host, client->host) == 0 && strcmp(item->user, client->user) == 0)
            return item;
        if (item->seen_ms < place->seen_ms) place = item;
    }
    if (clients->count < PLAIN_CLIENTS_MAX) place = &clients->items[clients->count++];
    *place = *client;
    return place;
}

void plain_clients_note(struct plain_clients *clients, const struct session *session,
                        bool has_ended) {
    const char *port = strrchr(session->peer, ':');
    if (session->is_encrypted || session->is_unix_socket ||
        session->forwarding == FORWARDING_STREAM || port == NULL)
        return;
    struct plain_client client = {0};
    bool has_user = session->is_authenticated && session->user != NULL;
    bytes_to_text(has_user ? acl_session_user_name(session) : BYTES_LITERAL("(unknown)"),
                  client.user, sizeof(client.user));
    bytes_to_text(bytes_of(session->peer, (size_t)(port - session->peer)), client.host,
                  sizeof(client.host));
    pthread_mutex_lock(&clients->lock);
    struct plain_client *item = find_or_add(clients, &client);
    item->closed_count += has_ended;
    item->seen_ms = clock_monotonic_ms();
    pthread_mutex_unlock(&clients->lock);
}

void plain_clients_clear(struct plain_clients *clients) {
    pthread_mutex_lock(&clients->lock);
    clients->count = 0;
    pthread_mutex_unlock(&clients->lock);
}

uint32_t plain_clients_list(struct plain_clients *clients,
                            struct plain_client out[static PLAIN_CLIENTS_MAX]) {
    pthread_mutex_lock(&clients->lock);
    uint32_t count = clients->count;
    memcpy(out, clients->items, count * sizeof(*out));
    pthread_mutex_unlock(&clients->lock);
    return count;
}

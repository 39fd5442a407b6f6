/* The clients that were last refused because their keys are on several slots or shards. Many libraries
 * hide that error, so the server names them. Any thread. */
#pragma once

#include <stdint.h>

struct dispatcher;
struct session;

struct refused_clients *refused_clients_create(void);
void refused_clients_destroy(struct refused_clients *clients);

void refused_clients_add(struct dispatcher *dispatcher, const struct session *session);
void refused_clients_reset(struct dispatcher *dispatcher);
/* `client` is the host, and after slashes the names of the library and the client if they are known. */
void refused_clients_each(struct dispatcher *dispatcher,
                          void (*visit)(void *arg, const char *client, uint64_t count), void *arg);

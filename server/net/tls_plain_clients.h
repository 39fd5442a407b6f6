/* The clients that have used a plain connection since tls-transition was switched on, by user and host.
 *
 * The end of the transition locks them out. Many connect only for one request, so the number of open
 * connections does not show them. Any thread may call these functions.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct plain_clients;
struct session;

enum { PLAIN_CLIENTS_MAX = 32 }; /* A further one replaces the one that was seen longest ago. */

struct plain_client {
    char user[64]; /* Truncated to fit. */
    char host[64];
    uint64_t closed_count; /* Of its connections. */
    uint64_t seen_ms;      /* Monotonic. */
};

struct plain_clients *plain_clients_create(void);
void plain_clients_destroy(struct plain_clients *clients);

/* Records that the session's connection is open, or has ended. Ignores a session that has TLS, or no TCP
 * connection. Call it on the session's worker. */
void plain_clients_note(struct plain_clients *clients, const struct session *session,
                        bool has_ended);
void plain_clients_clear(struct plain_clients *clients);

/* Copies them, and returns their number. */
uint32_t plain_clients_list(struct plain_clients *clients,
                            struct plain_client out[static PLAIN_CLIENTS_MAX]);

/* TLS handshakes on a separate thread.
 *
 * A handshake takes between 0.1 and several milliseconds of processor time, and connected clients
 * must not wait for that. So it runs beside the workers, with a lower priority, and a client moves
 * to its worker after the handshake. Clients that take too long, or do not use TLS, are rejected
 * here, and the log shows their addresses.
 *
 * Links (link.h) have a greeter of their own, with the priority of the others: a primary, a replica
 * or a node of the cluster shall not wait behind a crowd of clients.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/net/io/certificates.h"
#include "server/net/io/loop.h"

struct greeter;

/* `greeted` is called on the greeter's thread, once for each client. `stream` is NULL if the client
 * was rejected; then its socket is closed. */
typedef void greeter_done(void *arg, struct tls_stream *stream);

/* certificates_for. It is passed in, because the certificates own the greeter of links. */
typedef struct tls_context *greeter_context(struct certificates *certificates,
                                            enum certificate_use use);

struct greeter *greeter_create(const struct tls_options *options, greeter_context *context_for);
/* Before the start. `failed` precedes `greeted`, and gets its `arg`, if a client is rejected, unless it
 * has disconnected without sending anything. */
void greeter_on_failure(struct greeter *greeter, void (*failed)(void *arg));
/* Starts the thread, unless it runs already. Required before the first handshake. False: there is no
 * thread or no descriptor to be had, which was logged. Any thread. */
bool greeter_start(struct greeter *greeter);
/* Ends the thread. For clients without a finished handshake `greeted` is called as for rejected
 * ones. */
void greeter_destroy(struct greeter *greeter); /* NULL is allowed. */

/* Called in place of `greeted` for a client that does not begin a handshake. Its socket stays open. */
typedef void greeter_plain(void *arg);

/* Any thread. Owns the socket until it calls `greeted` or `on_plain`. If `on_plain` is NULL, clients
 * without TLS are rejected. */
void greeter_take(struct greeter *greeter, int fd, greeter_done *greeted, greeter_plain *on_plain,
                  void *arg);

/* -- for links -- */

struct greeter *greeter_create_for_links(void);
/* The greeter of all links that use these certificates (certificates.c). It starts with the first
 * link and ends with them. Any thread. */
struct greeter *certificates_greeter(struct certificates *certificates);

struct greeting;

/* Makes the handshake of `stream`; owns it and the socket meanwhile. `greeted` is called on the
 * thread of `loop`, which is the caller's; the greeting is over then. */
struct greeting *greeting_begin_take(struct greeter *greeter, int fd, struct tls_stream *stream,
                                     struct loop *loop, greeter_done *greeted, void *arg);
/* `greeted` will not be called, and the socket is closed. On the thread of the loop. */
void greeting_cancel(struct greeting *greeting);

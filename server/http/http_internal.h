/* Shared by the files of this folder. */
#pragma once

#include "server/base/buffer.h"
#include "server/base/readiness.h"
#include "server/base/turn.h"
#include "server/dispatch/module.h"
#include "server/http/http.h"
#include "server/metrics/metrics.h"

/* -- exposition.c: the text for /metrics -- */

struct exposition;

/* Before other threads run, since it adds a turn. The thread starts with the first request for a
 * text. */
struct exposition *exposition_create(const struct metrics *metrics, struct exclusive *exclusive);
void exposition_destroy(struct exposition *exposition); /* NULL is fine. */

/* Ends the thread; the last text stays. Nothing is parked. */
void exposition_freeze(struct exposition *exposition);

/* Starts the thread, unless it runs already. False: there is none to be had, which was logged. */
bool exposition_start(struct exposition *exposition);

/* After exposition_start: asks for a new text, unless one is being written. Any thread. */
void exposition_refresh(struct exposition *exposition);
/* From now on `written(arg)` is called after each new text, on the exposition's thread and under its
 * lock. NULL: nobody waits any more. */
void exposition_on_written(struct exposition *exposition, void (*written)(void *arg), void *arg);

/* Appends the last text, without the line that ends the format. Returns its age; UINT64_MAX: there
 * is none yet. Any thread; waits for nobody. */
uint64_t exposition_append(struct exposition *exposition, enum metrics_format format,
                           struct buffer *out);
uint64_t exposition_age_ms(struct exposition *exposition);

/* -- http_server.c: connections and answers -- */

struct http_server;

/* Listens on `addresses` (as the option `bind` has them). NULL: `error` (cap bytes) says why. */
struct http_server *http_server_create(const struct command_modules *modules,
                                       struct exposition *exposition, const char *addresses,
                                       uint16_t port, char *error, size_t cap);
bool http_server_start(struct http_server *server);   /* False: its threads can't start. */
void http_server_destroy(struct http_server *server); /* Ends the thread, too. NULL is fine. */

/* -- http_module.c -- */

/* The reasons of /readyz and of /readyz?mode=rollout. Any thread. */
struct readiness http_readiness_for_clients(const struct command_modules *modules);
struct readiness http_readiness_for_rollouts(const struct command_modules *modules);

/* -- answers.c -- */

struct http_request {
    const char *method;
    const char *path;
    const char *mode; /* The query parameter of that name, or NULL. */
    enum metrics_format format;
};

struct http_answer {
    unsigned status;
    const char *type;  /* Content-Type */
    const char *allow; /* The methods, if the one that was used isn't among them; else NULL. */
    struct buffer text;
};

/* Answers a request; the caller deinits `text`. Waits for nobody. */
void http_answer(const struct command_modules *modules, struct exposition *exposition,
                 const struct http_request *request, struct http_answer *out);

/* Whether the request is one for metrics, which deserves a new text. */
bool http_wants_metrics(const char *method, const char *path);

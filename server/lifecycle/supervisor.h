/* The service manager that started the process. It waits for the message that the server is ready,
 * shows the server's status text, and may restart the server if the signs of life stop.
 *
 * systemd gets messages (sd_notify) from a thread that is never parked. If loading takes longer
 * than TimeoutStartSec, or saving at the end longer than TimeoutStopSec, that thread asks for more
 * time as long as there is progress. For Upstart the process stops itself once when it is ready.
 */
#pragma once

#include <stdint.h>

#include "server/base/buffer.h"

/* supervised: the kind of manager. AUTO: detected from the environment. */
enum supervisor { SUPERVISOR_NONE, SUPERVISOR_UPSTART, SUPERVISOR_SYSTEMD, SUPERVISOR_AUTO };

/* The kind that was found: never AUTO, and NONE if the configured manager has not started this
 * process. */
enum supervisor supervisor_find(enum supervisor wanted);
const char *supervisor_name(enum supervisor supervisor); /* As INFO says it. */

/* The exit status after a start that failed with this message: 1, or EX_TEMPFAIL under systemd if
 * the machine lacks an address to listen on. The units start the server again after that status. */
int supervisor_failure_status(enum supervisor supervisor, const char *message);

enum supervised_phase {
    SUPERVISED_STARTING,
    SUPERVISED_SERVING, /* Clients are served, with all data. */
    SUPERVISED_ENDING,  /* Waits for replicas and saves; may go back when that fails. */
    SUPERVISED_ENDED,
};

struct supervision;

/* Appends how far loading is and returns it in bytes: a start that gets further is alive. Called on
 * a thread of its own, with nothing locked. */
typedef uint64_t supervisor_describe_loading(void *state, struct buffer *out);

/* Begins in SUPERVISED_STARTING. Never NULL. */
struct supervision *supervision_create(enum supervisor supervisor,
                                       supervisor_describe_loading *describe_loading, void *state);
void supervision_destroy(struct supervision *supervision); /* NULL is fine. */

/* Reports the state to the manager. Any thread. With Upstart, the first SERVING stops the process
 * until Upstart continues it. */
void supervision_enter(struct supervision *supervision, enum supervised_phase phase);

/* The end was called off: back to serving, or to a start that has not come to its end yet. */
void supervision_go_on(struct supervision *supervision);

/* A sign of life, from the node's loop: a few times a second. */
void supervision_tick(struct supervision *supervision);

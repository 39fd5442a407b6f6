/* The half of the fan-out that knows the network, the cluster and its users (struct fanout_host).
 *
 * Each worker has at most one connection to another node's ordinary port. On it:
 *
 *     FANOUT 1 <id> <task_request>   begins a task; the reply is OK
 *     FANOUT 1 <id>                  cancels one. With the id 0 it only asks for a sign of life
 *     FANOUT 1 -1                    asks for the node's id
 *     a push of <id> and bytes       first the task_answer, then the pieces of the part
 *
 * Answers are pushes, so that a long task does not delay the others.
 */
#pragma once

#include "server/cluster/io/node_client.h"
#include "server/cluster/routing/owners.h"
#include "server/fanout/engine.h"

#define FANOUT_OTHER_VERSION "ERR unknown version of FANOUT"

/* -- view.c -- */

struct node_id view_own_node(const struct fanout *fanout);
const struct coverage_view *view_of(struct fanout_worker *worker);
void view_remove_unready(const struct fanout *fanout, struct slot_set *slots);
bool view_blame_outage(const struct fanout *fanout, uint16_t slot, struct buffer *out);
uint64_t view_patience_ms(const struct fanout *fanout);
bool view_redirect(const struct fanout *fanout, struct session *session, uint16_t slot);

/* -- peers.c: at the entry -- */

#define NODE_REFUSES " refuses this node with "

void peers_send(struct fanout_worker *worker, struct attempt *attempt, struct bytes message);
void peers_withdraw(struct attempt *attempt);
void peers_blame_silence(const struct attempt *attempt, struct buffer *out);
void peers_destroy(struct fanout_worker *worker); /* All attempts have been withdrawn. */

/* -- rights.c -- */

void rights_describe_user(const struct command_context *context, struct task_request *request,
                          struct buffer *readable);
/* Sets the `readable` of another node's task, or ends it if its user may not run the command here. */
void rights_apply(struct task *task);

/* -- origin.c -- */

extern const struct fanout_service origin_service;
/* Starts the task's job when its entry has been asked. Unless that confirms it, the task has ended. */
void origin_check_and_start(struct task *task);

/* -- probe.c -- */

extern const struct fanout_service probe_service;
void probe_begin(struct command_context *context); /* Takes over the reply. */
/* Ends the probe of a node that forwards, if the user of its `link` may not do that. */
void probe_check_rights(struct task *task, const struct session *link);

/* -- serve.c: at a shard -- */

extern const struct command fanout_commands[];

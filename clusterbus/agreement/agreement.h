/* Runs the metadata log on the bus (specification 9).
 *
 * This directory owns Raft (raft/) and its state machine (topology/). It decides what to propose,
 * and shows what is committed in gossip's tables. Lower layers never call it, and read only
 * `bus->log` and `node->log`.
 *
 * Every proposal follows from the node's present view. It is repeated until the view shows it, and
 * dropped when the view no longer calls for it.
 */
#pragma once

#include "clusterbus/commands/command.h"

void agreement_create(struct bus *bus, struct bytes log_file); /* After nodes.conf was read. */
void agreement_destroy(struct bus *bus);
void agreement_start(struct bus *bus, enum bus_loaded loaded, struct bus_position position);
/* Whether a file with this position was written while this replica followed its present primary. */
bool position_is_of_primary(const struct bus *bus, struct bus_position stored);
/* Whether a node of this shard has written the file. */
bool position_is_of_shard(const struct bus *bus, struct bus_position stored);

void agreement_begin_step(struct bus *bus);
void agreement_end_step(struct bus *bus);
void agreement_tick(struct bus *bus);

/* Runs an administrator's command, by the log if this node has one. */
enum bus_result agreement_command(struct bus *bus, const struct bus_command *command);

void agreement_note_header(struct bus *bus, struct node *sender, const struct wire_header *header);
/* PING, PONG or MEET. */
void agreement_note_status(struct bus *bus, struct node *sender, const struct link *link,
                           const struct wire_message *message);
void agreement_receive(struct bus *bus, struct node *sender, struct bytes message); /* WIRE_LOG */
/* A link of the node has ended. `was_answered`: it was outbound, and the node had answered on
 * it. */
void agreement_note_closed(struct bus *bus, struct node *node, bool was_answered);
void agreement_note_written(struct bus *bus, bool has_failed);
void agreement_renew_lease(struct bus *bus);
uint64_t agreement_applied_index(const struct bus *bus);
void agreement_check_invariants(const struct bus *bus);
void agreement_reset_traffic(struct bus *bus);
void agreement_share(struct bus *bus, struct bytes change);
void agreement_send_note(struct bus *bus, const struct node_id *to, struct bytes note);

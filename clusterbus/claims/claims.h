/* Applies other nodes' claims to slots and roles, and their lists of forgotten nodes.
 *
 * With a metadata log only claims_hand_over and forget.c are in use. This directory has no state.
 */
#pragma once

#include "clusterbus/election/election.h"

/* ---- claims.c ---- */

void claims_on_heartbeat(struct bus *bus, struct node *sender, const struct wire_message *message);
void claims_on_update(struct bus *bus, const struct node *sender,
                      const struct wire_message *message);
/* Takes a primary's higher epoch from a header of any type. Slots that the header does not claim
 * become unclaimed: under the new epoch they would outrank their real owner. */
void claims_on_header(struct bus *bus, struct node *sender, const struct wire_header *header);
/* Sends a replaced primary an UPDATE about its successor, on the link of its ping. It precedes the
 * pong, which would otherwise settle that primary's epoch. */
void claims_name_successor(struct bus *bus, struct link *link, const struct node *sender,
                           const struct wire_header *header);
/* Applies what a header says about its sender's role. */
void claims_on_role(struct bus *bus, struct node *sender, const struct wire_header *header);
/* Gives slots of this node to another one. Their keys are deleted, or kept as strays. */
void claims_hand_over(struct bus *bus, const uint8_t *slots, struct node *owner);

/* ---- forget.c ---- */

void node_delete(struct bus *bus, struct node *node); /* Removes a node, which is not myself. */
void forget_listed_nodes(struct bus *bus, const struct node *sender,
                         const struct wire_message *message);

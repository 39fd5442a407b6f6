/* Connections on which this node is a client of another node of its cluster. They log in as a
 * replica does (masteruser, masterauth), and are encrypted if the cluster's links are. On the node's
 * loop. */
#pragma once

#include <stdbool.h>

#include "clusterbus/bus.h"
#include "server/net/io/resp_client.h"

struct cluster;

/* A node that is silent for 10 seconds while it owes an answer has failed. `auth`, unless it is
 * empty, is an encoded AUTH request that replaces the replica's login. `on_login` gets the replies to
 * the login; all callbacks get `arg`. NULL: the node's address is unknown. */
struct resp_client *node_client_connect(struct cluster *cluster, const struct node_id *node,
                                        struct bytes auth, const struct resp_client_events *events,
                                        resp_client_answer *on_login, void *arg);

/* Whether this reply to the login ends the attempt. A node without a password needs none. */
bool node_client_is_refused(const struct reply *reply);

/* The error in a refusal of the login, without the arguments that a node quotes if it lacks AUTH. */
struct bytes node_client_refusal(const struct reply *reply);

/* Whether this answer to CLUSTER SYNCSLOTS comes from a server that is not Dunlin. */
bool node_client_is_other_kind(const struct reply *reply);
#define NODE_IS_OTHER_KIND                                                                         \
    "is a server of another kind: 'dunlin-cli --cluster reshard' moves the slots key by key"

/* The login with which a node connects to other nodes: for replication, forwarding and slot moves. */
#pragma once

#include "tools/client/client.h"

/* All zero: not read. */
struct node_login {
    struct buffer user;     /* masteruser; empty: `default`. */
    struct buffer password; /* masterauth; empty: the node sends no AUTH. */
    bool uses_certificate;  /* Its TLS certificate may name its user instead. */
};

/* Reads the options. False: `why` has the reason. */
MUST_USE bool node_login_read(struct client *client, struct node_login *out, struct buffer *why);
void node_login_deinit(struct node_login *login);

/* The user that the node is on the other side. */
struct bytes node_login_user(const struct node_login *login);

/* Whether a new user with these ACL rules is enabled and accepts the password. */
bool user_rules_accept(const struct bytes *rules, size_t count, struct bytes password);

/* The option `user-maxclients`: counts each user's connections on this node, and limits them (adr/0294).
 *
 * A connection is counted when it logs in. If `default` needs no login, a connection is counted for that
 * user at its first command other than a login, because it may yet turn out to be another user's.
 *
 * Call the functions for a session on its worker, or with the world stopped.
 */
#pragma once

#include "server/config/option.h"
#include "server/dispatch/session/session.h"

struct acl;

/* The option's value. All zero: no limits. */
struct user_limits {
    struct user_limit {
        struct bytes name; /* Owned; "*" stands for the users that are not named. */
        uint64_t max;      /* 0: unlimited. */
    } * items;
    uint32_t count;
};
extern const struct option_ops user_limits_ops;

/* 0: unlimited. Cost: O(entries). */
uint64_t user_limits_find(const struct user_limits *limits, struct bytes name);

/* Counts a session with CONNECTION_UNCOUNTED for its present user. False: the user is at its limit. */
MUST_USE bool user_connections_try_count(const struct acl *acl, struct session *session);

/* Stops counting the session for its user. `standing` is any value except CONNECTION_COUNTED. */
void user_connections_release(struct session *session, enum connection_standing standing);

enum { USER_LIMIT_ERROR_MAX = 256 };

/* Records that a connection was refused for the limit of `user`, and returns the error, in `out`. `row` is
 * the command that was refused, or NULL. */
const char *user_connections_refuse(const struct acl *acl, const struct session *session,
                                    struct bytes user, const struct command *row,
                                    char out[USER_LIMIT_ERROR_MAX]);

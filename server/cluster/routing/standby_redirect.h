/* cluster-standby-redirect: a standby sends the clients that want to write to the cluster that takes
 * writes (adr/0199). Any thread, in a turn. */
#pragma once

#include "server/cluster/cluster.h"

/* Whether a client's command with these flags is sent away. The commands of a follower and those
 * that move keys between the standby's nodes never are. */
bool standby_redirects(const struct cluster *cluster, const struct session *session,
                       uint64_t flags);

/* These two reply with the option's address. False: it does not apply, and nothing was replied. */
bool standby_redirect_command(const struct cluster *cluster, struct command_context *context,
                              uint64_t flags, uint16_t slot);
bool standby_redirect_slots(const struct cluster *cluster, struct reply_writer *reply);

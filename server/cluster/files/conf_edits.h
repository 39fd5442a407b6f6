/* Handles a nodes.conf that was edited while the node was down, when `nodes.conf.latest` has a
 * newer state: both count.
 *
 * Start scripts write the node's new address into nodes.conf at each start. That must not lose a
 * vote, an epoch or a slot that were saved after nodes.conf. So if only addresses were edited, they
 * are copied into the newer state. After any other edit nodes.conf is used, but its epochs are
 * raised to those of the newer state: an edit can't take back a vote.
 *
 * An *address* is a line's second word up to the first comma, "ip:port@bus-port".
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"

/* The upper half of the checksum covers everything but the addresses, the lower half the
 * addresses. */
#define CONF_CHECKSUM_ALL UINT64_MAX
#define CONF_CHECKSUM_BUT_ADDRESSES 0xffffffff00000000ULL

uint64_t conf_checksum(struct bytes conf);

/* Appends `state` with the addresses that `conf` has for its nodes. */
void conf_take_addresses(struct bytes state, struct bytes conf, struct buffer *out);

/* Raises the epochs in `conf` to those of `state`, if both belong to the same node. True: some were
 * lower. */
bool conf_keep_epochs(struct bytes state, struct buffer *conf);

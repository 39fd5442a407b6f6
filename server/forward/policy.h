/* Completes the forwarding policies of the commands' descriptors. */
#pragma once

#include "server/command/entry.h"
#include "server/forward/merge.h"

#define EVENTS_OPTION "notify-keyspace-events"

/* By command id. Free it with mem_free. */
struct forward_policy *forward_policies_create(const struct command_table *commands);

/* The policy for these arguments, where `policy` has a condition. */
const struct forward_policy *forward_policy_refine(const struct forward_policy *policy,
                                                   const struct bytes *argv, uint32_t argc);

#pragma once

#include "server/cluster/node.h"
#include "server/cluster/routing/owners.h"
#include "server/keyspace/positions.h"

void standby_command_apply(struct command_context *context);
void standby_command_positions(struct command_context *context);

/* Moves slots between nodes, atomically or key by key: docs/internals/slot-migration.md.
 *
 * core/ decides, stream/ carries the keys, and commands/ has what clients send. The files at the top
 * connect the core to the node and its data.
 *
 * Threads: exports send on the node's loop, and imports are commands of the source's connection. The
 * core takes its steps while everything is parked.
 */
#pragma once

#include <stdint.h>

struct command_context;
struct module;
struct slot_moves;

extern const struct module migration_module; /* After cluster_module. */

/* Moves from and to this node that have not ended. */
uint32_t slot_moves_active_count(const struct slot_moves *moves);

void cluster_command_flushslot(struct command_context *context);
void cluster_command_trimslots(struct command_context *context);
void cluster_command_trim_strays(struct command_context *context); /* CLUSTER TRIMSLOTS */
void cluster_command_setslot(struct command_context *context);
void cluster_command_migrateslots(struct command_context *context);
void cluster_command_getslotmigrations(struct command_context *context);
void cluster_command_cancelslotmigrations(struct command_context *context);
void cluster_command_migration(struct command_context *context);
void cluster_command_syncslots(struct command_context *context);

/* Slots that move as a whole from one of our nodes to another: CLUSTER MIGRATESLOTS, asked of the
 * source, and CLUSTER MIGRATION IMPORT, asked of the target, which passes it on to the source.
 *
 * The source connects to the target like a client, and sends the keys of the slots and every later
 * change of them in one stream (slot_stream.h). When the target has nearly all of it, the slots'
 * clients wait, the rest is sent, and the target claims the slots. So a slot has one owner with all
 * of its keys at every moment, and clients see one redirection instead of a slot in two halves.
 *
 *     source                                      target
 *     FEATURES                          ->        says whether it and its replicas know VRESTORE
 *     BEGIN name source slots           ->        marks the slots as copies (slot_copies.h)
 *     RESTORE ..., SET ..., DEL ...     ->        applies them where no client sees them
 *     (begins the move in the metadata log, and gets its id)
 *     READY name ms                     ->        promises to take the slots within `ms` or not
 *     (clients of the slots wait; the last changes follow, and each is confirmed)
 *     COMMIT name id                    ->        commits the move once its replicas have the keys
 *     (sees the new owner, redirects the          (serves the slots)
 *     clients, deletes its copy)
 *
 * These are words of CLUSTER SYNCSLOTS. Until the source has sent COMMIT, either side can stop: what
 * the target has is a copy, and goes. After that both keep their keys, and nobody serves them, until
 * the log shows how the move has ended. A restart or a failover of either side ends it there.
 *
 * Without a log the last word is TAKE name epoch, and the target claims the slots by gossip. A source
 * that hears no claim in time takes them back with a newer epoch. Both do the same when the log ends
 * during a hand-over.
 *
 * One refused change ends the move. Both sides check that, since the other one may be of an older
 * release that does not. A source that may not serve its data (cluster_is_serving) neither begins a
 * move nor hands it over.
 *
 * Threads: the exports of a node run on the node's loop. Imports are commands of the source's
 * connection. Both change while everything is parked.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/dispatch/modules.h"

struct cluster;
struct journal_unit;
struct slot_moves;

struct slot_moves *slot_moves_create(struct cluster *cluster);
/* To be called when no worker runs any more. NULL is fine. */
void slot_moves_destroy(struct slot_moves *moves);

/* Finds out which keys that were loaded are copies. Before the bus is told of the data. */
void slot_moves_start(struct slot_moves *moves);

/* Slots or the role have changed: moves that this completes or prevents end. Everything is parked.
 */
void slot_moves_follow(struct slot_moves *moves);

/* Replicas may have connected: they are told which slots are copies. On the bus's thread. */
void slot_moves_note_replicas(struct slot_moves *moves);

/* Whether the slot's keys are a copy, or will be in a moment: the bus does not count them. Any
 * thread. */
bool slot_moves_has_copy(const struct slot_moves *moves, uint16_t slot);

/* A command is about to change who has the slot: what is left of an old copy of its keys goes. Returns
 * the error when it can't be done now: the slot is on the move, or the copy is large. `worker` is the
 * command's. Everything is parked. */
const char *slot_moves_make_way(struct slot_moves *moves, struct dispatch_worker *worker,
                                uint16_t slot);

/* Keys of the slot are about to come by other means: they will be data. After slot_moves_make_way, or
 * on a replica. Everything is parked. */
void slot_moves_forget_copy(struct slot_moves *moves, struct command_context *context,
                            uint16_t slot);

/* Makes the clients of these slots wait, or ends one such wait. Everything is parked. */
void slot_moves_hold_arriving(struct slot_moves *moves, const uint8_t *slots, bool is_held);

/* Moves from and to this node that have not ended. */
uint32_t slot_moves_active_count(const struct slot_moves *moves);

/* Work that is due: checks moves, deletes copies. On the node's thread; as struct module_task. */
uint64_t slot_moves_tend(struct command_modules *modules);

/* The hooks of dispatch (struct dispatch_hooks). */
bool slot_moves_is_leaving(const struct cluster *cluster, const struct key *keys,
                           uint32_t key_count, bool is_write);
void slot_moves_unit_done(struct cluster *cluster, const struct journal_unit *unit,
                          const uint16_t *slots, uint32_t slot_count);

void cluster_command_migrateslots(struct command_context *context);
void cluster_command_getslotmigrations(struct command_context *context);
void cluster_command_cancelslotmigrations(struct command_context *context);
void cluster_command_migration(struct command_context *context);
void cluster_command_syncslots(struct command_context *context);

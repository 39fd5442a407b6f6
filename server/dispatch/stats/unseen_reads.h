/* Reads that the access clocks of this node's keys do not show. MEMORY PATTERNS needs them, so that
 * it never reports data in use as idle.
 *
 * EXISTS and clients with CLIENT NO-TOUCH read a key without moving its clock. A small Bloom filter
 * remembers these keys for an hour. Replicas serve reads that only their own clocks show. When
 * those clocks can no longer be consulted, as after a failover, the record of reads has a *gap*.
 *
 * Any thread, without a lock.
 */
#pragma once

#include "server/dispatch/context.h"
#include "server/dispatch/dispatch.h"

struct unseen_reads *unseen_reads_create(void);
void unseen_reads_destroy(struct unseen_reads *reads);

/* The command has read the key and has left its clock unchanged. */
void unseen_reads_add(const struct command_context *context, const struct key *key,
                      const struct record *record);

/* Whether a key of this order may have been read so within the hour before the Unix time `now_ms`. */
bool unseen_reads_has(const struct dispatcher *dispatcher, uint64_t order, int64_t now_ms);

/* Whether so many keys were read so that unseen_reads_has is often true by chance. O(filter size). */
bool unseen_reads_are_many(const struct dispatcher *dispatcher, int64_t now_ms);

/* Reads up to this moment may be missing from every clock that can be consulted. */
void unseen_reads_note_gap(const struct dispatcher *dispatcher);
bool unseen_reads_has_gap(const struct dispatcher *dispatcher); /* Within the last hour. */

/* The replicas that are online, and may serve reads. */
uint32_t unseen_reads_replica_count(const struct dispatcher *dispatcher);

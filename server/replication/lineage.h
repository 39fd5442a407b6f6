/* The forks and atomic moves that have led to this node's data, for the followers of standby clusters.
 * A node keeps the last LINEAGE_MAX of them in memory. Any thread, unless noted. */
#pragma once

#include "server/base/lineage.h"

enum { LINEAGE_MAX = 256 };

struct replication;

/* Whether a follower has read this node's stream. Only then does the stream carry marks for one. */
bool replication_is_followed(const struct replication *replication);

/* On a primary: its history and offset become the entry's parent. In a turn. */
void replication_name_parent(struct replication *replication, struct lineage_entry *entry);
/* On a primary: its history and offset become the entry's own, and a follower can read the stream from
 * there. Everything is parked. */
void replication_expect_move(struct replication *replication, struct lineage_entry *entry);
/* The slots of that entry have arrived. Tells the replicas, too. Everything is parked. */
void replication_note_move(struct replication *replication, const struct lineage_entry *entry);

/* Visits the entries after the first `known`, and returns how many there have ever been. */
uint64_t replication_list_lineage(struct replication *replication, uint64_t known,
                                  void (*visit)(void *arg, const struct lineage_entry *entry),
                                  void *arg);

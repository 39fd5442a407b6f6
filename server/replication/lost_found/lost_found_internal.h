/* Saves data in lost+found/. Each file calls only those above it here. */
#pragma once

#include "server/replication/replication_internal.h"
#include "server/snapshot/disk_room.h"

/* -- own_writes.c -- */

/* This primary is about to follow another one. The world is stopped. */
void own_writes_note_demotion(struct replication *replication);
/* Its data was replaced, it has continued the other one's history, or it is a primary again. */
void own_writes_forget(struct replication *replication);
/* True on a replica with another server's keys that are not saved yet. Worker 0. */
bool own_writes_guard_copy(const struct replication *replication);
/* The value of a line "name:value" of INFO. */
struct bytes primary_info_field(struct bytes info, const char *name);
/* Takes INFO's answer of the new primary. Worker 0. */
void own_writes_read_info(struct replication *replication, struct bytes info);
/* A full synchronisation begins, with primary.id and primary.offset. Sets own_writes.unsaved.
 * Each attempt decides anew, since its source may have less than the last one. Worker 0. */
void own_writes_find(struct replication *replication);
/* After a full synchronization: the parent of the source's history becomes the second id, so that this
 * server and its own replicas can compare with it. The world is stopped. */
void own_writes_inherit_parent(struct replication *replication);

/* -- lost_snapshot.c -- */

/* Writes the served data to `file` as an RDB, and waits for the end. False with errno, which is
 * EFBIG above `max_bytes`. Nothing is locked. */
bool lost_snapshot_write(struct replication *replication, int file, uint64_t max_bytes,
                         const struct room_maker *room);
/* The same for the slots of replication_save_dropped. The world is stopped. */
bool lost_snapshot_write_slots(struct replication *replication, const uint8_t *slots, int file,
                               uint64_t max_bytes, const struct room_maker *room);

/* -- lost_found.c -- */

/* The primary's snapshot, in its temporary file. */
struct received_file {
    int fd;          /* -1: it is loaded without a file. */
    uint64_t bytes;  /* 0: unknown. */
    bool is_dropped; /* Its space was needed, so it is empty and must be received again. */
};

/* Saves what is due, before this server's data or its dump is replaced. On the thread that loads
 * the snapshot; may wait for the disk. False: that has failed, and the data stays until the next
 * attempt. After a few failures it is given up. */
MUST_USE bool lost_found_save(struct replication *replication, const struct unsaved_data *unsaved,
                              struct received_file *received);
/* If all of `unsaved` is in a snapshot, that file also becomes the dump `name`, which frees the space
 * of the older dump. False: nothing has changed. */
bool lost_found_replace_dump(struct replication *replication, const struct unsaved_data *unsaved,
                             int dump_folder, const char *name);
/* Deletes one file so that the received snapshot `file` can grow to `expected_bytes` (0: unknown). The copy
 * of this server's data goes only after a few attempts. False: nothing was deleted. Any thread. */
bool lost_found_free_space(struct replication *replication, int file, uint64_t expected_bytes);

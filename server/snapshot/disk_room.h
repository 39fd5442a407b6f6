/* Writes of a data file that other files make room for when the disk is full. Any thread. */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

struct snapshotter;

struct room_maker {
    /* Frees some space on the disk of `file`. False: nothing is left that may be deleted. */
    bool (*free_space)(void *state, int file);
    void *state;
};

/* As disk_write, but goes on for as long as `maker` frees space. False with errno. */
MUST_USE bool disk_room_write(const struct room_maker *maker, int file, struct bytes bytes,
                              size_t *out_done);

/* What makes room for a dump or an append-only file. It is set before the first save. */
void snapshot_set_room_maker(struct snapshotter *snapshotter, struct room_maker maker);
const struct room_maker *snapshot_room_maker(const struct snapshotter *snapshotter);

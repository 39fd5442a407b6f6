/* The positions of a standby's slots. They are saved, loaded and replaced together with the keys. All of
 * this changes only while everything is parked. */
#pragma once

#include "server/base/standby.h"

struct databases;

/* One for each slot. The first call allocates them. */
struct position *databases_positions(struct databases *databases);
bool databases_have_positions(const struct databases *databases);
/* Appends those of `slots` (NULL: all) as positions_write does; nothing if there are none at all. */
void databases_write_positions(const struct databases *databases, const struct slot_set *slots,
                               struct buffer *out);
MUST_USE bool databases_read_positions(struct databases *databases, struct bytes text);

/* The cluster's epoch, as far as this node has applied it. It is not a part of the data. */
uint64_t databases_standby_epoch(const struct databases *databases);
void databases_set_standby_epoch(struct databases *databases, uint64_t epoch);

static inline bool databases_are_standby(const struct databases *databases) {
    return standby_epoch_of(databases_standby_epoch(databases)).role != STANDBY_ACTIVE;
}

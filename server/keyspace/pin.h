/* Keeps a value readable for a pass or a script, whatever happens to its key.
 *
 *     renamed or moved       the pin follows it to the new slot and keyspace
 *     deleted or replaced    it becomes an orphan, which the last of its pins frees
 *     flushed                the pin's reference keeps the keyspace alive
 *
 * The keyspace finds the pins of a value through `readers` of struct data_type. A value is neither
 * defragmented nor compressed while it has any.
 */
#pragma once

#include "server/keyspace/keyspace.h"
#include "server/structs/cow.h"

/* The user sets the first two members. The lock of `slot` covers the pin, also that of an orphan. */
struct keyspace_pin {
    struct cow_owner owner; /* Must be first. */
    /* The value has become an orphan of about this size, and no longer counts as data. */
    void (*orphaned)(struct keyspace_pin *pin, size_t bytes);
    struct databases *databases;
    struct keyspace *keyspace;
    _Atomic uint16_t slot; /* Changes with both slots locked; never in a cluster. */
    struct keyspace_orphan *orphan;
};

void keyspace_pin(struct keyspace_pin *pin, struct keyspace *keyspace, uint16_t slot);
/* True in a copy of the process, after databases_forget_passes. */
bool keyspace_pin_is_forgotten(const struct keyspace_pin *pin);
/* Also detaches the pin's readers. */
void keyspace_unpin(struct keyspace_pin *pin);

/* The keys that writes across slots have changed at one server, and their values once these are fetched.
 * An all-zero struct is empty. No IO. */
#pragma once

#include "server/base/slot_set.h"

struct stale_key {
    struct buffer name;
    struct buffer command; /* That gives it the fetched value; empty before the fetch. */
    uint32_t db;
    uint16_t slot;
};

struct stale_keys {
    struct stale_key *items;
    size_t count;
    uint32_t *table; /* Open addressing: an index plus one. */
    size_t table_cap;

    struct slot_set slots; /* Keys of other slots are not listed. */
    uint64_t history;      /* Where the source was at the fetch; 0: there was none. */
    uint64_t offset;
};

bool stale_keys_has(const struct stale_keys *keys, uint32_t db, struct bytes name);
void stale_keys_add(struct stale_keys *keys, uint32_t db, struct bytes name, uint16_t slot);
/* Drops the fetched values, and the keys of all other slots. */
void stale_keys_restrict(struct stale_keys *keys, const struct slot_set *slots);
void stale_keys_deinit(struct stale_keys *keys);

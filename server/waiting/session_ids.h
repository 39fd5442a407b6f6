/* A list of session ids, for instance of subscribers. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct session_ids {
    uint64_t *items;
    uint32_t count;
    uint32_t cap;
};

void session_ids_add(struct session_ids *ids, uint64_t id);
/* Adds to a list that is in ascending order. False: it was in the list. */
bool session_ids_insert(struct session_ids *ids, uint64_t id);
/* Keeps the order of the others. False: it was not in the list. */
bool session_ids_remove(struct session_ids *ids, uint64_t id);
void session_ids_deinit(struct session_ids *ids);

/* A model of a redis-server: what a sentinel sees of it, and what its data are.
 *
 * Data are a history: a branch, and an offset on it. A new primary begins a branch of its own where
 * it was on the old one, so two servers have the same data up to where their branches part.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/rng.h"

#define NOBODY UINT32_MAX

struct history {
    uint32_t branch; /* 0: there are no data. */
    uint64_t offset;
};

struct data_node {
    bool is_up;
    char run_id[41];
    uint32_t installation; /* Another server at the same address has another one. */
    bool has_other_config; /* Its configuration file has another path than those of the members. */
    bool is_restored;      /* It has started from files that an operator has put in place. */
    bool is_unrelated;     /* No sentinel may change its role. */
    uint64_t started_ms;
    uint64_t loaded_keys;
    bool has_replicated; /* It has been linked since its start. */
    uint32_t priority;
    bool needs_replicas;
    uint32_t follows; /* Number of its primary; NOBODY: it is one. */
    struct history data;
    bool is_linked;
    uint64_t transfer_ms;     /* When its primary begins to send all data; 0: it does not. */
    bool is_synchronising;    /* A full synchronisation runs: first the new data come in, */
    uint64_t replacing_ms;    /* from here on they replace the old ones, */
    uint64_t synchronised_ms; /* and here it is done. */
    uint64_t heard_ms;        /* From its primary. */
    uint64_t unlinked_ms;     /* Since when it is not linked; 0: never was since its start. */
    uint64_t loaded_ms;       /* LOADING until then. */
    uint64_t paused_until_ms; /* CLIENT PAUSE WRITE */
    uint32_t hands_over_to;   /* FAILOVER runs; NOBODY: it does not. */
    uint64_t hand_over_until_ms;
    /* What it finds again after a crash. */
    uint32_t saved_follows;
    struct history saved_data;
};

/* It loads, from its disk or what its primary has sent, and refuses most commands. */
static inline bool data_node_is_loading(const struct data_node *node, uint64_t now_ms) {
    return now_ms < node->loaded_ms || (node->is_synchronising && now_ms >= node->replacing_ms);
}

void data_node_start(struct data_node *node, uint64_t now_ms, struct rng *rng);
/* Its answer to INFO. */
struct sim;
void data_node_write_info(const struct sim *sim, uint32_t self, struct buffer *out);

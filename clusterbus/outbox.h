/* Decides when the bus's effects on links may be carried out while nodes.conf is being synced.
 *
 * The outbox is a queue of those effects (SEND, CONNECT and CLOSE), and between them of the states of
 * nodes.conf that must become durable. Normally an effect waits for all states before it. If the disk
 * is slow, effects *overtake* those states, so that the node does not fall silent (adr/0024):
 *
 * - A *barrier* is a state that changes what the node's packets say about itself. Only packets with
 *   `passes_barriers` overtake it.
 * - A packet with `awaits_disk`, such as a vote, overtakes nothing.
 * - A packet that overtakes shows the durable current epoch instead of its own.
 * - Nothing overtakes while the disk hangs. Such a node can't vote, so it should be replaced.
 *
 * So no packet reveals a vote, an epoch or a claim that a power cut could undo.
 *
 * A *version* is the adapter's number for a state; later states have higher ones. Times are
 * monotonic. The outbox does no IO, and the caller serialises all calls.
 */
#pragma once

#include "clusterbus/bus.h"

/* A disk that needs longer for a state is slow. */
#define OUTBOX_WAIT_MS 50u

struct outbox_state {
    uint64_t version;
    uint64_t current_epoch;
    uint64_t written_ms;
    bool is_barrier;
};

struct outgoing {
    struct outgoing *next;
    enum bus_effect_type type; /* SEND, CONNECT or CLOSE. Inside the outbox also PERSIST. */
    uint64_t link;
    struct bus_packet *packet; /* SEND */
    char ip[BUS_IP_CAP];       /* CONNECT */
    uint16_t port;
    bool uses_tls;
    struct outbox_state state; /* PERSIST */
};

struct outbox {
    struct outgoing *first;
    struct outgoing *last;
    uint32_t count;         /* Of effects and states. */
    uint64_t durable_epoch; /* The current epoch of the last durable state. */
    uint64_t progress_ms;   /* When a state last became durable. */
};

/* `durable_epoch` is the current epoch that the node has loaded. */
void outbox_init(struct outbox *outbox, uint64_t durable_epoch);
void outbox_deinit(struct outbox *outbox);

/* Adds a state. Do so before adding the other effects of its step. */
void outbox_add_state(struct outbox *outbox, struct outbox_state state);
/* Adds a copy of a SEND, a CONNECT or a CLOSE. */
void outbox_add(struct outbox *outbox, const struct bus_effect *effect);

/* Whether the head of the queue need not wait for the disk. */
bool outbox_is_ready(const struct outbox *outbox, uint64_t durable_version);

/* Returns the list of effects that may be carried out now, in that order; NULL if there are none.
 * Call it after each step and whenever a state has become durable. While the disk is slow, the cost
 * is linear in the number of waiting states. */
struct outgoing *outbox_detach(struct outbox *outbox, uint64_t durable_version, uint64_t now_ms,
                               uint64_t node_timeout_ms);
/* Frees one effect of such a list, and returns the next. */
struct outgoing *outgoing_destroy(struct outgoing *outgoing);

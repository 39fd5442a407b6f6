/* Shared by the files of slot moves. */
#pragma once

#include "server/cluster/cluster_internal.h"
#include "server/cluster/slot_copies.h"
#include "server/cluster/slot_moves.h"
#include "server/cluster/slot_sets.h"
#include "server/cluster/slot_stream.h"

#define MOVES_COPY_REMAINS "TRYAGAIN Old copies of the slot's keys are still being deleted"

enum {
    /* The longest time after READY in which the target may claim the slots. */
    GRANT_MS = 3000,
    /* Without a log: a claim has to be newer than what elections make of the epoch meanwhile. */
    CLAIM_EPOCHS = 10,
};

/* The answer to CLUSTER SYNCSLOTS FEATURES when the node and all its replicas know that command. */
#define MOVE_FEATURE_VRESTORE "vrestore"

enum move_state {
    MOVE_WAITS,    /* For the disk, a connection, the target's consent. */
    MOVE_SNAPSHOT, /* Keys are being sent. */
    MOVE_STREAM,   /* All keys have been sent, and changes follow. */
    MOVE_GRANTED,  /* The target may claim the slots; their clients wait. */
    MOVE_DONE,
    MOVE_FAILED,
    MOVE_CANCELLED,
};

/* What CLUSTER GETSLOTMIGRATIONS and CLUSTER MIGRATION STATUS show. */
struct slot_move {
    struct slot_move *next; /* An older one. */
    char name[NODE_ID_LENGTH + 1];
    bool is_export;
    bool is_requested; /* By this node, which asks again when the move fails (slot_requests.c). */
    struct node_id source;
    struct node_id target;
    uint8_t slots[BUS_SLOT_BYTES];
    enum move_state state;
    char message[256];
    /* Unix times; 0: not yet. */
    uint64_t created_ms;
    uint64_t started_ms; /* The last attempt. */
    uint64_t updated_ms;
    uint64_t heard_ms; /* When the other side said something. */
    uint64_t ended_ms;
    uint64_t paused_ms; /* How long the slots' clients waited for the hand-over. */
    uint32_t retries;
    uint64_t unsent_bytes;
};

enum slot_wait { SLOT_WAITS_NOT, SLOT_WRITERS_WAIT, SLOT_CLIENTS_WAIT };

struct slot_export;
struct slot_import;
struct slot_request;

struct slot_moves {
    struct cluster *cluster;
    struct slot_copies *copies;
    struct slot_move *newest;
    struct slot_export *exports;
    struct slot_pass *pass; /* While any export has a stream. */
    struct slot_import *imports;
    struct slot_request *requests;
    uint64_t export_count;  /* Since the start: the number of the last one. */
    _Atomic bool is_posted; /* The node's loop will look at the exports. */
    bool has_hidden;        /* Some copies are hidden from clients. */
    bool is_untold;         /* The replicas don't know the copies as they are now. */
    uint64_t
        emptied_number; /* Of snapshot_set_moves, when all copies had been deleted; 0: not yet. */
    uint64_t arrivals;  /* The last replication_arrivals. Of the bus's thread. */
    /* Changed while everything is parked. */
    struct slot_stream *streams[BUS_SLOT_COUNT]; /* Where changes of a slot go; NULL: nowhere. */
    _Atomic uint8_t waits[BUS_SLOT_COUNT];       /* enum slot_wait; the bus reads it, too. */
    uint16_t arriving[BUS_SLOT_COUNT]; /* Pending commands that take the slot: its clients wait. */
};

static inline bool move_is_over(const struct slot_move *move) {
    return move->state >= MOVE_DONE && !move->is_requested;
}

/* -- slot_moves.c -- */

/* A new entry of the list. `name`: NODE_ID_LENGTH letters. */
struct slot_move *move_create(struct slot_moves *moves, struct bytes name, const uint8_t *slots);
void move_set_state(struct slot_move *move, enum move_state state, const char *message);

/* Sets the states of dispatch that moves need. Everything is parked, here and below. */
void moves_update_admission(struct slot_moves *moves);
/* Adds or removes copies, hides what is one now, and writes the set (as slot_copies_save). */
void moves_change_copies(struct slot_moves *moves, const uint8_t *slots, bool are_copies,
                         void (*done)(void *arg, bool is_durable), void *arg);
/* The route lets clients write after ASKING. */
bool moves_is_importing(const struct slot_moves *moves, unsigned slot);
/* Takes those of the slots out of the copies that are done with, and tells the replicas. */
void moves_release_copies(struct slot_moves *moves, struct command_context *context,
                          const uint8_t *slots);
/* Tells the replicas in the stream, before what this command adds to it. */
void moves_tell_replicas(struct slot_moves *moves, struct command_context *context);
/* Gives the bus a command about these slots. Unless `fn` is NULL, it gets the result: at once, or
 * after BUS_PENDING as with answers_await. The effects are applied later. */
enum bus_result moves_tell_bus(struct slot_moves *moves, struct bus_command command,
                               const uint8_t *slots, answer_fn *fn, uint64_t owner);

/* What decides a hand-over. */
struct handover_view {
    bool is_reliable;          /* The routes show the owners that the rest is about. */
    enum bus_move_state state; /* BUS_MOVE_UNKNOWN without an id. */
    bool is_bound;
    bool is_log_on; /* Then no claim comes by gossip. */
    uint64_t current_epoch;
};
/* `id` is the move's in the log, or 0. In a turn. */
struct handover_view moves_handover_view(const struct slot_moves *moves, uint64_t id);
/* Without a log: how long after the end of a promise a claim would have been heard. */
uint64_t moves_claim_wait_ms(const struct slot_moves *moves);
/* On the node's loop, outside of a command: runs one as the server's own. `out` gets the reply. */
void moves_run_command(struct slot_moves *moves, const struct bytes *argv, uint32_t argc,
                       struct buffer *out);
/* Whether this node, or the primary that it follows, owns the slot. */
bool moves_is_served(const struct slot_moves *moves, unsigned slot);

/* -- slot_export.c -- */

/* Begins to send the slots. `target` is a primary. `name`: that of the target's request; NULL: it
 * has not asked for them. */
void export_start(struct slot_moves *moves, const struct node_id *target, const uint8_t *slots,
                  const struct bytes *name);
/* Ends those that have not granted the slots yet: the one with this name, or all if it is NULL.
 * Returns how many. */
uint32_t exports_stop(struct slot_moves *moves, const struct bytes *name, enum move_state state,
                      const char *message);
/* Whether an export that is not over has the slot. */
bool exports_have(const struct slot_moves *moves, unsigned slot);
void exports_follow(struct slot_moves *moves);
void exports_destroy(struct slot_moves *moves);
/* Any thread: the node's loop looks at the exports soon. */
void exports_wake(struct slot_moves *moves);
/* On the node's thread, nothing is parked: those that wait for too long. */
void exports_tend(struct slot_moves *moves);

/* -- slot_import.c -- */

/* Ends all but those that the metadata log is deciding. */
void imports_stop(struct slot_moves *moves, const char *message);
void imports_destroy(struct slot_moves *moves);
/* Ends those whose commit the metadata log has decided. */
void imports_follow(struct slot_moves *moves);
/* Ends those whose slots a SETSLOT or ADDSLOTS has changed. The routes are up to date. */
void imports_give_way(struct slot_moves *moves);
/* Ends those that have not promised yet to take the slots, which is then a matter of milliseconds:
 * the one with this name, or all if it is NULL. Returns how many. */
uint32_t imports_cancel(struct slot_moves *moves, const struct bytes *name, const char *message);
/* False after an error was answered: the slot has keys here that are no copies, so an import would
 * replace them. */
bool import_finds_no_keys(struct command_context *context, uint16_t slot);
/* Whether an import may still write to the slot. */
bool imports_have(const struct slot_moves *moves, unsigned slot);
/* Ends imports whose connection has closed. */
void imports_tend(struct slot_moves *moves);

/* -- slot_requests.c: imports that this node has asked for --
 *
 *     source                                      target (this node)
 *     begins a move to the target       <-        REQUEST name target slots
 *     COMPLY name source slots          ->        checks that it still wants them
 *
 * From there on it is a move like any other, COMPLY being its BEGIN. A request lives in the memory
 * of the target only. When the move fails, the slots' owner is asked again, after a second at first
 * and half a minute in the end: the node that has taken over from the source, too. That ends when the
 * request is cancelled, or when the slots can no longer come from one node. */

/* Begins to ask for the slots. Everything is parked, here and below. */
const struct slot_move *request_start(struct slot_moves *moves, const struct node_id *source,
                                      const uint8_t *slots);
/* Whether this node has asked for the slot and does not have it yet. */
bool requests_have(const struct slot_moves *moves, unsigned slot);
bool requests_have_any(const struct slot_moves *moves);
/* The request for exactly these slots; NULL: there is none, or its keys are coming already. */
struct slot_move *request_find(const struct slot_moves *moves, struct bytes name,
                               const uint8_t *slots);
/* The import of a request has begun, or has ended. */
void request_begun(struct slot_moves *moves, const struct slot_move *move);
void request_ended(struct slot_moves *moves, struct slot_move *move);
/* Ends those whose keys are not coming yet, as imports_cancel. */
uint32_t requests_cancel(struct slot_moves *moves, const struct bytes *name, const char *message);
/* On the node's loop, nothing is parked: asks for what is due. */
void requests_tend(struct slot_moves *moves);
void requests_destroy(struct slot_moves *moves);

/* -- slot_move_commands.c -- */

/* The source's answer to REQUEST name target slots. */
void moves_obey_request(struct command_context *context, struct slot_moves *moves);

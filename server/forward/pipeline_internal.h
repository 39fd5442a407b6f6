/* A client's forwarded commands, from when they are taken until their replies are in its output.
 *
 * They form one queue. Each is sent at once on a *lane*: the client's stream to one node. Replies are
 * read for the first command only, so they keep their order, and so do failures and retries.
 *
 * The commands of one slot run in their order, because
 *   - all commands in the queue were routed by the same owners, so those of a slot share a lane;
 *   - an owner that declines a command runs no later one of that stream;
 *   - commands are sent again one at a time, and no new one is taken meanwhile.
 *
 * A write is sent again only if it was declined, or if its last byte never left this node.
 */
#pragma once

#include "server/forward/forward_internal.h"
#include "server/forward/reply_end.h"

#define CROSS_SLOT                                                                                 \
    "CROSSSLOT Keys in request don't hash to the same slot. Use hash tags, or name the database "  \
    "in cluster-unsharded-databases"

enum { LANE_SCRIPTS = 64 };

struct lane {
    struct lane *next;
    struct pipeline *pipeline;
    struct node_id node;
    struct mux_stream *stream; /* NULL: none yet, or `has_ended`. */
    uint32_t count;            /* Commands without a reply. */
    uint32_t settings_version; /* What the owner knows. */
    struct buffer requests;
    size_t answered; /* Bytes of `requests` that have their replies, */
    size_t sent;     /* and that the tunnel has taken. */
    struct buffer replies;
    size_t read;         /* Bytes of `replies` that were passed on, */
    size_t credited;     /* and that the mux knows of. */
    bool has_ended;      /* No more replies come. */
    const char *refusal; /* With has_ended: as tunnel_refusal. */
    bool is_watching;
    bool has_written;               /* WAIT asks its node. */
    bool is_unconfirmed;            /* No WAIT has confirmed its last write. */
    uint32_t scripts[LANE_SCRIPTS]; /* A ring of those whose text the stream has carried. */
    uint32_t scripts_sent;
};

enum command_kind {
    KIND_PLAIN,
    KIND_WATCH,
    KIND_EXEC, /* With its MULTI and its commands. */
    KIND_PART, /* Its reply is merged with those of the other parts. */
    KIND_WAIT, /* Such a part of WAIT. */
};

struct forwarded {
    struct lane *lane;   /* NULL: it waits to be sent, or has its `reply`. */
    uint8_t *kept;       /* Its request while it waits. */
    const char *reply;   /* A literal in RESP. */
    size_t len;          /* Of its request. */
    uint64_t end_ms;     /* Monotonic: when its retries end. 0: it has not failed yet. */
    struct merge *merge; /* Of the last part. Owned. */
    uint16_t *slots;     /* Its further slots, which must have the same owner. Owned. */
    uint32_t slot_count;
    uint32_t prelude; /* KIND_EXEC: replies that come before the one for the client, */
    uint32_t db;      /* and the database that is selected after it has run. */
    uint16_t slot;
    uint8_t kind;   /* enum command_kind */
    uint8_t losses; /* How often it was sent and its stream ended. */
    bool is_muted;
    bool is_repeatable;
    bool is_blocking;
    bool is_pinned; /* It makes sense on its first lane only. */
};

/* The state of the first command. */
struct pipeline_head {
    struct reply_end reply_end;
    size_t held;         /* Bytes of its reply that were looked at and not passed on. */
    bool is_amid;        /* A piece of its reply was passed on. */
    uint32_t preludes;   /* Those that have come. */
    size_t gathered_len; /* Before its reply. */
    bool is_retried;     /* It may be on another lane than its slot has for new commands. */
    uint8_t redirects;   /* In a row, without a pause. */
    bool has_target;     /* From MOVED or ASK. */
    bool is_asked;
    struct node_id target;
    uint64_t failed_ms; /* Monotonic. */
};

struct pipeline {
    struct forward_worker *worker;
    struct session *session;
    struct lane *lanes;
    struct forwarded *ring;
    uint32_t first;
    uint32_t count;
    uint32_t cap;        /* A power of two, or 0. */
    uint32_t kept_count; /* Commands that wait to be sent. */
    size_t request_bytes;
    uint64_t owners_version;
    uint32_t settings_version; /* Grows with each command that may have changed the session. */
    bool is_sealed;            /* Its command runs alone. */
    struct pipeline_head head;
    struct buffer gathered; /* The replies to parts, or the first error within a transaction. */

    /* With the session's watches_at_owner. */
    struct lane *watch_lane; /* NULL: the watch is lost. */
    struct buffer watch_key; /* The first one. */
    uint16_t watch_slot;
    bool is_watch_asked;
    bool has_watches; /* Some lane is watching. */

    bool has_lost_writes;   /* WAIT can't vouch for them. */
    bool pauses;            /* It sends nothing again before the retry timer fires. */
    size_t counted_bytes;   /* Its share of the session's kept_bytes. */
    struct pipeline *next;  /* In the worker's list of those that are due, or that wait. */
    struct pipeline **link; /* NULL: in none. */
    bool is_due;
};

static inline struct forwarded *pipeline_at(const struct pipeline *pipeline, uint32_t index) {
    return &pipeline->ring[(pipeline->first + index) & (pipeline->cap - 1)];
}

/* -- lanes.c -- */

/* It is looked at when this event-loop iteration ends, or when the retry timer fires. */
void pipeline_set_due(struct pipeline *pipeline);
void pipeline_set_waiting(struct pipeline *pipeline);
void pipeline_leave_list(struct pipeline *pipeline);

/* The client's first lane to the node. `is_idle`: one without unanswered commands. */
struct lane *lane_to(struct pipeline *pipeline, const struct node_id *node, bool is_idle);
/* Sends the session's settings, and opens a stream if there is none. `flags`: STREAM_*. */
void lane_tell(struct lane *lane, uint8_t flags);
void lane_send(struct lane *lane, struct bytes request);
/* Returns credit, and frees what has been passed on. */
void lane_tidy(struct lane *lane);
/* Closes its stream and forgets its commands. It can be used again. */
void lane_reset(struct lane *lane);
/* WAIT can no longer ask its node. */
void lane_lose_writes(struct lane *lane);

/* -- scripts.c -- */

/* Before a command is sent. True: an EVAL was appended to `out`, to be sent in its place. */
bool lane_prepare_script(struct lane *lane, const struct command_request *request,
                         struct buffer *out);

/* -- pipeline.c -- */

/* The session's, which the first call creates. */
struct pipeline *pipeline_of(struct forward_worker *worker, struct session *session);
void pipeline_destroy(struct pipeline *pipeline);

/* Whether a command may follow those in the queue before they have their replies. */
bool pipeline_has_room(const struct pipeline *pipeline);

/* Takes over what `command` owns. Without a lane it goes to the owner of its slot. */
void pipeline_add(struct pipeline *pipeline, const struct forwarded *command, struct bytes request);

/* Ends the watches at owners if the session has ended them. The queue is empty then. */
void pipeline_follow_watches(struct pipeline *pipeline);

/* Relays the replies that have come, and sends again what has failed. */
void pipelines_advance(struct forward_worker *worker); /* Those that are due. */
void pipelines_tick(void *worker);

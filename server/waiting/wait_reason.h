/* Why a client's next request does not run yet.
 *
 * A *deferred* request has had no effect and stays in its client's input, so it occupies no thread. The
 * code that defers it states the reason (session_defer). Its worker keeps a list of clients for each
 * reason, and session_host_wake retries only the lists that it names.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum wait_reason {
    WAIT_NONE,

    /* The host schedules the client. */
    WAIT_OUTPUT, /* The client must read its replies first. */
    WAIT_SLICE,  /* It is in its worker's run queue, and waits for a time slice. */
    WAIT_POOL,   /* Its request has been offloaded. */

    /* Deferred until session_host_wake names the reason. */
    WAIT_PAUSE, /* Clients are paused: by a command, a failover, a shutdown, a stall or the start. */
    WAIT_REPLICAS,  /* A new primary expects the replicas that writes need. */
    WAIT_USERS,     /* The node's copy of the shared users may be outdated. */
    WAIT_TOPOLOGY,  /* The slot's owner or the node's role is changing. */
    WAIT_HAND_OVER, /* It is long, and would delay a change of role. */
    WAIT_HELD_KEY,  /* MIGRATE is sending the key. */
    WAIT_BUS,       /* The cluster bus has too many unsent messages. */
    WAIT_READER,    /* A long reply is reading the key, or a write waits for such a reply. */
    WAIT_SLOT,      /* A long command holds one of its slots, */
    WAIT_SERIAL,    /* or the scripts' serial lock, */
    WAIT_WORLD,     /* or keeps it from stopping the world. */

    /* Deferred until the client itself is resumed. */
    WAIT_OWNER,    /* Forwarded commands must have their replies first. */
    WAIT_BRAKE,    /* Writers are slowed down. A timer retries this and the next two. */
    WAIT_MEMORY,   /* The request or its reply lacks memory. */
    WAIT_HEADROOM, /* Its handler lacks working memory. */

    WAIT_REASON_COUNT,
    WAIT_FIRST_DEFERRED = WAIT_PAUSE,
};

/* Sets of reasons, for session_host_wake. */
#define WAKE(reason) (UINT32_C(1) << (reason))
#define WAKE_AFTER_LONG_COMMAND (WAKE(WAIT_SLOT) | WAKE(WAIT_SERIAL) | WAKE(WAIT_WORLD))
/* After a change of role, any request may get a different answer. */
#define WAKE_ALL (WAKE(WAIT_OWNER) - WAKE(WAIT_FIRST_DEFERRED))

static inline bool wait_is_for_long_command(enum wait_reason reason) {
    return (WAKE(reason) & WAKE_AFTER_LONG_COMMAND) != 0;
}

static inline bool wait_is_for_memory(enum wait_reason reason) {
    return reason == WAIT_MEMORY || reason == WAIT_HEADROOM;
}

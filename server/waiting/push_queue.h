/* Pushes: output that reaches a client from outside its own command (adr/0094). They are the messages
 * of pub/sub, invalidations, the lines of MONITOR, and the replies of blocked commands.
 *
 * Each worker has one queue for its sessions, and one mutex guards all queues. So all pushes have one
 * order, and every session gets its share in that order. Three rules tie it to the order of events:
 *
 * 1. The sender enqueues a push while it holds the lock that orders its cause: the key's slot, or the
 *    list in which it found the receivers. It addresses the final receiver; no push is forwarded.
 * 2. A worker drains its queue when a command has its locks, before the reply begins. So the reply
 *    follows the pushes of all that the command can see, and precedes those of later changes.
 * 3. A session that stops listening leaves the lists, drains the queue, and then confirms.
 *
 * A worker does not drain its queue during a long command, so the queue has a limit for each kind of
 * push. Beyond it, pushes of that kind are dropped until the next drain, and each receiver learns of
 * that once. The same happens at the memory limit.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "server/base/bytes.h"

struct push;
struct push_queue;
struct session;
struct session_host;

enum { PUSH_QUEUE_BYTES_MAX = 128 << 20 };

/* Each kind has a limit of its own, so that a flood of one kind drops no push of another. */
enum push_kind {
    PUSH_MESSAGE,
    PUSH_INVALIDATION,
    PUSH_MONITOR,
    PUSH_UNLIMITED, /* Never dropped: the sender has a bound of its own. */
    PUSH_KINDS,
};

struct push_content;

/* The functions run on the receiver's worker, possibly with slots locked and inside a command of any
 * session. They must not lock a slot or run a command. */
struct push_type {
    enum push_kind kind;
    /* `session` is NULL if the receiver has disconnected. */
    void (*deliver)(struct session *session, const struct push_content *content);
    /* Pushes for the session were dropped. Not needed with PUSH_UNLIMITED. */
    void (*dropped)(struct session *session, void *owner);
};

struct push_content {
    const struct push_type *type;
    void *owner;
    uint64_t number;       /* For the type's own use. */
    struct bytes parts[3]; /* Copied. */
    size_t queue_limit;    /* Bytes; it counts if it is above PUSH_QUEUE_BYTES_MAX. */
};

/* For `deliver`: writes a part as a bulk string. All receivers send a long second part from one copy. */
struct reply_writer;
void push_reply_part(struct reply_writer *reply, const struct push_content *content, size_t index);

/* Sets up host->pushes, when the host has its worker count. Before the end, the workers' mailboxes
 * must have been run: that empties the queues. */
void push_queues_init(struct session_host *host);
void push_queues_deinit(struct session_host *host);

/* observer(arg) runs on the sender's thread before messages or invalidations are enqueued. */
void push_queues_observe(struct session_host *host, void (*observer)(void *arg), void *arg);

/* The queue of the session's worker. */
struct push_queue *push_queue_of(const struct session_host *host, uint64_t session_id);

/* -- sending: any thread -- */

/* Pushes that take their places in the order together. Begin with {.host = host}. */
struct push_batch {
    struct session_host *host;
    struct blob_offer *offer; /* The request in which a long second part may stay, or NULL. */
    struct push *first;
    struct push *last;
    uint64_t to_wake; /* A bit for each worker. */
    uint64_t touched;
    size_t unasked_bytes;
    bool is_dropped; /* Further content does not fit into memory. A sender may set it. */
};

/* Copies the content once for each worker that has receivers, and a long second part once for all. */
void push_batch_add(struct push_batch *batch, const struct push_content *content,
                    const uint64_t *session_ids, uint32_t count);
/* Moves what was added into the queues. The queues' mutex is a leaf. */
void push_batch_enqueue(struct push_batch *batch);
/* Wakes the other workers and drains the caller's own queue. Delivery may close a session, so release
 * the locks of the lists of receivers first. Slots may stay locked. */
void push_batch_finish(struct push_batch *batch);

/* The three steps for a single receiver. */
void push_send(struct session_host *host, const struct push_content *content, uint64_t session_id);

/* -- receiving: on the queue's worker, or while the world is stopped -- */

/* Delivers what was enqueued before this call. */
void push_queue_drain(struct push_queue *queue);

/* Without a lock: it sees every push that happened before the call. */
static inline bool push_queue_has_pushes(const struct push_queue *queue) {
    // The flag is the queue's first member.
    return atomic_load_explicit((const _Atomic bool *)queue, memory_order_relaxed);
}

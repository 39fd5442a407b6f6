/* Channels: who has subscribed to what, and delivering messages to them.
 *
 * A directory lists the sessions that have subscribed to a channel, a pattern or a shard channel.
 * Each session has a list of its own subscriptions, too. The directory is divided by name, and a
 * worker may publish while it has slots locked.
 *
 * A message is enqueued (push_queue.h) under the directory's lock. So a session gets exactly the
 * messages for which PUBLISH has counted it, and gets them before UNSUBSCRIBE is confirmed.
 *
 * A subscriber on the forwarding port has a stream with the same subscriptions on every other node
 * (adr/0144). So each node counts it, and can send it the messages that the bus does not carry.
 */
#pragma once

#include "server/config/option.h"
#include "server/dispatch/modules.h"

struct module;
struct pubsub;
struct session_host;

enum subscription_kind { SUBSCRIPTION_CHANNEL, SUBSCRIPTION_PATTERN, SUBSCRIPTION_SHARD };

struct pubsub_options;

/* `options` stay the caller's, and outlive it. */
struct pubsub *pubsub_create(struct session_host *host, const struct pubsub_options *options);
void pubsub_destroy(struct pubsub *pubsub); /* NULL is fine. */

/* In a cluster: `tell` forwards what PUBLISH and SPUBLISH publish here to the other nodes. Call
 * before clients are served. */
void pubsub_on_publish(struct pubsub *pubsub,
                       void (*tell)(struct cluster *cluster, struct bytes channel,
                                    struct bytes message, bool is_shard));

/* Publishes to all subscribers on this node. Any thread, slots locked or not. Returns the number of
 * receivers: a session counts once for its channel and once for each pattern that matches. */
uint64_t pubsub_publish(struct pubsub *pubsub, struct bytes channel, struct bytes message,
                        bool is_shard);

/* On the session's worker. False when it was so already. */
bool pubsub_subscribe(struct pubsub *pubsub, struct session *session, enum subscription_kind kind,
                      struct bytes name);
bool pubsub_unsubscribe(struct pubsub *pubsub, struct session *session, enum subscription_kind kind,
                        struct bytes name);

/* `changed` is called when a client of the forwarding port has subscribed or unsubscribed. */
void pubsub_on_change(struct pubsub *pubsub,
                      void (*changed)(struct session *session, enum subscription_kind kind,
                                      struct bytes name, bool is_on));
/* `pass_on` may take a forwarded PUBLISH, which is then published later or by another node. */
void pubsub_on_forwarded(struct pubsub *pubsub,
                         bool (*pass_on)(struct session *stream, struct bytes channel,
                                         struct bytes message));
/* Publishes such a message here and on all other nodes. */
void pubsub_broadcast(struct pubsub *pubsub, struct cluster *cluster, struct bytes channel,
                      struct bytes message);

/* The receivers that a message would have on this node's ordinary port. */
uint64_t pubsub_count_ordinary(struct pubsub *pubsub, struct bytes channel, bool is_shard);

/* Gives a client of the forwarding port a message that another node has sent for it, unless it has
 * unsubscribed. `words` are those of the push. On the session's worker. */
void pubsub_relay(struct pubsub *pubsub, struct session *session, const struct bytes *words,
                  uint32_t count);

/* No further message is sent to the session. It stays a subscriber until pubsub_forget. On its
 * worker. */
void pubsub_leave_all(struct pubsub *pubsub, const struct session *session);

/* Ends all subscriptions of a session without a word. On its worker. */
void pubsub_forget(struct pubsub *pubsub, struct session *session);

/* A session's own subscriptions of one kind, until `visit` returns false; that is returned then. On
 * its worker or with everything parked. */
bool pubsub_each_own(struct pubsub *pubsub, const struct session *session, unsigned kind,
                     bool (*visit)(void *arg, struct bytes name), void *arg);

/* Ends the subscriptions to shard channels of these slots (bit s % 8 of byte s / 8) and tells the
 * subscribers. Those of the forwarding port stay. Everything is parked. */
void pubsub_drop_slots(struct pubsub *pubsub, const uint8_t *slots);

/* How many names have a listener. Any thread. */
uint64_t pubsub_name_count(const struct pubsub *pubsub, enum subscription_kind kind);

/* How many sessions listen to this name. Any thread. */
uint64_t pubsub_listener_count(struct pubsub *pubsub, enum subscription_kind kind,
                               struct bytes name);

/* How many sessions listen to anything. Any thread. */
uint64_t pubsub_session_count(const struct pubsub *pubsub);

extern const struct command pubsub_commands[];

/* -- keyspace events -- */

/* notify-keyspace-events: the classes (EVENT_*), and which of the two kinds of channels get them.
 */
struct pubsub_options {
    uint32_t events;
};
enum { EVENTS_KEYSPACE = 1u << 30, EVENTS_KEYEVENT = 1u << 31 };
extern const struct option pubsub_option_rows[];
extern const uint32_t pubsub_option_count;

/* Publishes an event of a key where the options ask for its class: for dispatch_hooks.notify,
 * `pubsub` being its state. */
void pubsub_notify(void *pubsub, unsigned db, struct bytes key, unsigned event_class,
                   const char *event, bool is_copy);
/* The same for the channels that name the fields of an event: for dispatch_hooks.notify_subkeys. */
void pubsub_notify_subkeys(void *pubsub, unsigned db, struct bytes key, const char *event,
                           const struct bytes *subkeys, uint32_t count, bool is_copy);

extern const struct module pubsub_module;

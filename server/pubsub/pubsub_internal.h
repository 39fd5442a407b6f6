/* Shared by the files of this folder. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "server/pubsub/pubsub.h"
#include "server/structs/table.h"
#include "server/waiting/session_ids.h"

enum { STRIPES = 16, KINDS = 3 };

/* The value of a name in the directory. */
struct listeners {
    struct session_ids ids;
    uint32_t stream_count;   /* So many of them stand for clients of other nodes. */
    uint32_t ordinary_count; /* So many are clients of the ordinary port. */
};

static inline uint32_t listeners_count(const struct record *record, bool with_streams) {
    const struct listeners *listeners = record_pointer(record);
    return listeners->ids.count - (with_streams ? 0 : listeners->stream_count);
}

struct stripe {
    pthread_mutex_t lock; /* A channel's is taken before that of the patterns. */
    struct table table;   /* Names with their listeners. */
};

struct pubsub {
    uint64_t seed;
    struct session_host *host;
    const struct pubsub_options *options;
    void (*tell_cluster)(struct cluster *cluster, struct bytes channel, struct bytes message,
                         bool is_shard); /* See pubsub_on_publish. */
    void (*changed)(struct session *session, enum subscription_kind kind, struct bytes name,
                    bool is_on); /* See pubsub_on_change. */
    bool (*pass_on)(struct session *stream, struct bytes channel, struct bytes message);
    /* Held by a command from enqueueing a message here until it has passed it on to other nodes, so
     * that their subscribers see the same order. */
    pthread_mutex_t forward_lock;
    struct stripe stripes[KINDS][STRIPES];
    _Atomic uint64_t name_counts[KINDS];
    _Atomic uint64_t listener_count; /* Sessions. */
};

/* A session's own: names alone. */
struct subscriptions {
    struct table tables[KINDS];
};

/* Records of a session's table; mem_free the array. */
struct name_list {
    struct record **records;
    size_t count;
};

/* Takes the session off the directory, so that no further message is sent to it. Its own list stays. */
void pubsub_leave(struct pubsub *pubsub, const struct session *session, enum subscription_kind kind,
                  struct bytes name);
void pubsub_leave_kind(struct pubsub *pubsub, const struct session *session,
                       enum subscription_kind kind);
void pubsub_list_own(struct pubsub *pubsub, const struct session *session,
                     enum subscription_kind kind, struct name_list *out);

/* Tells which node delivers a message, so that a client of the forwarding port gets it once. */
enum message_source {
    MESSAGE_EVERYWHERE, /* PUBLISH: it gets it from its own node. */
    MESSAGE_ORIGINAL,   /* SPUBLISH or a keyspace event: it gets it from this node, */
    MESSAGE_COPY,       /* and not from those that repeat it. */
};

/* pubsub_publish without push_batch_finish, which is left to the caller. Without a batch it only
 * counts the receivers. */
uint64_t pubsub_enqueue(struct pubsub *pubsub, struct push_batch *batch, struct bytes channel,
                        struct bytes message, bool is_shard, enum message_source source);

uint64_t pubsub_count(struct pubsub *pubsub, enum subscription_kind kind, struct bytes name,
                      bool with_streams);

/* Calls `visit` for each name that has listeners, with its stripe locked. */
void pubsub_walk_names(struct pubsub *pubsub, enum subscription_kind kind,
                       void (*visit)(void *arg, struct record *record), void *arg);

void pubsub_command_subscribe(struct command_context *context);
void pubsub_command_psubscribe(struct command_context *context);
void pubsub_command_ssubscribe(struct command_context *context);
void pubsub_command_unsubscribe(struct command_context *context);
void pubsub_command_punsubscribe(struct command_context *context);
void pubsub_command_sunsubscribe(struct command_context *context);
void pubsub_command_publish(struct command_context *context);
void pubsub_command_spublish(struct command_context *context);
void pubsub_command_pubsub_channels(struct command_context *context);
void pubsub_command_pubsub_numsub(struct command_context *context);
void pubsub_command_pubsub_numpat(struct command_context *context);
void pubsub_command_pubsub_shardchannels(struct command_context *context);
void pubsub_command_pubsub_shardnumsub(struct command_context *context);
void pubsub_command_pubsub_help(struct command_context *context);

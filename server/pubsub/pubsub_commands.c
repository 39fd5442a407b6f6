#include "server/base/glob.h"
#include "server/base/mem.h"
#include "server/base/processor.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/held_messages.h"
#include "server/dispatch/execution/scripted.h"
#include "server/pubsub/pubsub_internal.h"

/* -- subscribing -- */

/* Subscriptions that a reply counts together: channels with patterns, or shard channels alone. */
static int64_t count_of(const struct session *session, enum subscription_kind kind) {
    if (kind == SUBSCRIPTION_SHARD) return session->subscribed[SUBSCRIPTION_SHARD];
    return (int64_t)session->subscribed[SUBSCRIPTION_CHANNEL] +
           session->subscribed[SUBSCRIPTION_PATTERN];
}

/* A confirmation is written where replies are, but is a message: CLIENT REPLY does not silence
 * it. */
static void reply_change(struct command_context *context, enum subscription_kind kind,
                         bool is_subscribed, const struct bytes *name) {
    static const char *const words[3][2] = {{"unsubscribe", "subscribe"},
                                            {"punsubscribe", "psubscribe"},
                                            {"sunsubscribe", "ssubscribe"}};
    struct reply_writer reply = *context->reply;
    reply.is_muted = reply.is_cut || context->session->close_now;
    reply_push(&reply, 3);
    reply_bulk_text(&reply, words[kind][is_subscribed]);
    if (name == NULL) {
        reply_null(&reply);
    } else {
        reply_bulk(&reply, *name);
    }
    reply_integer(&reply, count_of(context->session, kind));
    if (UNLIKELY(reply.is_cut)) context->reply->is_cut = context->reply->is_muted = true;
}

static void subscribe(struct command_context *context, enum subscription_kind kind) {
    for (uint32_t i = 1; i < context->argc; i++) {
        pubsub_subscribe(context_modules(context)->pubsub, context->session, kind,
                         context->argv[i]);
        reply_change(context, kind, true, &context->argv[i]);
    }
}

static void unsubscribe_all(struct command_context *context, enum subscription_kind kind) {
    struct pubsub *pubsub = context_modules(context)->pubsub;
    struct name_list list;
    pubsub_leave_kind(pubsub, context->session, kind);
    session_receive_pushes(context->session, context->in_transaction);
    pubsub_list_own(pubsub, context->session, kind, &list);
    for (size_t i = 0; i < list.count; i++) {
        struct buffer name = {0}; // Goes with its record.
        buffer_append_bytes(&name, record_key(list.records[i]));
        struct bytes view = buffer_view(&name);
        pubsub_unsubscribe(pubsub, context->session, kind, view);
        reply_change(context, kind, false, &view);
        buffer_deinit(&name);
    }
    if (list.count == 0) reply_change(context, kind, false, NULL);
    mem_free(list.records);
}

static void unsubscribe(struct command_context *context, enum subscription_kind kind) {
    if (context->argc == 1) {
        unsubscribe_all(context, kind);
        return;
    }
    for (uint32_t i = 1; i < context->argc; i++)
        pubsub_leave(context_modules(context)->pubsub, context->session, kind, context->argv[i]);
    session_receive_pushes(context->session, context->in_transaction);
    for (uint32_t i = 1; i < context->argc; i++) {
        pubsub_unsubscribe(context_modules(context)->pubsub, context->session, kind,
                           context->argv[i]);
        reply_change(context, kind, false, &context->argv[i]);
    }
}

void pubsub_command_subscribe(struct command_context *context) {
    subscribe(context, SUBSCRIPTION_CHANNEL);
}

void pubsub_command_psubscribe(struct command_context *context) {
    subscribe(context, SUBSCRIPTION_PATTERN);
}

void pubsub_command_ssubscribe(struct command_context *context) {
    if (context->in_transaction) {
        reply_error(context->reply, "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
        return;
    }
    subscribe(context, SUBSCRIPTION_SHARD);
}

void pubsub_command_unsubscribe(struct command_context *context) {
    unsubscribe(context, SUBSCRIPTION_CHANNEL);
}

void pubsub_command_punsubscribe(struct command_context *context) {
    unsubscribe(context, SUBSCRIPTION_PATTERN);
}

void pubsub_command_sunsubscribe(struct command_context *context) {
    unsubscribe(context, SUBSCRIPTION_SHARD);
}

/* -- publishing -- */

/* The lock is usually held for less time than it takes to sleep and wake. */
static void lock_order(struct pubsub *pubsub) {
    enum { TRIES = 10, PAUSES = 32 };
    for (int i = 0; i < TRIES; i++) {
        if (pthread_mutex_trylock(&pubsub->forward_lock) == 0) return;
        for (int k = 0; k < PAUSES; k++)
            processor_pause();
    }
    pthread_mutex_lock(&pubsub->forward_lock);
}

/* Only a sentinel's hello runs during a pause, when the replication offset must not change. The sentinel
 * sends it to each replica, too. */
static bool has_passed_pause(const struct command_context *context) {
    return context->session->kind == SESSION_NORMAL && !context->in_transaction &&
           !context->in_script && dispatcher_writes_paused(context_modules(context)->dispatcher);
}

/* In a cluster the bus carries it to the other nodes, else the stream carries it to replicas. */
static uint64_t send_from_here(struct command_context *context, struct bytes channel,
                               struct bytes message, bool is_shard) {
    struct pubsub *pubsub = context_modules(context)->pubsub;
    struct cluster *cluster = context_modules(context)->cluster;
    bool is_forwarded = cluster != NULL ? !context->is_from_primary : context->is_journaled;
    struct push_batch batch = {.host = pubsub->host, .offer = context->session->input};
    if (is_forwarded) lock_order(pubsub);
    uint64_t receivers = pubsub_enqueue(pubsub, &batch, channel, message, is_shard,
                                        is_shard ? MESSAGE_ORIGINAL : MESSAGE_EVERYWHERE);
    if (cluster == NULL && !has_passed_pause(context)) {
        // For a held message, the context's own arguments are those of the script.
        const struct bytes argv[] = {
            is_shard ? BYTES_LITERAL("SPUBLISH") : BYTES_LITERAL("PUBLISH"), channel, message};
        uint32_t effects_before = context->unit->count;
        context_propagate_to_replicas(context, argv, ARRAY_COUNT(argv));
        journal_unit_mark_message(context->unit, effects_before);
        if (is_forwarded) context_commit(context);
    } else if (cluster != NULL && is_forwarded) {
        scripted_note_push(context_modules(context)->dispatcher);
        pubsub->tell_cluster(cluster, channel, message, is_shard);
    }
    if (is_forwarded) pthread_mutex_unlock(&pubsub->forward_lock);
    push_batch_finish(&batch);
    return receivers;
}

/* Returns the number of receivers. Every node counts the subscribers of the forwarding port. Without
 * any, no order has to be kept. */
static uint64_t send_message(struct command_context *context, struct bytes channel,
                             struct bytes message, bool is_shard) {
    struct pubsub *pubsub = context_modules(context)->pubsub;
    if (!is_shard && context->session->forwarding == FORWARDING_STREAM && context->in_transaction) {
        uint64_t receivers =
            pubsub_enqueue(pubsub, NULL, channel, message, false, MESSAGE_EVERYWHERE);
        scripted_note_push(context_modules(context)->dispatcher);
        if (receivers > 0 && pubsub->pass_on(context->session, channel, message)) return receivers;
    }
    return send_from_here(context, channel, message, is_shard);
}

static void send_held(struct command_context *context, const struct held_message *message) {
    send_message(context, message->channel, message->text, message->kind == SUBSCRIPTION_SHARD);
}

static void publish(struct command_context *context, bool is_shard) {
    struct bytes channel = context->argv[1];
    struct bytes message = context->argv[2];
    // The cluster bus copies the message. Subscribers pay for their own copies.
    if (context_modules(context)->cluster != NULL &&
        !command_room_require(context, channel.len + message.len))
        return;
    struct held_messages *held = held_messages_of(context);
    uint64_t receivers;
    if (held == NULL) {
        receivers = send_message(context, channel, message, is_shard);
    } else {
        receivers = pubsub_enqueue(context_modules(context)->pubsub, NULL, channel, message,
                                   is_shard, MESSAGE_EVERYWHERE);
        held_messages_add(held, &(struct held_message){
                                    .send = send_held,
                                    .kind = is_shard ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL,
                                    .channel = channel,
                                    .text = message,
                                });
    }
    reply_integer(context->reply, (int64_t)receivers);
}

void pubsub_command_publish(struct command_context *context) {
    publish(context, false);
}

void pubsub_command_spublish(struct command_context *context) {
    publish(context, true);
}

/* -- PUBSUB -- */

/* The forwarding port adds up the clients of all nodes. A script can't ask those, so it counts streams. */
static bool counts_streams(const struct command_context *context) {
    return context->session->forwarding != FORWARDING_NONE && context->in_transaction;
}

struct name_walk {
    struct reply_writer *reply; /* NULL: the names are only counted. */
    bool with_streams;
    struct bytes pattern; /* Without data: all. */
    size_t count;
};

static void reply_name(void *arg, struct record *record) {
    struct name_walk *walk = arg;
    struct bytes name = record_key(record);
    if (walk->pattern.data != NULL && !glob_matches(walk->pattern, name, false)) return;
    if (listeners_count(record, walk->with_streams) == 0) return;
    if (walk->reply != NULL) reply_bulk(walk->reply, name);
    walk->count++;
}

static void list_names(struct command_context *context, enum subscription_kind kind) {
    struct name_walk walk = {.reply = context->reply, .with_streams = counts_streams(context)};
    if (context->argc > 3) {
        context_misuse_error(context);
        return;
    }
    if (context->argc == 3) walk.pattern = context->argv[2];
    size_t mark = reply_begin(context->reply);
    pubsub_walk_names(context_modules(context)->pubsub, kind, reply_name, &walk);
    reply_end_array(context->reply, mark, walk.count);
}

static void count_listeners(struct command_context *context, enum subscription_kind kind) {
    reply_array(context->reply, (context->argc - 2) * 2);
    for (uint32_t i = 2; i < context->argc; i++) {
        reply_bulk(context->reply, context->argv[i]);
        reply_integer(context->reply,
                      (int64_t)pubsub_count(context_modules(context)->pubsub, kind,
                                            context->argv[i], counts_streams(context)));
    }
}

void pubsub_command_pubsub_channels(struct command_context *context) {
    list_names(context, SUBSCRIPTION_CHANNEL);
}

void pubsub_command_pubsub_shardchannels(struct command_context *context) {
    list_names(context, SUBSCRIPTION_SHARD);
}

void pubsub_command_pubsub_numsub(struct command_context *context) {
    count_listeners(context, SUBSCRIPTION_CHANNEL);
}

void pubsub_command_pubsub_shardnumsub(struct command_context *context) {
    count_listeners(context, SUBSCRIPTION_SHARD);
}

void pubsub_command_pubsub_numpat(struct command_context *context) {
    struct pubsub *pubsub = context_modules(context)->pubsub;
    struct name_walk walk = {.with_streams = counts_streams(context)};
    if (context->session->forwarding == FORWARDING_STREAM && !context->in_transaction) {
        list_names(context, SUBSCRIPTION_PATTERN); // A pattern of several nodes must count once.
        return;
    }
    if (context_modules(context)->cluster == NULL) {
        walk.count = pubsub_name_count(pubsub, SUBSCRIPTION_PATTERN);
    } else {
        pubsub_walk_names(pubsub, SUBSCRIPTION_PATTERN, reply_name, &walk);
    }
    reply_integer(context->reply, (int64_t)walk.count);
}

void pubsub_command_pubsub_help(struct command_context *context) {
    static const char *const lines[] = {
        "CHANNELS [<pattern>]",
        "    Return the currently active channels matching a <pattern> (default: '*').",
        "NUMPAT",
        "    Return number of subscriptions to patterns.",
        "NUMSUB [<channel> ...]",
        "    Return the number of subscribers for the specified channels, excluding",
        "    pattern subscriptions(default: no channels).",
        "SHARDCHANNELS [<pattern>]",
        "    Return the currently active shard level channels matching a <pattern> (default: '*').",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Return the number of subscribers for the specified shard level channel(s)",
        NULL,
    };
    context_help(context, lines);
}

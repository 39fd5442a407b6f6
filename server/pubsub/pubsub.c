#define XXH_INLINE_ALL
#include "server/pubsub/pubsub.h"

#include <xxhash.h>

#include "server/base/glob.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/base/slot_set.h"
#include "server/pubsub/pubsub_internal.h"
#include "server/waiting/session_host.h"

/* -- names -- */

static uint64_t name_order(const void *state, struct bytes name) {
    const uint64_t *seed = state;
    return XXH3_64bits_withSeed(name.data, name.len, *seed);
}

static struct table_hasher hasher_of(const struct pubsub *pubsub) {
    return (struct table_hasher){.order = name_order, .state = &pubsub->seed};
}

static struct stripe *stripe_of(struct pubsub *pubsub, enum subscription_kind kind,
                                uint64_t order) {
    // Patterns are all looked at for each message, so they lie together.
    return &pubsub->stripes[kind][kind == SUBSCRIPTION_PATTERN ? 0 : order % STRIPES];
}

struct pubsub *pubsub_create(struct session_host *host, const struct pubsub_options *options) {
    struct pubsub *pubsub = mem_alloc_zero(sizeof(*pubsub));
    struct rng rng;
    rng_seed_from_os(&rng);
    pubsub->seed = rng_next(&rng);
    pubsub->host = host;
    pubsub->options = options;
    mutex_init(&pubsub->forward_lock, LOCK_PUBLISH);
    for (int kind = 0; kind < KINDS; kind++) {
        enum lock_rank rank = kind == SUBSCRIPTION_PATTERN ? LOCK_PATTERNS : LOCK_CHANNELS;
        for (int i = 0; i < STRIPES; i++)
            mutex_init(&pubsub->stripes[kind][i].lock, rank);
    }
    return pubsub;
}

static void free_listeners(void *arg, struct record *record) {
    (void)arg;
    struct listeners *listeners = record_pointer(record);
    session_ids_deinit(&listeners->ids);
    mem_free(listeners);
    record_free(record);
}

void pubsub_destroy(struct pubsub *pubsub) {
    if (pubsub == NULL) return;
    struct table_hasher hasher = hasher_of(pubsub);
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    for (int kind = 0; kind < KINDS; kind++) {
        for (int i = 0; i < STRIPES; i++) {
            struct stripe *stripe = &pubsub->stripes[kind][i];
            table_walk(&stripe->table, 0, 0, &hasher, free_listeners, NULL);
            table_deinit(&stripe->table);
            pthread_mutex_destroy(&stripe->lock);
        }
    }
    ledger_leave(previous);
    pthread_mutex_destroy(&pubsub->forward_lock);
    mem_free(pubsub);
}

void pubsub_on_publish(struct pubsub *pubsub,
                       void (*tell)(struct cluster *cluster, struct bytes channel,
                                    struct bytes message, bool is_shard)) {
    pubsub->tell_cluster = tell;
}

void pubsub_on_change(struct pubsub *pubsub,
                      void (*changed)(struct session *session, enum subscription_kind kind,
                                      struct bytes name, bool is_on)) {
    pubsub->changed = changed;
}

void pubsub_on_forwarded(struct pubsub *pubsub,
                         bool (*pass_on)(struct session *stream, struct bytes channel,
                                         struct bytes message)) {
    pubsub->pass_on = pass_on;
}

uint64_t pubsub_session_count(const struct pubsub *pubsub) {
    return atomic_load(&pubsub->listener_count);
}

uint64_t pubsub_name_count(const struct pubsub *pubsub, enum subscription_kind kind) {
    return atomic_load(&pubsub->name_counts[kind]);
}

/* -- the directory -- */

static void add_listener(struct pubsub *pubsub, enum subscription_kind kind, struct bytes name,
                         uint64_t order, const struct session *session) {
    struct stripe *stripe = stripe_of(pubsub, kind, order);
    struct table_hasher hasher = hasher_of(pubsub);
    pthread_mutex_lock(&stripe->lock);
    struct record *record = table_find(&stripe->table, name, order);
    if (record == NULL) {
        record = record_create_pointer(&(struct record_spec){.type = RECORD_STRING, .key = name},
                                       mem_alloc_zero(sizeof(struct listeners)));
        table_insert_take(&stripe->table, record, order, &hasher);
        atomic_fetch_add(&pubsub->name_counts[kind], 1);
    }
    struct listeners *listeners = record_pointer(record);
    session_ids_add(&listeners->ids, session->id);
    listeners->ordinary_count += session->forwarding == FORWARDING_NONE;
    listeners->stream_count += session->forwarding == FORWARDING_STREAM;
    pthread_mutex_unlock(&stripe->lock);
}

static void remove_listener(struct pubsub *pubsub, enum subscription_kind kind, struct bytes name,
                            uint64_t order, const struct session *session) {
    struct stripe *stripe = stripe_of(pubsub, kind, order);
    struct table_hasher hasher = hasher_of(pubsub);
    pthread_mutex_lock(&stripe->lock);
    struct table_entry entry = table_find_entry(&stripe->table, name, order);
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    if (entry.record != NULL) {
        struct listeners *listeners = record_pointer(entry.record);
        if (session_ids_remove(&listeners->ids, session->id)) {
            listeners->ordinary_count -= session->forwarding == FORWARDING_NONE;
            listeners->stream_count -= session->forwarding == FORWARDING_STREAM;
        }
        if (listeners->ids.count == 0) {
            free_listeners(NULL, table_detach(&stripe->table, &entry, &hasher));
            atomic_fetch_sub(&pubsub->name_counts[kind], 1);
        }
    }
    ledger_leave(previous);
    pthread_mutex_unlock(&stripe->lock);
}

uint64_t pubsub_listener_count(struct pubsub *pubsub, enum subscription_kind kind,
                               struct bytes name) {
    return pubsub_count(pubsub, kind, name, true);
}

uint64_t pubsub_count(struct pubsub *pubsub, enum subscription_kind kind, struct bytes name,
                      bool with_streams) {
    uint64_t order = name_order(&pubsub->seed, name);
    struct stripe *stripe = stripe_of(pubsub, kind, order);
    pthread_mutex_lock(&stripe->lock);
    const struct record *record = table_find(&stripe->table, name, order);
    uint64_t count = 0;
    if (record != NULL) count = listeners_count(record, with_streams);
    pthread_mutex_unlock(&stripe->lock);
    return count;
}

void pubsub_walk_names(struct pubsub *pubsub, enum subscription_kind kind,
                       void (*visit)(void *arg, struct record *record), void *arg) {
    struct table_hasher hasher = hasher_of(pubsub);
    for (int i = 0; i < STRIPES; i++) {
        struct stripe *stripe = &pubsub->stripes[kind][i];
        pthread_mutex_lock(&stripe->lock);
        table_walk(&stripe->table, 0, 0, &hasher, visit, arg);
        pthread_mutex_unlock(&stripe->lock);
    }
}

/* -- a session's subscriptions -- */

bool pubsub_subscribe(struct pubsub *pubsub, struct session *session, enum subscription_kind kind,
                      struct bytes name) {
    uint64_t order = name_order(&pubsub->seed, name);
    struct table_hasher hasher = hasher_of(pubsub);
    if (session->subscriptions == NULL)
        session->subscriptions = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*session->subscriptions));
    struct table *own = &session->subscriptions->tables[kind];
    if (table_find(own, name, order) != NULL) return false;
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    struct record *record = record_create(
        &(struct record_spec){.type = RECORD_STRING, .key = name, .payload = BYTES_LITERAL("")});
    table_insert_take(own, record, order, &hasher);
    if (!session_is_subscriber(session) && session->forwarding != FORWARDING_STREAM)
        atomic_fetch_add(&pubsub->listener_count, 1);
    session->subscribed[kind]++;
    session->kept_bytes += mem_usable_size(record);
    add_listener(pubsub, kind, name, order, session);
    ledger_leave(previous);
    if (session->forwarding == FORWARDING_CLIENT) pubsub->changed(session, kind, name, true);
    return true;
}

bool pubsub_unsubscribe(struct pubsub *pubsub, struct session *session, enum subscription_kind kind,
                        struct bytes name) {
    if (session->subscriptions == NULL) return false;
    uint64_t order = name_order(&pubsub->seed, name);
    struct table_hasher hasher = hasher_of(pubsub);
    struct table *own = &session->subscriptions->tables[kind];
    struct table_entry entry = table_find_entry(own, name, order);
    if (entry.record == NULL) return false;
    remove_listener(pubsub, kind, name, order, session);
    if (session->forwarding == FORWARDING_CLIENT) pubsub->changed(session, kind, name, false);
    session->kept_bytes -= mem_usable_size(entry.record);
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    record_free(table_detach(own, &entry, &hasher)); // The name may lie in it.
    ledger_leave(previous);
    session->subscribed[kind]--;
    if (!session_is_subscriber(session) && session->forwarding != FORWARDING_STREAM)
        atomic_fetch_sub(&pubsub->listener_count, 1);
    return true;
}

void pubsub_leave(struct pubsub *pubsub, const struct session *session, enum subscription_kind kind,
                  struct bytes name) {
    remove_listener(pubsub, kind, name, name_order(&pubsub->seed, name), session);
}

void pubsub_list_own(struct pubsub *pubsub, const struct session *session,
                     enum subscription_kind kind, struct name_list *out) {
    *out = (struct name_list){0};
    if (session->subscriptions == NULL) return;
    struct table_hasher hasher = hasher_of(pubsub);
    out->records = table_list(&session->subscriptions->tables[kind], &hasher);
    out->count = session->subscribed[kind];
}

bool pubsub_each_own(struct pubsub *pubsub, const struct session *session, unsigned kind,
                     bool (*visit)(void *arg, struct bytes name), void *arg) {
    struct name_list list;
    bool goes_on = true;
    pubsub_list_own(pubsub, session, (enum subscription_kind)kind, &list);
    for (size_t i = 0; i < list.count && goes_on; i++)
        goes_on = visit(arg, record_key(list.records[i]));
    mem_free(list.records);
    return goes_on;
}

void pubsub_leave_kind(struct pubsub *pubsub, const struct session *session,
                       enum subscription_kind kind) {
    struct name_list list;
    pubsub_list_own(pubsub, session, kind, &list);
    for (size_t i = 0; i < list.count; i++)
        pubsub_leave(pubsub, session, kind, record_key(list.records[i]));
    mem_free(list.records);
}

void pubsub_leave_all(struct pubsub *pubsub, const struct session *session) {
    for (int kind = 0; kind < KINDS; kind++)
        pubsub_leave_kind(pubsub, session, (enum subscription_kind)kind);
}

void pubsub_forget(struct pubsub *pubsub, struct session *session) {
    if (session->subscriptions == NULL) return;
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    for (int kind = 0; kind < KINDS; kind++) {
        struct name_list list;
        pubsub_list_own(pubsub, session, (enum subscription_kind)kind, &list);
        for (size_t i = 0; i < list.count; i++)
            pubsub_unsubscribe(pubsub, session, (enum subscription_kind)kind,
                               record_key(list.records[i]));
        mem_free(list.records);
        table_deinit(&session->subscriptions->tables[kind]);
    }
    mem_free(session->subscriptions);
    session->subscriptions = NULL;
    ledger_leave(previous);
}

/* -- publishing -- */

/* The parts of a message's push. Its `number` is the kind of the subscription. */
enum { PART_CHANNEL, PART_MESSAGE, PART_PATTERN };

static const char *const message_words[KINDS] = {"message", "pmessage", "smessage"};

static void deliver_message(struct session *session, const struct push_content *content) {
    if (session == NULL) return;
    struct reply_writer reply = session_push(session);
    bool is_pattern = content->number == SUBSCRIPTION_PATTERN;
    reply_push(&reply, is_pattern ? 4 : 3);
    reply_bulk_text(&reply, message_words[content->number]);
    if (is_pattern) reply_bulk(&reply, content->parts[PART_PATTERN]);
    reply_bulk(&reply, content->parts[PART_CHANNEL]);
    push_reply_part(&reply, content, PART_MESSAGE);
}

static void deliver_to_client(struct session *session, const struct push_content *content) {
    if (session != NULL && session->forwarding != FORWARDING_STREAM)
        deliver_message(session, content);
}

static void deliver_copy(struct session *session, const struct push_content *content) {
    if (session != NULL && session->forwarding == FORWARDING_NONE)
        deliver_message(session, content);
}

void pubsub_relay(struct pubsub *pubsub, struct session *session, const struct bytes *words,
                  uint32_t count) {
    for (int kind = 0; kind < KINDS && count > 2; kind++) {
        if (!bytes_equal_text(words[0], message_words[kind]) || session->subscribed[kind] == 0 ||
            table_find(&session->subscriptions->tables[kind], words[1],
                       name_order(&pubsub->seed, words[1])) == NULL)
            continue;
        struct reply_writer reply = session_push(session);
        reply_push(&reply, count);
        for (uint32_t i = 0; i < count; i++)
            reply_bulk(&reply, words[i]);
    }
}

static void close_subscriber(struct session *session, void *owner) {
    (void)owner;
    session->reply.is_cut = true;
}

static const struct push_type message_pushes[] = {
    [MESSAGE_EVERYWHERE] = {PUSH_MESSAGE, deliver_to_client, close_subscriber},
    [MESSAGE_ORIGINAL] = {PUSH_MESSAGE, deliver_message, close_subscriber},
    [MESSAGE_COPY] = {PUSH_MESSAGE, deliver_copy, close_subscriber},
};

struct receivers {
    uint64_t all;
    uint64_t ordinary;
};

struct publication {
    struct push_batch *batch;
    struct push_content content;
    struct receivers receivers;
};

static void add_receivers(struct publication *publication, const struct record *record) {
    const struct listeners *listeners = record_pointer(record);
    if (publication->batch != NULL)
        push_batch_add(publication->batch, &publication->content, listeners->ids.items,
                       listeners->ids.count);
    publication->receivers.all += listeners->ids.count;
    publication->receivers.ordinary += listeners->ordinary_count;
}

static void try_pattern(void *arg, struct record *record) {
    struct publication *publication = arg;
    struct bytes *parts = publication->content.parts;
    parts[PART_PATTERN] = record_key(record);
    if (glob_matches(parts[PART_PATTERN], parts[PART_CHANNEL], false))
        add_receivers(publication, record);
}

static struct receivers enqueue(struct pubsub *pubsub, struct push_batch *batch,
                                struct bytes channel, struct bytes message, bool is_shard,
                                enum message_source source) {
    enum subscription_kind kind = is_shard ? SUBSCRIPTION_SHARD : SUBSCRIPTION_CHANNEL;
    bool has_channels = pubsub_name_count(pubsub, kind) > 0;
    bool has_patterns = !is_shard && pubsub_name_count(pubsub, SUBSCRIPTION_PATTERN) > 0;
    if (!has_channels && !has_patterns) return (struct receivers){0};
    struct publication publication = {
        .batch = batch,
        .content =
            {
                .type = &message_pushes[source],
                .number = kind,
                .parts = {[PART_CHANNEL] = channel, [PART_MESSAGE] = message},
                // As much may wait for a worker as for one subscriber.
                .queue_limit = reply_bound(*pubsub->host->listener_limit),
            },
    };
    uint64_t order = name_order(&pubsub->seed, channel);
    struct stripe *channels = stripe_of(pubsub, kind, order);
    struct stripe *patterns = stripe_of(pubsub, SUBSCRIPTION_PATTERN, order);
    if (has_channels) {
        pthread_mutex_lock(&channels->lock);
        const struct record *record = table_find(&channels->table, channel, order);
        if (record != NULL) add_receivers(&publication, record);
    }
    if (has_patterns) {
        struct table_hasher hasher = hasher_of(pubsub);
        publication.content.number = SUBSCRIPTION_PATTERN;
        pthread_mutex_lock(&patterns->lock);
        table_walk(&patterns->table, 0, 0, &hasher, try_pattern, &publication);
    }
    if (batch != NULL) push_batch_enqueue(batch);
    if (has_patterns) pthread_mutex_unlock(&patterns->lock);
    if (has_channels) pthread_mutex_unlock(&channels->lock);
    return publication.receivers;
}

uint64_t pubsub_enqueue(struct pubsub *pubsub, struct push_batch *batch, struct bytes channel,
                        struct bytes message, bool is_shard, enum message_source source) {
    return enqueue(pubsub, batch, channel, message, is_shard, source).all;
}

uint64_t pubsub_count_ordinary(struct pubsub *pubsub, struct bytes channel, bool is_shard) {
    return enqueue(pubsub, NULL, channel, BYTES_LITERAL(""), is_shard, MESSAGE_COPY).ordinary;
}

uint64_t pubsub_publish(struct pubsub *pubsub, struct bytes channel, struct bytes message,
                        bool is_shard) {
    struct push_batch batch = {.host = pubsub->host};
    uint64_t receivers = pubsub_enqueue(pubsub, &batch, channel, message, is_shard,
                                        is_shard ? MESSAGE_COPY : MESSAGE_EVERYWHERE);
    push_batch_finish(&batch);
    return receivers;
}

void pubsub_broadcast(struct pubsub *pubsub, struct cluster *cluster, struct bytes channel,
                      struct bytes message) {
    struct push_batch batch = {.host = pubsub->host};
    pthread_mutex_lock(&pubsub->forward_lock);
    pubsub_enqueue(pubsub, &batch, channel, message, false, MESSAGE_EVERYWHERE);
    pubsub->tell_cluster(cluster, channel, message, false);
    pthread_mutex_unlock(&pubsub->forward_lock);
    push_batch_finish(&batch);
}

/* -- shard channels that go -- */

static void deliver_end(struct session *session, const struct push_content *content) {
    struct bytes channel = content->parts[PART_CHANNEL];
    if (session == NULL ||
        !pubsub_unsubscribe(content->owner, session, SUBSCRIPTION_SHARD, channel))
        return;
    struct reply_writer reply = session_push(session);
    reply_push(&reply, 3);
    reply_bulk_text(&reply, "sunsubscribe");
    reply_bulk(&reply, channel);
    reply_integer(&reply, session->subscribed[SUBSCRIPTION_SHARD]);
}

/* There is one for each subscription. */
static const struct push_type end_push = {PUSH_UNLIMITED, deliver_end, NULL};

struct drop_walk {
    struct pubsub *pubsub;
    const uint8_t *slots;
    struct push_batch batch;
};

static void drop_channel(void *arg, struct record *record) {
    struct drop_walk *walk = arg;
    struct bytes channel = record_key(record);
    uint16_t slot = slot_of_name(channel);
    if (!slot_bits_has(walk->slots, slot)) return;
    struct session_ids *listeners = &((struct listeners *)record_pointer(record))->ids;
    const struct push_content content = {
        .type = &end_push, .owner = walk->pubsub, .parts = {[PART_CHANNEL] = channel}};
    struct session_ids dropped = {0};
    uint32_t kept = 0;
    uint32_t streams = 0;
    for (uint32_t i = 0; i < listeners->count; i++) {
        const struct session *session = session_host_find(walk->pubsub->host, listeners->items[i]);
        if (session != NULL && session->forwarding != FORWARDING_NONE) {
            listeners->items[kept++] = session->id;
            streams += session->forwarding == FORWARDING_STREAM;
        } else {
            session_ids_add(&dropped, listeners->items[i]);
        }
    }
    push_batch_add(&walk->batch, &content, dropped.items, dropped.count);
    push_batch_enqueue(&walk->batch);
    session_ids_deinit(&dropped);
    ((struct listeners *)record_pointer(record))->stream_count = streams;
    ((struct listeners *)record_pointer(record))->ordinary_count = 0;
    listeners->count = kept; // No message may follow. The first delivery removes an empty entry.
}

void pubsub_drop_slots(struct pubsub *pubsub, const uint8_t *slots) {
    ASSERT_PARKED();
    struct drop_walk walk = {pubsub, slots, {.host = pubsub->host}};
    if (pubsub_name_count(pubsub, SUBSCRIPTION_SHARD) == 0) return;
    pubsub_walk_names(pubsub, SUBSCRIPTION_SHARD, drop_channel, &walk);
    push_batch_finish(&walk.batch);
}

/* What is asked of each instance again and again, and what becomes of the answers. */
#include "server/sentinel/core/sentinel_internal.h"

#define FENCE_INFO_PERIOD_MS 200u

/* ---- Questions ---- */

void send_ping(struct instance *instance) {
    struct sentinel *s = instance->shard->sentinel;
    struct link *link = instance->link;
    if (!link_takes_more(link)) return;
    const char *ping = instance->kind == KIND_PEER ? "PING" : command_name(instance->shard, "PING");
    link_request(instance, TAG_PING, (const char *const[]){ping, NULL});
    link->ping_ms = s->now_ms;
    if (link->unanswered_ms == 0) link->unanswered_ms = s->now_ms;
}

void send_info(struct instance *instance) {
    if (!link_takes_more(instance->link)) return;
    link_request(instance, TAG_INFO,
                 (const char *const[]){command_name(instance->shard, "INFO"), NULL});
    instance->node.info_sent_ms = instance->shard->sentinel->now_ms;
}

static void write_hello(const struct instance *to, struct buffer *out) {
    const struct shard *shard = to->shard;
    const struct sentinel *s = shard->sentinel;
    const struct address *primary = shard_current_address(shard);
    const char *own = s->announce_ip != NULL ? s->announce_ip : to->link->local_ip;
    struct hello hello = {
        .host = bytes_of_text(own),
        .port = s->announce_port != 0 ? s->announce_port : s->port,
        .id = bytes_of_text(s->id),
        .current_epoch = s->current_epoch,
        .shard = bytes_of_text(shard->name),
        .primary_host = bytes_of_text(address_shown(primary, s->announces_names)),
        .primary_port = primary->port,
        .config_epoch = shard->config_epoch,
    };
    hello_write(&hello, out);
}

/* A node whose writes are paused doesn't answer PUBLISH either, nor any request after it: not even
 * the FAILOVER ABORT that would end the pause. A node that has not answered INFO since it was
 * connected may be paused, or a stranger. */
static bool takes_hello(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    if (instance->kind == KIND_PEER) return true;
    const struct data_node *node = &instance->node;
    if (node->info_ms < instance->link->commands.since_ms || node->info.is_handing_over)
        return false;
    if (instance->kind == KIND_REPLICA) return !is_stranger(instance);
    return shard->failover.paused_ms == 0 && shard->fenced_ms == 0;
}

static void publish_hello(struct instance *instance, bool has_signatures) {
    const struct shard *shard = instance->shard;
    const char *publish = instance->kind == KIND_PEER ? "PUBLISH" : command_name(shard, "PUBLISH");
    struct buffer payload = {0};
    write_hello(instance, &payload);
    if (!has_signatures || sign_hello(shard, &payload)) {
        buffer_append_u8(&payload, 0);
        link_request(instance, TAG_HELLO,
                     (const char *const[]){publish, SENTINEL_HELLO_CHANNEL,
                                           (const char *)payload.data, NULL});
    }
    buffer_deinit(&payload);
}

void send_hello(struct instance *instance) {
    if (!takes_hello(instance) || !link_takes_more(instance->link)) return;
    // Other makes ignore a signed message, so a plain one follows. Peers get no signature, because an
    // unverified one could test guesses of the password against it.
    if (instance->kind != KIND_PEER) publish_hello(instance, true);
    publish_hello(instance, false);
    instance->hello_sent_ms = instance->shard->sentinel->now_ms;
}

void send_hello_to_all(struct shard *shard) {
    send_hello(shard->primary);
    for (size_t i = 0; i < shard->replicas.count; i++)
        send_hello(shard->replicas.items[i]);
    for (size_t i = 0; i < shard->peers.count; i++)
        send_hello(shard->peers.items[i]);
}

/* Often while the answer decides something: which replica is best, whether it has been promoted. */
static uint64_t info_period_ms(const struct instance *instance) {
    const struct shard *shard = instance->shard;
    const struct sentinel *s = shard->sentinel;
    const struct failover *failover = &shard->failover;
    bool is_awaited =
        failover->state == FAILOVER_PROMOTE || failover->state == FAILOVER_WAIT_PROMOTION;
    if (is_awaited && (instance == failover->promoted || instance == shard->primary)) return 0;
    if (instance == shard->primary && fence_needs_info(shard)) return FENCE_INFO_PERIOD_MS;
    bool is_cut = instance->kind == KIND_REPLICA && !instance->node.info.link_is_up;
    bool is_in_trouble = shard->primary->s_down_ms != 0 || failover->state != FAILOVER_NONE ||
                         is_cut || instance->node.info.is_handing_over ||
                         is_checking_restart(shard);
    return smaller(is_in_trouble ? s->periods_ms[PERIOD_PING] : UINT64_MAX,
                   s->periods_ms[PERIOD_INFO]);
}

/* An INFO without an answer is not repeated before the period of PING has passed. */
static bool info_is_due(const struct instance *instance) {
    const struct sentinel *s = instance->shard->sentinel;
    const struct data_node *node = &instance->node;
    uint64_t waited_ms = age_ms(s, node->info_sent_ms);
    if (node->info_sent_ms > node->info_ms && waited_ms < s->periods_ms[PERIOD_PING]) return false;
    return waited_ms >= info_period_ms(instance);
}

static bool ping_is_due(const struct instance *instance) {
    const struct sentinel *s = instance->shard->sentinel;
    const struct link *link = instance->link;
    uint64_t period_ms =
        smaller(instance->shard->options.down_after_ms, s->periods_ms[PERIOD_PING]);
    return age_ms(s, link->answered_ms) > period_ms && age_ms(s, link->ping_ms) > period_ms / 2;
}

void send_periodic(struct instance *instance) {
    const struct sentinel *s = instance->shard->sentinel;
    if (!link_takes_more(instance->link)) return;
    if (instance->kind != KIND_PEER && info_is_due(instance)) send_info(instance);
    if (ping_is_due(instance)) send_ping(instance);
    if (age_ms(s, instance->hello_sent_ms) > s->periods_ms[PERIOD_PUBLISH]) send_hello(instance);
}

/* ---- Answers ---- */

static void kill_script(struct instance *instance) {
    if (instance->kind == KIND_PEER || instance->s_down_ms == 0 || is_stranger(instance)) return;
    if (instance->node.script_kill_is_sent) return;
    instance->node.script_kill_is_sent = true;
    const char *script = command_name(instance->shard, "SCRIPT");
    link_request(instance, TAG_IGNORED, (const char *const[]){script, "KILL", NULL});
}

/* A node that loads, or that has lost its primary, is alive. */
static void on_ping_reply(struct instance *instance, const struct sentinel_reply *reply) {
    const struct sentinel *s = instance->shard->sentinel;
    struct link *link = instance->link;
    link->answered_ms = s->now_ms;
    bool is_pong = reply->kind == SENTINEL_REPLY_TEXT && bytes_start_with(reply->text, "PONG");
    bool is_error = reply->kind == SENTINEL_REPLY_ERROR;
    bool is_busy = is_error && bytes_start_with(reply->text, "BUSY");
    bool is_alive = is_error && (bytes_start_with(reply->text, "LOADING") ||
                                 bytes_start_with(reply->text, "MASTERDOWN"));
    if (is_busy) kill_script(instance);
    if (!is_pong && !is_alive) return;
    link->valid_ms = s->now_ms;
    link->unanswered_ms = 0;
    if (is_pong && instance->kind != KIND_PEER) instance->node.reboot_ms = 0;
}

static bool is_denial(const struct sentinel_reply *reply) {
    return reply->kind == SENTINEL_REPLY_ERROR &&
           (bytes_start_with(reply->text, "NOPERM") || bytes_start_with(reply->text, "NOAUTH"));
}

/* Other fleets may use the same names. But when our own primary is in doubt, the node that we took
 * for a stranger may be all that is left of the shard, and its sentinels know who leads it. */
static bool is_worth_hearing(const struct instance *instance) {
    return instance->kind != KIND_REPLICA || !is_stranger(instance) ||
           !primary_looks_sane(instance->shard);
}

/* ["message", channel, payload]; what else comes on a subscribed connection confirms something. */
static void on_message(struct sentinel *s, const struct sentinel_reply *reply) {
    if (reply->kind != SENTINEL_REPLY_ARRAY || reply->count != 3) return;
    for (size_t i = 0; i < 3; i++)
        if (reply->items[i].kind != SENTINEL_REPLY_TEXT) return;
    if (!bytes_equal_text(reply->items[0].text, "message")) return;
    if (!bytes_equal_text(reply->items[1].text, SENTINEL_HELLO_CHANNEL)) return;
    on_hello(s, reply->items[2].text, false);
}

static struct shard *shard_of_tag(const struct sentinel *s, uint64_t tag) {
    for (size_t i = 0; i < s->shard_count; i++)
        if (s->shards[i]->number == tag >> 8) return s->shards[i];
    return NULL;
}

/* Peers share links, so the shard comes from the tag. */
static struct instance *instance_of_reply(const struct sentinel *s, const struct link *link,
                                          uint64_t tag) {
    const struct shard *shard = shard_of_tag(s, tag);
    return shard != NULL ? instance_in_shard(shard, link) : NULL;
}

static void on_answer(struct instance *instance, enum tag_kind kind,
                      const struct sentinel_reply *reply) {
    bool is_peer = instance->kind == KIND_PEER;
    switch (kind) {
    case TAG_PING:
        on_ping_reply(instance, reply);
        break;
    case TAG_INFO:
        if (!is_peer && reply->kind == SENTINEL_REPLY_TEXT) on_info(instance, reply->text);
        break;
    case TAG_HELLO:
        if (reply->kind == SENTINEL_REPLY_ERROR) instance->hello_sent_ms = 0;
        break;
    case TAG_ASK:
        if (!is_peer) break;
        instance->peer.is_denied = is_denial(reply);
        on_asked(instance, reply);
        break;
    case TAG_SET_ROLE:
    case TAG_PAUSE:
    case TAG_HAND_OVER:
    case TAG_KILL:
        if (!is_peer) on_role_reply(instance, kind, reply);
        break;
    case TAG_REWRITE:
        if (!is_peer) on_rewrite_reply(instance, reply);
        break;
    case TAG_UNPAUSE:
        if (!is_peer) instance->node.unpause_until_ms = 0;
        break;
    case TAG_IGNORED:
        break;
    }
}

void on_reply(struct sentinel *s, uint64_t wire, uint64_t tag, const struct sentinel_reply *reply) {
    struct link *link = link_of_wire(s, wire);
    if (link == NULL) return;
    if (wire == link->messages.number) {
        link->message_ms = s->now_ms;
        if (is_worth_hearing(instance_of_link(s, link))) on_message(s, reply);
        return;
    }
    link->reply_ms = s->now_ms;
    if (link->pending_count > 0) link->pending_count--;
    struct instance *instance = instance_of_reply(s, link, tag);
    if (instance == NULL) return;
    // An unverified sender is not believed, and its refusals must not make us repeat a message at once.
    if (instance->kind != KIND_PEER || !instance->peer.is_unverified)
        on_answer(instance, (enum tag_kind)(tag & 0xff), reply);
}

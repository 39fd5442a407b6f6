/* Hello messages: which other sentinels watch a shard, and which primary the newest of their
 * configurations names. */
#include <strings.h>

#include "server/sentinel/core/sentinel_internal.h"

#define FORGET_PEER_PERIOD_MS 60000u
#define EPOCH_LEAP_MAX (UINT64_C(1) << 32)
#define TELL_TWIN_PERIOD_MS 60000u

bool epoch_is_made_up(const struct sentinel *s, uint64_t epoch) {
    return epoch > s->current_epoch && epoch - s->current_epoch > EPOCH_LEAP_MAX;
}

void adopt_epoch(struct shard *shard, uint64_t epoch) {
    struct sentinel *s = shard->sentinel;
    if (epoch <= s->current_epoch) return;
    s->current_epoch = epoch;
    persist(s);
    event_of_shard(shard, LOG_LEVEL_WARNING, "+new-epoch", "%llu", (unsigned long long)epoch);
}

/* ---- Peers ---- */

/* Gives the peer its new address under every shard that it watches. */
static void move_peer(struct instance *peer, const struct address *address) {
    struct sentinel *s = peer->shard->sentinel;
    unsigned others = 0;
    for (size_t i = 0; i < s->shard_count; i++) {
        struct instance *same = peer_find(s->shards[i], bytes_of_text(peer->run_id));
        if (same == NULL) continue;
        same->address = *address;
        link_drop(s, same->link);
        same->link->dialled_ms = 0;
        others += same != peer;
    }
    persist(s);
    event_with(peer->shard->primary, LOG_LEVEL_NOTICE, "+sentinel-address-switch",
               "ip %s port %u for %s", shown_host(peer), address->port, peer->run_id);
    if (others > 0)
        event_with(peer, LOG_LEVEL_NOTICE, "+sentinel-address-update",
                   "%u additional matching instances", others);
}

/* The sentinel `id` answers there now: any other is gone. */
static void forget_others_at(struct sentinel *s, const struct address *address, struct bytes id) {
    for (size_t i = 0; i < s->shard_count; i++) {
        struct instances *peers = &s->shards[i]->peers;
        for (size_t j = peers->count; j-- > 0;) {
            struct instance *peer = peers->items[j];
            if (!address_equal(&peer->address, address) || bytes_equal_text(id, peer->run_id))
                continue;
            event(peer, LOG_LEVEL_NOTICE, "+sentinel-invalid-addr");
            instance_forget(peer);
        }
    }
}

/* This sentinel announces that address. */
static bool is_ours(const struct sentinel *s, const struct address *sender) {
    if (sender->port != (s->announce_port != 0 ? s->announce_port : s->port)) return false;
    if (s->announce_ip != NULL) return strcasecmp(sender->host, s->announce_ip) == 0;
    for (size_t i = 0; i < s->wire_count; i++)
        if (strcmp(sender->host, s->wires[i].link->local_ip) == 0) return true;
    return false;
}

/* Another sentinel, or this one, answers at the peer's known address. Its vote would count twice. */
static bool has_lost_address(const struct instance *peer) {
    const struct shard *shard = peer->shard;
    for (size_t i = 0; i < shard->peers.count; i++) {
        const struct instance *other = shard->peers.items[i];
        if (other != peer && address_equal(&other->peer.announced, &peer->address)) return true;
    }
    return is_ours(shard->sentinel, &peer->address);
}

/* A peer is known by its id. One that has several addresses may announce a different one each time,
 * so the address we know stays as long as the peer can be reached there. */
static struct instance *recognise_peer(struct shard *shard, const struct hello *hello) {
    struct sentinel *s = shard->sentinel;
    struct address address;
    if (!address_parse(hello->host, hello->port, s->resolves_names, &address)) return NULL;
    struct instance *peer = peer_find(shard, hello->id);
    if (peer != NULL) {
        bool is_known_there = address_equal(&peer->address, &address) ||
                              (is_reachable(peer) && !has_lost_address(peer));
        peer->peer.announced = address;
        if (!is_known_there) move_peer(peer, &address);
        return peer;
    }
    if (address.port != 0) forget_others_at(s, &address, hello->id);
    peer = peer_add(shard, &address, hello->id);
    if (peer == NULL) return NULL;
    peer->peer.announced = address;
    persist(s);
    event(peer, LOG_LEVEL_NOTICE, "+sentinel");
    return peer;
}

/* ---- Who is the primary ---- */

/* Sentinels that were started with different nodes have configurations of one epoch. The one whose
 * node says that it follows the other's node was told the wrong one. */
static bool is_our_mistake(const struct shard *shard, const struct address *primary) {
    const struct data_node *node = &shard->primary->node;
    return shard->failover.state == FAILOVER_NONE && !node->reports_primary &&
           node->info.link_is_up && !address_equal(primary, &shard->primary->address) &&
           follows(shard->primary, primary);
}

/* The shard's data nodes have listed the address as a replica, or follow it. */
static bool is_reported(const struct shard *shard, const struct address *address) {
    for (size_t i = 0; i < shard->replicas.count; i++)
        if (follows(shard->replicas.items[i], address)) return true;
    return address_equal(address, &shard->primary->address) || replica_at(shard, address) != NULL;
}

static bool is_heard(const struct instance *peer) {
    const struct sentinel *s = peer->shard->sentinel;
    return peer->peer.primary.host[0] != 0 &&
           age_ms(s, peer->peer.hello_ms) <= 2 * s->periods_ms[PERIOD_PUBLISH];
}

/* The peers whose recent hello message has this configuration. */
static size_t count_naming(const struct shard *shard, const struct address *address,
                           uint64_t epoch) {
    size_t count = 0;
    for (size_t i = 0; i < shard->peers.count; i++) {
        const struct instance *peer = shard->peers.items[i];
        count += is_heard(peer) && peer->peer.config_epoch == epoch &&
                 address_equal(&peer->peer.primary, address);
    }
    return count;
}

static void switch_to(struct shard *shard, const struct address *address) {
    tell_switch(shard, address);
    run_reconfig_script(shard, "observer", address);
    shard_switch(shard, address);
}

/* During a failover of ours, a newer configuration may name the primary that we are replacing. Then
 * it is the primary still, or again, and our failover is over. */
static void follow_config(struct instance *peer, const struct hello *hello) {
    struct shard *shard = peer->shard;
    struct sentinel *s = shard->sentinel;
    struct address address;
    if (hello->config_epoch < shard->config_epoch) return;
    if (!address_parse(hello->primary_host, hello->primary_port, s->resolves_names, &address))
        return;
    if (hello->config_epoch == shard->config_epoch && !is_our_mistake(shard, &address)) return;
    // A sentinel of another make passes on forged addresses, and the primary gets our password. A
    // sentinel that has missed a real failover finds its old primary down, or a replica, or hears of
    // the new one from a majority.
    if (primary_looks_sane(shard) && !is_reported(shard, &address) &&
        count_naming(shard, &address, hello->config_epoch) < majority(shard))
        return;
    shard->config_epoch = hello->config_epoch;
    persist(s);
    bool is_replaced = shard->failover.state >= FAILOVER_RECONF;
    if (is_replaced || !address_equal(&address, &shard->primary->address)) {
        event(peer, LOG_LEVEL_WARNING, "+config-update-from");
        switch_to(shard, &address);
    } else if (shard->failover.state != FAILOVER_NONE &&
               shard->failover.epoch < hello->config_epoch) {
        failover_abort(shard, "-failover-abort-superseded");
    }
}

/* A sentinel of another make may be unable to prove its messages, for lack of a password or a right. Its
 * failover still shows on the servers, where no publisher can forge it: the primary is down or has
 * stepped down, and the named replica has been promoted. */
static void follow_evident_failover(struct shard *shard, const struct hello *hello) {
    struct address address;
    if (primary_looks_sane(shard) || shard->failover.promoted != NULL ||
        !address_parse(hello->primary_host, hello->primary_port, shard->sentinel->resolves_names,
                       &address))
        return;
    struct instance *named = replica_at(shard, &address);
    if (named == NULL || named->s_down_ms != 0 || !named->node.reports_primary ||
        named->node.was_primary || is_stranger(named))
        return;
    adopt_epoch(shard, hello->config_epoch);
    shard->config_epoch = hello->config_epoch;
    persist(shard->sentinel);
    event_with(named, LOG_LEVEL_WARNING, "+config-update-from",
               "#promoted by a sentinel that can't publish at this one");
    switch_to(shard, &address);
}

/* Someone has copied our file. We don't see each other, and a vote for one counts for both. */
static void tell_of_twin(struct sentinel *s, const struct hello *hello) {
    struct address sender;
    if (!address_parse(hello->host, hello->port, true, &sender) || is_ours(s, &sender)) return;
    if (s->twin_ms != 0 && age_ms(s, s->twin_ms) < TELL_TWIN_PERIOD_MS) return;
    s->twin_ms = s->now_ms;
    event_plain(s, LOG_LEVEL_WARNING, "+sentinel-duplicate-id",
                "%s %u #it has our id: take the line 'sentinel myid' out of its file", sender.host,
                sender.port);
}

/* Sentinels that have started from fresh files may name different primaries with the epoch 0. They may
 * also spell one address differently, so only an address that the servers report counts as another one. */
static bool names_our_config(const struct shard *shard, const struct hello *hello) {
    struct address address;
    return hello->config_epoch == shard->config_epoch &&
           address_parse(hello->primary_host, hello->primary_port, true, &address) &&
           (address_equal(&address, shard_current_address(shard)) || !is_reported(shard, &address));
}

void on_hello(struct sentinel *s, struct bytes payload, bool is_from_voter) {
    struct hello hello;
    if (!hello_parse(payload, &hello)) return;
    if (bytes_equal_text(hello.id, s->id)) {
        tell_of_twin(s, &hello);
        return;
    }
    if (epoch_is_made_up(s, hello.current_epoch) || epoch_is_made_up(s, hello.config_epoch)) return;
    struct shard *shard = shard_find(s, hello.shard);
    if (shard == NULL) return;
    if (!is_from_voter && !is_signed(shard, &hello)) {
        introduce_to_sender(shard, &hello);
        if (hello.config_epoch <= shard->config_epoch) return;
        shard->newer_claimed_ms = s->now_ms;
        follow_evident_failover(shard, &hello);
        return;
    }
    struct instance *peer = recognise_peer(shard, &hello);
    if (peer == NULL) return;
    // A config epoch above the current one would refuse every vote until the elections reach it.
    adopt_epoch(shard, hello.current_epoch > hello.config_epoch ? hello.current_epoch
                                                                : hello.config_epoch);
    peer->peer.hello_ms = s->now_ms;
    peer->peer.config_epoch = hello.config_epoch;
    if (!address_parse(hello.primary_host, hello.primary_port, true, &peer->peer.primary))
        peer->peer.primary = (struct address){0};
    follow_config(peer, &hello);
    peer->peer.agreed_ms = names_our_config(shard, &hello) ? s->now_ms : 0;
}

/* ---- Different primaries with one epoch ---- */

static bool is_serving(const struct instance *node) {
    return has_current_info(node) && node->s_down_ms == 0 && node->node.info.is_primary &&
           !node->node.info.is_loading && !is_stranger(node);
}

static bool is_named_by_majority(const struct instance *node) {
    const struct shard *shard = node->shard;
    return count_naming(shard, &node->address, shard->config_epoch) + (node == shard->primary) >=
           majority(shard);
}

/* A majority may have demoted the other servers already, so its choice stands. */
static bool is_better_primary(const struct instance *a, const struct instance *b) {
    if (is_named_by_majority(a) != is_named_by_majority(b)) return is_named_by_majority(a);
    if (is_serving(a) != is_serving(b)) return is_serving(a);
    if (a->node.info.is_restored != b->node.info.is_restored) return a->node.info.is_restored;
    return a->node.info.key_count > b->node.info.key_count;
}

/* Sentinels that start from fresh files, or force failovers on both sides of a partition, can't elect a
 * leader: a vote is about one address. So one of them announces its choice with a new epoch, which
 * sentinels of every make adopt. They take turns by their ids. If two act at once, the dispute repeats,
 * and no server gets an order before a majority agrees. */
void settle_dispute(struct shard *shard) {
    struct sentinel *s = shard->sentinel;
    struct instance *best = shard->primary;
    size_t heard = 1;
    uint64_t turn = 1;
    bool is_disputed = false;
    bool is_behind = false;
    for (size_t i = 0; i < shard->peers.count; i++) {
        const struct instance *peer = shard->peers.items[i];
        is_behind |= is_heard(peer) && peer->peer.config_epoch > shard->config_epoch;
        if (!is_heard(peer) || peer->peer.config_epoch != shard->config_epoch) continue;
        heard++;
        turn += strcmp(peer->run_id, s->id) < 0;
        struct instance *rival = replica_at(shard, &peer->peer.primary);
        if (rival == NULL || is_stranger(rival) || is_same_process(rival, shard->primary)) continue;
        is_disputed = true;
        if (is_better_primary(rival, best)) best = rival;
    }
    if (!is_disputed || shard->failover.state != FAILOVER_NONE) {
        shard->disputed_ms = 0;
        return;
    }
    if (shard->disputed_ms == 0) shard->disputed_ms = s->now_ms;
    bool may_be_failing_over = shard->failover.retry_ms > s->now_ms || is_behind ||
                               (is_named_by_majority(best) && !is_serving(best));
    if (heard < majority(shard) || may_be_failing_over || !is_durable(s) ||
        age_ms(s, shard->disputed_ms) < (1 + 2 * turn) * s->periods_ms[PERIOD_PUBLISH])
        return;
    adopt_epoch(shard, s->current_epoch + 1);
    shard->config_epoch = s->current_epoch;
    event_with(best, LOG_LEVEL_WARNING, "+tie-break",
               "#the sentinels have named different primaries");
    const struct address address = best->address;
    if (best != shard->primary) switch_to(shard, &address);
    send_hello_to_all(shard);
}

/* ---- Those who are gone ---- */

static bool is_gone(const struct instance *instance, uint64_t heard_ms, uint64_t after_ms) {
    const struct sentinel *s = instance->shard->sentinel;
    return after_ms > 0 && instance->s_down_ms != 0 && age_ms(s, instance->s_down_ms) > after_ms &&
           age_ms(s, heard_ms) > after_ms;
}

/* At most one a minute, and only while there are more peers than the quorum. */
static void forget_peer(struct shard *shard) {
    struct sentinel *s = shard->sentinel;
    if (shard->peers.count <= shard->options.quorum) return;
    if (age_ms(s, shard->forgot_peer_ms) < FORGET_PEER_PERIOD_MS) return;
    for (size_t i = 0; i < shard->peers.count; i++) {
        struct instance *peer = shard->peers.items[i];
        if (!is_gone(peer, peer->peer.hello_ms, shard->options.forget_peer_after_ms)) continue;
        event(peer, LOG_LEVEL_NOTICE, "+forget-sentinel");
        instance_forget(peer);
        shard->forgot_peer_ms = s->now_ms;
        persist(s);
        return;
    }
}

void forget_the_gone(struct shard *shard) {
    forget_peer(shard);
    if (shard->failover.state != FAILOVER_NONE) return;
    for (size_t i = shard->replicas.count; i-- > 0;) {
        struct instance *replica = shard->replicas.items[i];
        if (!is_gone(replica, replica->node.listed_ms, shard->options.forget_replica_after_ms))
            continue;
        event(replica, LOG_LEVEL_NOTICE, "+forget-replica");
        instance_forget(replica);
        persist(shard->sentinel);
    }
}

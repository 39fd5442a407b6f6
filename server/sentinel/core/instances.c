/* Shards and what is known in them: primaries, replicas, peers. */
#include <stdio.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/sentinel/core/sentinel_internal.h"

/* ---- Instances ---- */

struct instance *instance_create(struct shard *shard, enum kind kind,
                                 const struct address *address) {
    struct sentinel *s = shard->sentinel;
    struct instance *instance = mem_alloc_zero(sizeof(*instance));
    instance->kind = kind;
    instance->shard = shard;
    instance->address = *address;
    instance->link = link_create(s);
    if (kind == KIND_PEER) {
        instance->peer.hello_ms = s->now_ms;
        return instance;
    }
    instance->node.reports_primary = kind == KIND_PRIMARY;
    instance->node.role_ms = instance->node.following_ms = instance->node.listed_ms = s->now_ms;
    return instance;
}

void instance_destroy(struct instance *instance) {
    if (instance == NULL) return;
    link_unref(instance->shard->sentinel, instance->link);
    if (instance->kind != KIND_PEER) buffer_deinit(&instance->node.info_text);
    mem_free(instance);
}

void instances_take(struct instances *list, struct instance *instance) {
    if (list->count == list->cap) {
        list->cap = list->cap == 0 ? 4 : list->cap * 2;
        list->items = mem_realloc(list->items, list->cap * sizeof(struct instance *));
    }
    list->items[list->count++] = instance;
}

static void detach(struct instances *list, const struct instance *instance) {
    size_t i = 0;
    while (i < list->count && list->items[i] != instance)
        i++;
    ASSERT(i < list->count);
    list->count--;
    memmove(&list->items[i], &list->items[i + 1], (list->count - i) * sizeof(struct instance *));
}

static struct instances *list_of(struct shard *shard, const struct instance *instance) {
    if (instance->kind != KIND_PEER) return &shard->replicas;
    return instance->peer.is_unverified ? &shard->unverified : &shard->peers;
}

void instance_forget(struct instance *instance) {
    struct shard *shard = instance->shard;
    ASSERT(instance->kind != KIND_PRIMARY && instance != shard->failover.promoted);
    if (instance == shard->failover.wanted) shard->failover.wanted = NULL;
    detach(list_of(shard, instance), instance);
    instance_destroy(instance);
}

static void destroy_all(struct instances *list) {
    for (size_t i = 0; i < list->count; i++)
        instance_destroy(list->items[i]);
    mem_free(list->items);
    *list = (struct instances){0};
}

struct instance *replica_at(const struct shard *shard, const struct address *address) {
    for (size_t i = 0; i < shard->replicas.count; i++)
        if (address_equal(&shard->replicas.items[i]->address, address))
            return shard->replicas.items[i];
    return NULL;
}

struct instance *node_at(const struct shard *shard, size_t index) {
    return index == 0 ? shard->primary : shard->replicas.items[index - 1];
}

static struct instance *find_by_id(const struct instances *list, struct bytes id) {
    for (size_t i = 0; i < list->count; i++)
        if (bytes_equal_text(id, list->items[i]->run_id)) return list->items[i];
    return NULL;
}

struct instance *peer_find(const struct shard *shard, struct bytes id) {
    return find_by_id(&shard->peers, id);
}

struct instance *replica_add(struct shard *shard, const struct address *address) {
    if (shard->replicas.count == INSTANCES_MAX) return NULL;
    struct instance *replica = instance_create(shard, KIND_REPLICA, address);
    instances_take(&shard->replicas, replica);
    return replica;
}

/* A peer that is known under another shard, at the same address, is reached over the same link.
 * Verified and unverified peers share none, since only one kind of link carries the password. */
static void share_link(struct instance *peer) {
    struct sentinel *s = peer->shard->sentinel;
    for (size_t i = 0; i < s->shard_count; i++) {
        struct instance *same =
            find_by_id(list_of(s->shards[i], peer), bytes_of_text(peer->run_id));
        if (same == NULL || same == peer || !address_equal(&same->address, &peer->address))
            continue;
        link_unref(s, peer->link);
        peer->link = same->link;
        peer->link->user_count++;
        return;
    }
}

static struct instance *add_sentinel(struct shard *shard, const struct address *address,
                                     struct bytes id, bool is_unverified) {
    struct instance *peer = instance_create(shard, KIND_PEER, address);
    peer->peer.is_unverified = is_unverified;
    bytes_to_text(id, peer->run_id, sizeof(peer->run_id));
    share_link(peer);
    instances_take(list_of(shard, peer), peer);
    return peer;
}

struct instance *peer_add(struct shard *shard, const struct address *address, struct bytes id) {
    return shard->peers.count < INSTANCES_MAX ? add_sentinel(shard, address, id, false) : NULL;
}

struct instance *unverified_add(struct shard *shard, const struct address *address,
                                struct bytes id) {
    return add_sentinel(shard, address, id, true);
}

const char *shown_host(const struct instance *instance) {
    return address_shown(&instance->address, instance->shard->sentinel->announces_names);
}

const char *instance_name(const struct instance *instance, char out[INSTANCE_NAME_CAP]) {
    if (instance->kind == KIND_PRIMARY) return instance->shard->name;
    if (instance->kind == KIND_PEER) return instance->run_id;
    const char *host = shown_host(instance);
    const char *format = strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u";
    snprintf(out, INSTANCE_NAME_CAP, format, host, instance->address.port);
    return out;
}

bool is_reachable(const struct instance *instance) {
    return instance->link->commands.is_up;
}

bool has_current_info(const struct instance *instance) {
    return is_reachable(instance) && instance->node.info_ms >= instance->link->commands.since_ms;
}

bool is_same_process(const struct instance *a, const struct instance *b) {
    return a != b && a->run_id[0] != 0 && strcmp(a->run_id, b->run_id) == 0;
}

/* ---- Shards ---- */

struct shard *shard_create(struct sentinel *s, struct bytes name, const struct address *address,
                           uint64_t quorum) {
    struct shard *shard = mem_alloc_zero(sizeof(*shard));
    shard->sentinel = s;
    shard->number = ++s->last_shard_number;
    shard->name = bytes_copy_text(name);
    shard_options_init(s, &shard->options);
    shard->options.quorum = quorum;
    shard->primary = instance_create(shard, KIND_PRIMARY, address);
    s->shards = mem_realloc(s->shards, (s->shard_count + 1) * sizeof(struct shard *));
    s->shards[s->shard_count++] = shard;
    return shard;
}

void shard_destroy(struct shard *shard) {
    if (shard == NULL) return;
    destroy_all(&shard->replicas);
    destroy_all(&shard->peers);
    destroy_all(&shard->unverified);
    instance_destroy(shard->primary);
    shard_options_deinit(&shard->options);
    mem_free(shard->name);
    mem_free(shard);
}

struct shard *shard_find(const struct sentinel *s, struct bytes name) {
    for (size_t i = 0; i < s->shard_count; i++)
        if (bytes_equal_text(name, s->shards[i]->name)) return s->shards[i];
    return NULL;
}

const struct address *shard_current_address(const struct shard *shard) {
    const struct failover *failover = &shard->failover;
    bool is_over = failover->state >= FAILOVER_RECONF && failover->promoted != NULL;
    return is_over ? &failover->promoted->address : &shard->primary->address;
}

static void clear_failover(struct failover *failover) {
    failover->state = FAILOVER_NONE;
    failover->promoted = failover->wanted = NULL;
    failover->pause = PAUSE_NONE;
    failover->paused_ms = failover->retry_ms = 0;
    failover->must_ask = failover->has_told_delay = false;
    failover->lost_elections = 0;
}

/* What was observed of the instance in its old role is no evidence in the new one. */
static void take_role(struct instance *instance, enum kind kind) {
    struct data_node *node = &instance->node;
    uint64_t now_ms = instance->shard->sentinel->now_ms;
    node->was_primary =
        kind == KIND_REPLICA && (instance->kind == KIND_PRIMARY || node->was_primary);
    instance->kind = kind;
    instance->s_down_ms = 0;
    node->reconf = RECONF_NONE;
    node->is_promoted = node->has_followed = node->is_withheld = false;
    if (kind == KIND_PRIMARY) {
        node->has_led = true;
        node->is_nested = false;
    }
    node->restart = (struct restart){0};
    node->has_lost_data = node->can_rescue = false;
    node->lost_keys = 0;
    node->reboot_ms = node->refused_ms = 0;
    node->role_ms = node->following_ms = node->listed_ms = now_ms;
    node->info_sent_ms = 0;
    // The address may have been given away since the failover that has named it.
    if (kind == KIND_PRIMARY && node->info_ms != 0 && node->membership != MEMBERSHIP_OURS)
        note_first_contact(instance);
}

/* The instance at the address takes the primary's place, which may be its own. */
static void replace_primary(struct shard *shard, const struct address *address) {
    if (address_equal(&shard->primary->address, address)) return;
    struct instance *next = replica_at(shard, address);
    if (next != NULL)
        detach(&shard->replicas, next);
    else
        next = instance_create(shard, KIND_PRIMARY, address);
    // The old primary's name may lead to another server by now.
    if (is_same_process(next, shard->primary)) link_drop(shard->sentinel, shard->primary->link);
    instances_take(&shard->replicas, shard->primary);
    shard->primary = next;
}

void shard_switch(struct shard *shard, const struct address *address) {
    const struct address announced = *shard_current_address(shard);
    struct address from = announced;
    struct address to = *address;
    if (address_equal(&from, &to)) from = shard->primary->address;
    if (shard->failover.promoted != NULL) shard->failover.promoted->node.was_primary = true;
    clear_failover(&shard->failover);
    shard->o_down_ms = shard->fenced_ms = shard->disputed_ms = 0;
    replace_primary(shard, &to);
    take_role(shard->primary, KIND_PRIMARY);
    for (size_t i = 0; i < shard->replicas.count; i++)
        take_role(shard->replicas.items[i], KIND_REPLICA);
    for (size_t i = 0; i < shard->peers.count; i++) {
        struct peer *peer = &shard->peers.items[i]->peer;
        peer->answered_ms = 0;
        if (!address_equal(shard_current_address(shard), &announced)) peer->agreed_ms = 0;
    }
    shard->failover.last_from = from;
    shard->failover.last_to = to;
    shard->failover.last_reason = "switched";
    shard->failover.last_ms = shard->sentinel->now_ms;
    persist(shard->sentinel);
    for (size_t i = 0; i < shard->replicas.count; i++)
        event(shard->replicas.items[i], LOG_LEVEL_NOTICE, "+slave");
}

/* Without a primary that can be asked, nobody would find them again. */
static void keep_reachable(struct instances *list, const struct address *primary) {
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        struct instance *instance = list->items[i];
        bool is_primary = address_equal(&instance->address, primary);
        if (!is_primary && is_reachable(instance) && instance->s_down_ms == 0) {
            take_role(instance, KIND_REPLICA);
            list->items[kept++] = instance;
        } else {
            instance_destroy(instance);
        }
    }
    list->count = kept;
}

void shard_reset(struct shard *shard) {
    struct address address = *shard_current_address(shard);
    bool can_ask = is_reachable(shard->primary) && shard->primary->s_down_ms == 0;
    clear_failover(&shard->failover);
    if (can_ask)
        destroy_all(&shard->replicas);
    else
        keep_reachable(&shard->replicas, &address);
    destroy_all(&shard->peers);
    instance_destroy(shard->primary);
    shard->primary = instance_create(shard, KIND_PRIMARY, &address);
    shard->o_down_ms = shard->paused_until_ms = shard->fenced_ms = 0;
    shard->leader[0] = 0;
    shard->history_count = 0;
    persist(shard->sentinel);
}

const char *command_name(const struct shard *shard, const char *name) {
    const struct shard_options *options = &shard->options;
    for (size_t i = 0; i < options->renamed_count; i++)
        if (bytes_equal_text_nocase(bytes_of_text(name), options->renamed[i].name))
            return options->renamed[i].to;
    return name;
}

#include "server/cluster/routing/applied_view.h"

#include <string.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/sharing/sharing.h"

enum {
    ALWAYS_CURRENT_NODES_MAX = 64,
    /* Sets of replies that show a change. */
    IN_NODES = 1 << TOPOLOGY_REPLY_NODES,
    IN_SHARDS = 1 << TOPOLOGY_REPLY_SHARDS,
    IN_ALL = (1 << TOPOLOGY_REPLY_COUNT) - 1,
};

void shared_reply_unref(struct shared_reply *reply) {
    if (reply == NULL || atomic_fetch_sub(&reply->ref_count, 1) > 1) return;
    buffer_deinit(&reply->bytes);
    mem_free(reply);
}

static void drop_replies(struct applied_view *view, unsigned outdated) {
    for (int kind = 0; kind < TOPOLOGY_REPLY_COUNT; kind++)
        for (int form = 0; form < REPLY_FORM_COUNT && outdated >> kind & 1; form++) {
            shared_reply_unref(view->replies[kind][form]);
            view->replies[kind][form] = NULL;
        }
}

/* Points the view's texts to the node's copies, which follow each other. True if they have changed. */
static bool keep_texts(struct applied_node *node) {
    struct bus_node_view *view = &node->view;
    const char **texts[] = {&view->ip,       &view->client_ipv4,    &view->client_ipv6,
                            &view->hostname, &view->human_nodename, &view->zone,
                            &view->external};
    size_t starts[ARRAY_COUNT(texts) + 1] = {0};
    bool is_same = node->texts != NULL;
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        is_same = is_same && strcmp(node->texts + starts[i], *texts[i]) == 0;
        starts[i + 1] = starts[i] + strlen(*texts[i]) + 1;
    }
    if (!is_same) node->texts = mem_realloc(node->texts, starts[ARRAY_COUNT(texts)]);
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        if (!is_same) memcpy(node->texts + starts[i], *texts[i], starts[i + 1] - starts[i]);
        *texts[i] = node->texts + starts[i];
    }
    return !is_same;
}

static bool has_same_topology(const struct bus_node_view *a, const struct bus_node_view *b) {
    return node_id_equal(&a->id, &b->id) && node_id_equal(&a->shard_id, &b->shard_id) &&
           node_id_equal(&a->primary_id, &b->primary_id) && a->flags == b->flags &&
           a->slots_version == b->slots_version && a->tcp_port == b->tcp_port &&
           a->tls_port == b->tls_port && a->client_port == b->client_port &&
           a->client_tls_port == b->client_tls_port && a->bus_port == b->bus_port &&
           (a->repl_offset == 0) == (b->repl_offset == 0);
}

static bool has_same_line(const struct bus_node_view *a, const struct bus_node_view *b) {
    return a->config_epoch == b->config_epoch && a->out_link == b->out_link &&
           a->ping_sent_wall_ms == b->ping_sent_wall_ms &&
           a->pong_received_wall_ms == b->pong_received_wall_ms;
}

/* The texts are constants. */
static bool is_same_member(const struct bus_member_view *a, const struct bus_member_view *b) {
    return a->is_voter == b->is_voter && a->standing == b->standing && a->term == b->term &&
           a->is_confirming == b->is_confirming && a->problem == b->problem;
}

/* This function and the next copy what has changed, and return the set of outdated replies. */
static unsigned copy_member(const struct bus *bus, struct applied_node *node) {
    struct bus_member_view member = {0};
    bool is_in_log = bus_member_view(bus, &node->view.id, &member);
    if (is_in_log == node->is_in_log && (!is_in_log || is_same_member(&member, &node->member)))
        return 0;
    node->is_in_log = is_in_log;
    node->member = member;
    return IN_SHARDS;
}

static unsigned copy_node(const struct bus *bus, size_t index, struct applied_node *node) {
    uint64_t digest = bus_node_digest_at(bus, index);
    if (digest == node->digest && index > 0) return 0;
    const struct applied_node old = *node;
    struct bus_node_view *view = &node->view;
    node->digest = digest;
    bus_node_view_at(bus, index, view);
    if (view->slots_version != old.view.slots_version) {
        mem_free(node->slots);
        node->slots = view->slots == NULL
                          ? NULL
                          : memcpy(mem_alloc(BUS_SLOT_BYTES), view->slots, BUS_SLOT_BYTES);
    }
    view->slots = node->slots;
    if (keep_texts(node) || !has_same_topology(view, &old.view)) {
        node->route_node = NULL;
        return IN_ALL;
    }
    return (has_same_line(view, &old.view) ? 0u : IN_NODES) |
           (view->repl_offset == old.view.repl_offset ? 0u : IN_SHARDS);
}

static void free_nodes_from(struct applied_view *view, size_t first) {
    for (size_t i = first; i < view->node_count; i++) {
        mem_free(view->nodes[i].texts);
        mem_free(view->nodes[i].slots);
    }
    drop_replies(view, IN_ALL);
}

static void resize(struct applied_view *view, size_t count) {
    free_nodes_from(view, count);
    view->nodes = mem_realloc(view->nodes, count * sizeof(*view->nodes));
    for (size_t i = view->node_count; i < count; i++)
        view->nodes[i] = (struct applied_node){0};
    view->node_count = count;
}

/* Copies everything but the open slots, which change only with the routes. */
static void refresh(struct cluster *cluster) {
    ASSERT_CLUSTER_LOCKED(cluster);
    struct applied_view *view = &cluster->view.applied;
    size_t count = bus_node_count(cluster->bus);
    if (count != view->node_count) resize(view, count);
    unsigned outdated = 0;
    for (size_t i = 0; i < count; i++) {
        outdated |= copy_node(cluster->bus, i, &view->nodes[i]);
        outdated |= copy_member(cluster->bus, &view->nodes[i]);
    }
    bus_status_view(cluster->bus, &view->status);
    const struct bus_log_view old = view->log;
    bus_log_view(cluster->bus, &view->log);
    if (!sharing_is_applied(cluster->sharing)) view->log.applied_index = old.applied_index;
    if (!node_id_equal(&view->log.leader, &old.leader)) outdated |= IN_SHARDS;
    drop_replies(view, outdated);
    atomic_store(&cluster->view.expiry_ms,
                 count > ALWAYS_CURRENT_NODES_MAX ? clock_monotonic_ms() + BUS_TICK_MS : 0);
}

void applied_view_update(struct cluster *cluster) {
    refresh(cluster);
    drop_replies(&cluster->view.applied, IN_NODES);
    buffer_clear(&cluster->view.applied.open_slots);
    nodes_line_write_open_slots(cluster->bus, &cluster->view.applied.open_slots);
}

struct applied_view applied_view_copy_others(struct cluster *cluster) {
    cluster_lock(cluster);
    size_t count = bus_node_count(cluster->bus);
    struct applied_view view = {.nodes = mem_alloc_zero(count * sizeof(*view.nodes))};
    for (size_t i = 1; i < count; i++)
        copy_node(cluster->bus, i, &view.nodes[view.node_count++]);
    cluster_unlock(cluster);
    return view;
}

void applied_view_deinit(struct applied_view *view) {
    free_nodes_from(view, 0);
    mem_free(view->nodes);
    buffer_deinit(&view->open_slots);
}

struct applied_view *applied_view_lock(struct cluster *cluster) {
    pthread_mutex_lock(&cluster->view.lock);
    if (clock_monotonic_ms() < atomic_load(&cluster->view.expiry_ms)) return &cluster->view.applied;
    cluster_lock(cluster);
    // Nothing is applied or served while the data is loaded at the start.
    if (cluster_is_applied(cluster) || !cluster_is_started(cluster)) refresh(cluster);
    cluster_unlock(cluster);
    return &cluster->view.applied;
}

void applied_view_unlock(struct cluster *cluster) {
    pthread_mutex_unlock(&cluster->view.lock);
}

const struct bus_node_view *applied_view_find(const struct applied_view *view, struct bytes id) {
    for (size_t i = 0; i < view->node_count; i++) {
        const struct bus_node_view *node = &view->nodes[i].view;
        if (bytes_equal(id, bytes_of(node->id.text, NODE_ID_LENGTH))) return node;
    }
    return NULL;
}

#include "server/cluster/routing/applied_view.h"

#include <string.h>

#include "server/base/mem.h"
#include "server/cluster/node.h"
#include "server/sharing/sharing.h"

static const char *keep_text(char *out, size_t cap, const char *text) {
    size_t len = strnlen(text, cap - 1);
    out[len] = '\0';
    return memcpy(out, text, len);
}

static void copy_node(const struct bus *bus, size_t index, struct applied_node *out) {
    struct bus_node_view *view = &out->view;
    bus_node_view_at(bus, index, view);
    view->ip = keep_text(out->ip, sizeof(out->ip), view->ip);
    view->client_ipv4 = keep_text(out->client_ipv4, sizeof(out->client_ipv4), view->client_ipv4);
    view->client_ipv6 = keep_text(out->client_ipv6, sizeof(out->client_ipv6), view->client_ipv6);
    view->hostname = keep_text(out->hostname, sizeof(out->hostname), view->hostname);
    view->human_nodename =
        keep_text(out->human_nodename, sizeof(out->human_nodename), view->human_nodename);
    view->zone = keep_text(out->zone, sizeof(out->zone), view->zone);
    if (view->slots != NULL) view->slots = memcpy(out->slots, view->slots, BUS_SLOT_BYTES);
    out->is_in_log = bus_member_view(bus, &view->id, &out->member);
}

/* All but the open slots, which change only with the routes. */
static void refresh(struct cluster *cluster) {
    struct applied_view *view = &cluster->applied;
    size_t count = bus_node_count(cluster->bus);
    if (count != view->node_count)
        view->nodes = mem_realloc(view->nodes, count * sizeof(*view->nodes));
    view->node_count = count;
    for (size_t i = 0; i < count; i++)
        copy_node(cluster->bus, i, &view->nodes[i]);
    bus_status_view(cluster->bus, &view->status);
    uint64_t applied_index = view->log.applied_index;
    bus_log_view(cluster->bus, &view->log);
    if (!sharing_is_applied(cluster->sharing)) view->log.applied_index = applied_index;
}

void applied_view_update(struct cluster *cluster) {
    refresh(cluster);
    buffer_clear(&cluster->applied.open_slots);
    nodes_line_write_open_slots(cluster->bus, &cluster->applied.open_slots);
}

struct applied_view applied_view_copy_others(struct cluster *cluster) {
    cluster_lock(cluster);
    size_t count = bus_node_count(cluster->bus);
    struct applied_view view = {.nodes = mem_alloc(count * sizeof(*view.nodes))};
    for (size_t i = 1; i < count; i++)
        copy_node(cluster->bus, i, &view.nodes[view.node_count++]);
    cluster_unlock(cluster);
    return view;
}

void applied_view_deinit(struct applied_view *view) {
    mem_free(view->nodes);
    buffer_deinit(&view->open_slots);
}

const struct applied_view *applied_view_lock(struct cluster *cluster) {
    cluster_lock(cluster);
    // Nothing is applied or served while the data is loaded at the start.
    if (cluster_is_applied(cluster) || !cluster->is_started) refresh(cluster);
    return &cluster->applied;
}

const struct bus_node_view *applied_view_find(const struct applied_view *view, struct bytes id) {
    for (size_t i = 0; i < view->node_count; i++) {
        const struct bus_node_view *node = &view->nodes[i].view;
        if (bytes_equal(id, bytes_of(node->id.text, NODE_ID_LENGTH))) return node;
    }
    return NULL;
}

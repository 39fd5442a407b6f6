#include <string.h>

#include "clusterbus/bus_internal.h"

size_t bus_node_count(const struct bus *bus) {
    return bus->table->count;
}

uint32_t bus_live_replica_count(const struct bus *bus) {
    return node_working_replicas(bus->myself);
}

uint64_t bus_primary_offset(const struct bus *bus) {
    return bus->myself->primary != NULL ? bus->myself->primary->repl_offset : 0;
}

bool bus_has_foreign_replica(const struct bus *bus) {
    for (uint32_t i = 0; i < bus->myself->replica_count; i++)
        if (bus->myself->replicas[i]->own_flags == 0) return true;
    return false;
}

static const char *name_or_empty(const struct node *node, enum node_name which) {
    return node->names[which] != NULL ? node->names[which] : "";
}

static void view_node(const struct bus *bus, const struct node *node, struct bus_node_view *out) {
    uint32_t slot_count = node_slot_count(bus, node);
    uint16_t client_port = node_client_port(node, NAME_CLIENT_PORT);
    uint16_t client_tls_port = node_client_port(node, NAME_CLIENT_TLS_PORT);
    *out = (struct bus_node_view){
        .id = node->id,
        .shard_id = node->shard_id,
        .has_primary = node->primary != NULL,
        .flags = node_wire_flags(node),
        .config_epoch = node->primary != NULL ? node->primary->config_epoch : node->config_epoch,
        .repl_offset = node == bus->myself ? my_offset(bus) : node->repl_offset,
        .ping_sent_wall_ms = wall_of(bus, node->liveness.ping_sent_ms),
        .pong_received_wall_ms = wall_of(bus, node->liveness.pong_ms),
        .answered_mono_ms = mono_of(node_answered_ms(node)),
        .out_link = node->out_link != NULL ? node->out_link->id : BUS_LINK_NONE,
        .in_link = node->in_link != NULL ? node->in_link->id : BUS_LINK_NONE,
        .ip = node->ip,
        .tcp_port = node_tcp_port(bus, node),
        .client_port = client_port != 0 ? client_port : node_tcp_port(bus, node),
        .tls_port = node_tls_port(bus, node),
        .client_tls_port = client_tls_port != 0 ? client_tls_port : node_tls_port(bus, node),
        .bus_port = node->bus_port,
        .hostname = name_or_empty(node, NAME_HOST),
        .human_nodename = name_or_empty(node, NAME_HUMAN),
        .client_ipv4 = name_or_empty(node, NAME_CLIENT_IPV4),
        .client_ipv6 = name_or_empty(node, NAME_CLIENT_IPV6),
        .external = name_or_empty(node, NAME_EXTERNAL),
        .zone = name_or_empty(node, NAME_ZONE),
        .slot_count = slot_count,
        .slots = slot_count > 0 ? slot_map_bitmap_view(bus->slots, node->member) : NULL,
        .slots_version = slot_map_version(bus->slots, node->member),
        .replica_count = node->replica_count,
    };
    if (node->primary != NULL) out->primary_id = node->primary->id;
}

void bus_node_view_at(const struct bus *bus, size_t index, struct bus_node_view *out) {
    ASSERT(index < bus->table->count);
    view_node(bus, bus->table->nodes[index], out);
}

uint64_t bus_node_digest_at(const struct bus *bus, size_t index) {
    const struct node *node = bus->table->nodes[index];
    const struct node *primary = node->primary != NULL ? node->primary : node;
    const uint64_t parts[] = {
        node->version,
        bus->myself->version, /* The options decide which port is which. */
        (uint64_t)node_wire_flags(node) << 32 | (uint64_t)primary->member << 1 |
            (node->out_link != NULL),
        primary->config_epoch,
        slot_map_version(bus->slots, node->member),
        node == bus->myself ? my_offset(bus) : node->repl_offset,
        node->liveness.ping_sent_ms,
        node->liveness.pong_ms,
    };
    uint64_t digest = 0;
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
        digest = digest_mix(digest, parts[i]);
    return digest;
}

bool bus_node_find(const struct bus *bus, struct bytes id, struct bus_node_view *out) {
    struct node_id parsed;
    if (!node_id_parse(id, &parsed)) return false;
    const struct node *node = node_find(bus, &parsed);
    if (node == NULL) return false;
    view_node(bus, node, out);
    return true;
}

void bus_slot_view(const struct bus *bus, uint16_t slot, struct bus_slot_view *out) {
    const struct node *owner = slot_owner(bus, slot);
    const struct node *target = slot_target(bus, slot);
    const struct node *source = slot_source(bus, slot);
    *out = (struct bus_slot_view){.has_owner = owner != NULL,
                                  .is_mine = owner == bus->myself,
                                  .is_migrating = target != NULL,
                                  .is_importing = source != NULL,
                                  .has_import_mark =
                                      slot_map_importing(bus->slots, slot) != MEMBER_NONE};
    if (owner != NULL) out->owner = owner->id;
    if (target != NULL) out->migrating_to = target->id;
    if (source != NULL) out->importing_from = source->id;
}

const char *bus_message_type_text(unsigned type) {
    static const char *const texts[BUS_MESSAGE_TYPE_COUNT] = {
        "ping",     "pong",   "meet",    "fail",   "publish",     "auth-req",
        "auth-ack", "update", "mfstart", "module", "publishshard"};
    ASSERT(type < BUS_MESSAGE_TYPE_COUNT);
    return texts[type];
}

bool bus_is_ok(const struct bus *bus) {
    return bus->gossip->health.is_ok;
}

uint64_t bus_due_mono_ms(const struct bus *bus) {
    return bus->due_ms > bus->now_ms ? bus->due_ms - BUS_TIME_BASE : 0;
}

uint64_t bus_certain_until_mono_ms(const struct bus *bus) {
    if (!health_can_be_replaced(bus)) return UINT64_MAX;
    return bus->ticked_ms + bus->config.node_timeout_ms - BUS_TIME_BASE;
}

bool bus_primary_is_gone(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    return primary == NULL || node_is(primary, BUS_NODE_NOADDR);
}

struct bus_epochs bus_epochs_view(const struct bus *bus) {
    return (struct bus_epochs){.current = bus->gossip->current_epoch,
                               .mine = bus->myself->config_epoch,
                               .last_vote = bus->elections->last_vote_epoch,
                               .standby = bus->gossip->data.standby_epoch,
                               .is_primary = i_am_primary(bus)};
}

void bus_reset_traffic(struct bus *bus) {
    message_reset_counts(bus);
    agreement_reset_traffic(bus);
}

void bus_status_view(const struct bus *bus, struct bus_status *out) {
    const struct node *served = my_primary(bus);
    *out = (struct bus_status){
        .is_ok = bus->gossip->health.is_ok,
        .is_primary = i_am_primary(bus),
        .cluster_id = bus->gossip->cluster.is_agreed ? bus->gossip->cluster.id : 0,
        .current_epoch = bus->gossip->current_epoch,
        .last_vote_epoch = bus->elections->last_vote_epoch,
        .my_epoch = served != NULL ? served->config_epoch : bus->myself->config_epoch,
        .size = bus->gossip->health.size,
        .known_nodes = bus->table->count,
        .slots_assigned = slot_map_assigned_count(bus->slots),
        .manual_failover_runs = bus->election.runs_manual_failover,
        .version = bus->version,
    };
    FOR_EACH_NODE (node, bus) {
        uint32_t slots = node_slot_count(bus, node);
        bool is_voting = node_is_voting(bus, node);
        if (node_state(node) == NODE_FAILED) {
            out->slots_failed += slots;
            out->nodes_failed++;
            out->voting_failed += is_voting;
        } else if (node_state(node) == NODE_SUSPECTED) {
            out->slots_suspected += slots;
            out->nodes_suspected++;
            out->voting_suspected += is_voting;
        } else {
            out->slots_ok += slots;
        }
    }
    bus_traffic_view(bus, out);
}

void bus_traffic_view(const struct bus *bus, struct bus_status *out) {
    memcpy(out->sent, bus->gossip->traffic.sent, sizeof(out->sent));
    memcpy(out->sent_bytes, bus->gossip->traffic.sent_bytes, sizeof(out->sent_bytes));
    memcpy(out->received_bytes, bus->gossip->traffic.received_bytes, sizeof(out->received_bytes));
    memcpy(out->received, bus->gossip->traffic.received, sizeof(out->received));
}

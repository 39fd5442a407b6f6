/* This node's own address, names and current epoch. */
#include <stdio.h>
#include <string.h>

#include "clusterbus/gossip/gossip.h"
#include "server/base/mem.h"

void gossip_create(struct bus *bus) {
    bus->table = mem_alloc_zero(sizeof(*bus->table));
    bus->gossip = mem_alloc_zero(sizeof(*bus->gossip));
    bus->gossip->links.next_id = BUS_LINK_OUTBOUND;
}

void gossip_destroy(struct bus *bus) {
    links_destroy_all(bus);
    node_destroy_all(bus);
    mem_free(bus->gossip->seeds.addresses);
    buffer_deinit(&bus->gossip->cache.suspects);
    mem_free(bus->gossip->cache.peers);
    mem_free(bus->gossip);
    mem_free(bus->table);
}

uint16_t node_tcp_port(const struct bus *bus, const struct node *node) {
    return bus->config.tls_cluster ? node->other_port : node->port;
}

uint16_t node_tls_port(const struct bus *bus, const struct node *node) {
    return bus->config.tls_cluster ? node->port : node->other_port;
}

void myself_set_ip(struct bus *bus, const char *ip) {
    struct node *me = bus->myself;
    if (strcmp(me->ip, ip) == 0) return;
    node_set_address(me, ip, me->port, me->other_port, me->bus_port);
    node_changed(bus, me);
    bus_save(bus);
    if (ip[0] != '\0') bus_log(bus, LOG_LEVEL_NOTICE, "IP address for this node updated to %s", ip);
}

void current_epoch_raise(struct bus *bus, uint64_t epoch) {
    if (epoch <= bus->gossip->current_epoch) return;
    bus->gossip->current_epoch = epoch;
    bus_save_without_barrier(bus);
}

uint64_t current_epoch_increment(struct bus *bus) {
    current_epoch_raise(bus, bus->gossip->current_epoch + 1);
    return bus->gossip->current_epoch;
}

static void write_port(uint16_t port, char *out, size_t cap) {
    out[0] = '\0';
    if (port != 0) snprintf(out, cap, "%u", port);
}

void myself_configure(struct bus *bus) {
    const struct bus_config *config = &bus->config;
    struct node *me = bus->myself;
    uint16_t tcp = config->announce_tcp_port != 0 ? config->announce_tcp_port : config->tcp_port;
    uint16_t tls = config->announce_tls_port != 0 ? config->announce_tls_port : config->tls_port;
    me->port = config->tls_cluster ? tls : tcp;
    me->other_port = config->tls_cluster ? tcp : tls;
    me->bus_port = config->announce_bus_port != 0 ? config->announce_bus_port : config->bus_port;
    if (config->announce_ip[0] != '\0') myself_set_ip(bus, config->announce_ip);
    node_add_flags(me, BUS_NODE_MYSELF | BUS_NODE_LIGHT_PUBLISH | BUS_NODE_LIGHT_MODULE);
    node_copy_flags(me, config->replica_no_failover ? BUS_NODE_NOFAILOVER : 0, BUS_NODE_NOFAILOVER);
    char client_port[8];
    char client_tls_port[8];
    write_port(config->announce_client_port, client_port, sizeof(client_port));
    write_port(config->announce_client_tls_port, client_tls_port, sizeof(client_tls_port));
    const char *names[NAME_COUNT] = {
        [NAME_HOST] = config->announce_hostname,
        [NAME_HUMAN] = config->announce_human_nodename,
        [NAME_CLIENT_IPV4] = config->announce_client_ipv4,
        [NAME_CLIENT_IPV6] = config->announce_client_ipv6,
        [NAME_ZONE] = gossip_is_name(bytes_of_text(config->availability_zone))
                          ? config->availability_zone
                          : "",
        [NAME_MACHINE] = config->announce_machine,
        [NAME_EXTERNAL] = config->announce_external,
        [NAME_CLIENT_PORT] = client_port,
        [NAME_CLIENT_TLS_PORT] = client_tls_port,
    };
    for (int i = 0; i < NAME_COUNT; i++)
        node_set_name(me, (enum node_name)i, bytes_of_text(names[i]));
    bus->wants_health_check = true;
}

void myself_begin_shard(struct bus *bus) {
    rng_hex(bus->rng, bus->myself->shard_id.text, NODE_ID_LENGTH);
}

void myself_reset(struct bus *bus, bool is_hard) {
    bus->table->blacklist_count = 0;
    bus->gossip->data.standby_epoch = 0;
    cluster_id_forget(bus);
    myself_begin_shard(bus); /* If the node comes back, it is not its old shard's primary. */
    if (!is_hard) return;
    bus->gossip->current_epoch = 0;
    node_set_epoch(bus, bus->myself, 0);
    struct node_id id;
    rng_hex(bus->rng, id.text, NODE_ID_LENGTH);
    node_rename(bus, bus->myself, &id);
    bus_log(bus, LOG_LEVEL_NOTICE, "Node hard reset, now I'm " ID_FORMAT, id.text);
}

void myself_follow_primary(struct bus *bus, bool full_resync) {
    const struct node *primary = bus->myself->primary;
    /* The number changes even if the address is unknown, since the existing link is to another
     * node. */
    bus->gossip->data.follow_number++;
    if (primary == NULL || primary->ip[0] == '\0') return;
    const char *ip = effects_copy_text(bus->out, primary->ip);
    struct bus_effect *effect = effects_add(bus->out, BUS_EFFECT_BECOME_REPLICA);
    effect->node = primary->id;
    effect->primary_ip = ip;
    effect->primary_uses_tls = transport_replicates_over_tls(bus, primary);
    effect->primary_port =
        effect->primary_uses_tls ? node_tls_port(bus, primary) : node_tcp_port(bus, primary);
    effect->full_resync = full_resync;
    effect->follow_number = bus->gossip->data.follow_number;
}

bool bus_awaits_successor(const struct bus *bus) {
    return i_am_primary(bus) && !consensus_of(bus)->may_serve(bus, !bus->election.is_undecided);
}

uint64_t bus_primary_proven_mono_ms(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    /* The server may still be connected to a former primary. */
    if (primary == NULL || bus->facts.follow_number != bus->gossip->data.follow_number) return 0;
    return mono_of(consensus_of(bus)->proven_ms(primary));
}

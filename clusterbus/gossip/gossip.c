/* Applies a heartbeat: its header, its gossip about other nodes (specification 3.4) and its
 * extensions (2.7). */
#include "clusterbus/gossip/gossip.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

/* Flags that describe the sender's own table, not the node. */
#define FLAGS_NOT_COPIED (BUS_NODE_MYSELF | BUS_NODE_HANDSHAKE | BUS_NODE_MEET)
#define STATE_FLAGS (BUS_NODE_SUSPECTED | BUS_NODE_FAILED)

const char *address_clean(const char *ip) {
    for (const char *at = ip; *at != '\0'; at++) {
        char c = *at;
        bool is_fine = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                       c == '.' || c == ':' || c == '-' || c == '_';
        if (!is_fine) return "";
    }
    return ip;
}

void gossip_note_sender(struct bus *bus, struct node *sender, const struct wire_header *header) {
    node_copy_flags(sender, header->flags, BUS_NODE_LIGHT_PUBLISH | BUS_NODE_LIGHT_MODULE);
    if (header->message_flags[0] & WIRE_HAS_EXTENSIONS) node_add_flags(sender, BUS_NODE_EXTENSIONS);
    detector_note_packet(bus, sender);
    table_cache_note_header(bus, sender, header);
}

void gossip_note_sender_state(struct bus *bus, struct node *sender,
                              const struct wire_message *message) {
    sender->repl_offset = message->header.repl_offset;
    sender->claims_primary = header_is_primary(&message->header);
    sender->claims_ok = message->header.state == 0;
    if (message->header.type <= WIRE_MEET) data_status_note(bus, sender, message);
    if (sender->claims_primary && sender->claims_ok) detector_note_serving(bus, sender, false);
}

/* This node can't reach that one, but the sender can, at another address. */
static void on_new_address(struct bus *bus, struct node *node, const struct wire_gossip *entry) {
    if (node_state(node) == NODE_ALIVE || entry->flags & (STATE_FLAGS | BUS_NODE_NOADDR)) return;
    bool has_moved = address_change(bus, node, NULL, address_clean(entry->ip), entry->port,
                                    entry->other_port, entry->bus_port);
    if (has_moved && node == bus->myself->primary) myself_follow_primary(bus, false);
}

static void add_node(struct bus *bus, const struct wire_gossip *entry) {
    const char *ip = address_clean(entry->ip);
    if (ip[0] == '\0' || entry->bus_port == 0) return;
    struct node *node =
        node_create(bus, &entry->id, (uint16_t)(entry->flags & ~(FLAGS_NOT_COPIED | STATE_FLAGS)));
    if (node == NULL) return;
    /* A node is a primary or a replica, or neither while its role is unknown. */
    if (node_is(node, BUS_NODE_PRIMARY)) node_drop_flags(node, BUS_NODE_REPLICA);
    detector_adopt_flags(bus, node, entry->flags);
    node_set_address(node, ip, entry->port, entry->other_port, entry->bus_port);
    bus_save(bus);
}

void gossip_apply(struct bus *bus, struct node *sender, const struct wire_message *message) {
    struct wire_gossip entry;
    for (uint16_t i = 0; i < message->header.gossip_count; i++) {
        wire_gossip_at(message, i, &entry);
        if (node_id_is_valid(&entry.id)) continue;
        bus_log(bus, LOG_LEVEL_WARNING, "Ignored a gossip section with a malformed node id");
        return;
    }
    if (sender != NULL && message->header.gossip_count > 0) detector_note_gossip(bus, sender);
    for (uint16_t i = 0; i < message->header.gossip_count; i++) {
        wire_gossip_at(message, i, &entry);
        struct node *node = node_find(bus, &entry.id);
        if (node == bus->myself) continue;
        if (node != NULL) {
            detector_on_gossip(bus, sender, node, &entry);
            on_new_address(bus, node, &entry);
            if (sender != NULL && sender->primary == node && entry.ping_sent_s != 0)
                pings_on_alert(bus, node);
        } else if (sender != NULL && !(entry.flags & BUS_NODE_NOADDR) &&
                   !blacklist_has(bus, &entry.id)) {
            add_node(bus, &entry);
        }
    }
}

/* ---- Extensions ---- */

static bool is_hostname(struct bytes text) {
    if (text.len >= BUS_NAME_CAP) return false;
    for (size_t i = 0; i < text.len; i++) {
        char c = (char)text.data[i];
        bool is_fine = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                       c == '.' || c == '-';
        if (!is_fine) return false;
    }
    return true;
}

/* What nodes.conf can store as an auxiliary value (specification 7.1). */
bool gossip_is_name(struct bytes text) {
    if (text.len >= BUS_NAME_CAP) return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c <= ' ' || c == 0x7f || c == ',' || c == '=' || c == '"' || c == '\'' ||
            strchr("!#$%&()*+;<>?@[]^{|}~", c) != NULL)
            return false;
    }
    return true;
}

static bool is_address(struct bytes text, int family) {
    char copy[BUS_IP_CAP];
    uint8_t parsed[16];
    if (text.len >= sizeof(copy)) return false;
    return text.len == 0 || inet_pton(family, bytes_to_text(text, copy, sizeof(copy)), parsed) == 1;
}

enum { PORT_TEXT_CAP = 8 };

/* Some servers use type 4 for something else, so anything that is not an address is ignored.
 * `port_texts` receives the ports as text: the plain one first, then the one for TLS. */
static bool name_of_extension(const struct wire_extension *extension,
                              char port_texts[2][PORT_TEXT_CAP], enum node_name *out_which,
                              struct bytes *out_text) {
    bool is_tls_port = extension->type == WIRE_EXTENSION_CLIENT_TLS_PORT;
    if (extension->type == WIRE_EXTENSION_CLIENT_PORT || is_tls_port) {
        const uint8_t *data = extension->data.data;
        unsigned port = extension->data.len < 2 ? 0 : (unsigned)(data[0] << 8 | data[1]);
        snprintf(port_texts[is_tls_port], PORT_TEXT_CAP, "%u", port);
        *out_which = is_tls_port ? NAME_CLIENT_TLS_PORT : NAME_CLIENT_PORT;
        *out_text = bytes_of_text(port_texts[is_tls_port]);
        return port != 0;
    }
    if (!wire_text(extension->data, out_text)) return false;
    switch (extension->type) {
    case WIRE_EXTENSION_HOSTNAME:
        *out_which = NAME_HOST;
        return is_hostname(*out_text);
    case WIRE_EXTENSION_HUMAN_NODENAME:
        *out_which = NAME_HUMAN;
        return gossip_is_name(*out_text);
    case WIRE_EXTENSION_CLIENT_IPV4:
        *out_which = NAME_CLIENT_IPV4;
        return is_address(*out_text, AF_INET);
    case WIRE_EXTENSION_CLIENT_IPV6:
        *out_which = NAME_CLIENT_IPV6;
        return is_address(*out_text, AF_INET6);
    case WIRE_EXTENSION_MACHINE:
        *out_which = NAME_MACHINE;
        return gossip_is_name(*out_text);
    case WIRE_EXTENSION_EXTERNAL:
        *out_which = NAME_EXTERNAL;
        return gossip_is_name(*out_text);
    case WIRE_EXTENSION_ZONE:
        *out_which = NAME_ZONE;
        return gossip_is_name(*out_text);
    default:
        return false;
    }
}

static void adopt_shard(struct bus *bus, struct node *node, const struct node_id *shard_id) {
    if (!node_id_equal(&node->shard_id, shard_id)) {
        node->shard_id = *shard_id;
        node_changed(bus, node);
        bus_save(bus);
    }
    FOR_EACH_REPLICA (replica, node) {
        if (node_same_shard(replica, node)) continue;
        replica->shard_id = node->shard_id;
        node_changed(bus, replica);
        effects_persist(bus->out, replica == bus->myself);
    }
}

void gossip_apply_shard(struct bus *bus, struct node *sender, const struct wire_message *message) {
    struct node_id shard_id;
    bool has_id = wire_find_shard_id(message, &shard_id);
    sender->has_shard_id |= has_id;
    /* Redis 7.0 has no shard ids, so each node makes up another one for such a primary. */
    bool is_valid = has_id && (sender->primary == NULL || sender->primary == bus->myself ||
                               sender->primary->has_shard_id);
    adopt_shard(bus, sender, is_valid ? &shard_id : &node_top_primary(sender)->shard_id);
}

void gossip_raise_standby_epoch(struct bus *bus, uint64_t epoch) {
    if (epoch <= bus->gossip->data.standby_epoch) return;
    bus->gossip->data.standby_epoch = epoch;
    node_changed(bus, bus->myself);
    bus_save_durably(bus);
}

void gossip_apply_extensions(struct bus *bus, struct node *sender,
                             const struct wire_message *message) {
    struct bytes names[NAME_COUNT] = {{NULL, 0}};
    char port_texts[2][PORT_TEXT_CAP];
    struct bytes cursor = message->extensions;
    struct wire_extension extension;
    while (wire_extension_next(&cursor, &extension)) {
        enum node_name which;
        struct bytes text;
        if (name_of_extension(&extension, port_texts, &which, &text)) {
            names[which] = text;
        } else if (extension.type == WIRE_EXTENSION_STANDBY_EPOCH && extension.data.len >= 8) {
            gossip_raise_standby_epoch(bus, wire_get_u64(extension.data.data));
        } else if (extension.type != WIRE_EXTENSION_FORGOTTEN &&
                   extension.type != WIRE_EXTENSION_SHARD_ID &&
                   extension.type < WIRE_EXTENSION_OPEN_SLOTS) {
            bus_log(bus, LOG_LEVEL_DEBUG, "Skipped an extension of type %u", extension.type);
        }
    }
    bool is_changed = false;
    for (int i = 0; i < NAME_COUNT; i++)
        is_changed |= node_set_name(sender, (enum node_name)i, names[i]);
    if (is_changed) {
        node_changed(bus, sender);
        bus_save(bus);
    }
}

/* nodes.conf and CLUSTER NODES lines (specification 7.1, 7.2, 8.14). */
#include "clusterbus/nodes_conf.h"

#include <string.h>

#include "clusterbus/bus_internal.h"
#include "clusterbus/core/conf_words.h"
#include "server/base/number.h"

#define SETTLED_VAR "settled-" /* A node's id completes the name. */

#define DEFAULT_BUS_PORT_OFFSET 10000

enum { FORMING = 1, FORMING_SHARES = 2 }; /* The variable `forming`: see bootstrap.c. */

/* ---- Writing ---- */

static const struct flag_name {
    uint16_t flag;
    const char *token;
} flag_names[] = {
    {BUS_NODE_MYSELF, "myself"}, {BUS_NODE_PRIMARY, "master"},
    {BUS_NODE_REPLICA, "slave"}, {BUS_NODE_SUSPECTED, "fail?"},
    {BUS_NODE_FAILED, "fail"},   {BUS_NODE_HANDSHAKE, "handshake"},
    {BUS_NODE_NOADDR, "noaddr"}, {BUS_NODE_NOFAILOVER, "nofailover"},
};

static void write_flags(uint16_t flags, struct buffer *out) {
    bool is_first = true;
    for (size_t i = 0; i < ARRAY_COUNT(flag_names); i++) {
        if (!(flags & flag_names[i].flag)) continue;
        if (!is_first) buffer_append_u8(out, ',');
        buffer_append_text(out, flag_names[i].token);
        is_first = false;
    }
    if (is_first) buffer_append_text(out, "noflags");
}

/* The file leaves out slots that the node has given up: after a restart they would count as claimed
 * under its newest epoch. It keeps those that this node may have keys of, since a start adopts such
 * slots when they have no owner. */
static void copy_lasting_slots(const struct bus *bus, const struct node *node, uint8_t *out) {
    const uint8_t *owned = slot_map_bitmap_view(bus->slots, node->member);
    slot_map_copy_claimed(bus->slots, node->member, out);
    if (memcmp(owned, out, BUS_SLOT_BYTES) == 0) return;
    for (uint32_t i = 0; i < BUS_SLOT_BYTES; i++)
        out[i] = (uint8_t)(out[i] | (owned[i] & bus->slot_state->strays[i]));
}

static void write_slots(const uint8_t *bitmap, uint32_t count_max, struct buffer *out) {
    for (uint32_t end = 0, left = count_max; left > 0;) {
        uint32_t first = slot_bits_next(bitmap, end, true);
        if (first == BUS_SLOT_COUNT) break;
        end = slot_bits_next(bitmap, first, false);
        left -= end - first;
        buffer_append_u8(out, ' ');
        buffer_append_i64(out, first);
        if (end - first == 1) continue;
        buffer_append_u8(out, '-');
        buffer_append_i64(out, end - 1);
    }
}

static void write_open_slot(const struct bus *bus, uint16_t slot, const struct node *source,
                            struct buffer *out) {
    const struct node *target = slot_target(bus, slot);
    if (target != NULL) buffer_append_format(out, " [%u->-" ID_FORMAT "]", slot, target->id.text);
    if (source != NULL) buffer_append_format(out, " [%u-<-" ID_FORMAT "]", slot, source->id.text);
}

void nodes_line_write_open_slots(const struct bus *bus, struct buffer *out) {
    FOR_EACH_OPEN_SLOT (slot, bus->slots) {
        uint16_t source = slot_map_importing(bus->slots, slot);
        write_open_slot(bus, slot, node_of_member(bus, source), out);
    }
}

static void append_u64(struct buffer *out, uint64_t value) {
    char text[NUMBER_TEXT_MAX];
    buffer_append(out, text, number_format_u64(value, text));
}

/* Writes from the flags to the owned slots. */
static void write_rest(const struct bus_node_view *node, struct buffer *out) {
    buffer_append_u8(out, ' ');
    write_flags(node->flags, out);
    buffer_append_u8(out, ' ');
    if (node->has_primary)
        buffer_append(out, node->primary_id.text, NODE_ID_LENGTH);
    else
        buffer_append_u8(out, '-');
    buffer_append_u8(out, ' ');
    append_u64(out, node->ping_sent_wall_ms);
    buffer_append_u8(out, ' ');
    append_u64(out, node->pong_received_wall_ms);
    buffer_append_u8(out, ' ');
    append_u64(out, node->config_epoch);
    bool is_connected = (node->flags & BUS_NODE_MYSELF) != 0 || node->out_link != BUS_LINK_NONE;
    buffer_append_text(out, is_connected ? " connected" : " disconnected");
    write_slots(node->slots, node->slot_count, out);
}

static void write_address(const struct bus_node_view *node, const char *ip, uint16_t port,
                          struct buffer *out) {
    buffer_append(out, node->id.text, NODE_ID_LENGTH);
    buffer_append_u8(out, ' ');
    buffer_append_text(out, ip);
    buffer_append_u8(out, ':');
    buffer_append_i64(out, port);
    buffer_append_u8(out, '@');
    buffer_append_i64(out, node->bus_port);
}

static void write_aux(const char *name, const char *value, struct buffer *out) {
    if (value == NULL) return;
    buffer_append_u8(out, ',');
    buffer_append_text(out, name);
    buffer_append_u8(out, '=');
    buffer_append_text(out, value);
}

static void write_file_line(const struct bus *bus, size_t index, struct buffer *out) {
    const struct node *node = bus->table->nodes[index];
    struct bus_node_view view;
    uint8_t lasting[BUS_SLOT_BYTES];
    bus_node_view_at(bus, index, &view);
    if (view.slot_count > 0) {
        copy_lasting_slots(bus, node, lasting);
        view.slots = lasting;
    }
    write_address(&view, view.ip, view.tcp_port, out);
    buffer_append_u8(out, ',');
    if (node->names[NAME_HOST] != NULL) buffer_append_text(out, node->names[NAME_HOST]);
    write_aux("availability-zone", node->names[NAME_ZONE], out);
    write_aux("client-tls-port", node->names[NAME_CLIENT_TLS_PORT], out);
    write_aux("client-tcp-port", node->names[NAME_CLIENT_PORT], out);
    write_aux("client-ipv6", node->names[NAME_CLIENT_IPV6], out);
    write_aux("client-ipv4", node->names[NAME_CLIENT_IPV4], out);
    buffer_append_text(out, ",tls-port=");
    buffer_append_i64(out, node_tls_port(bus, node));
    write_aux("nodename", node->names[NAME_HUMAN], out);
    buffer_append_text(out, ",shard-id=");
    buffer_append(out, node->shard_id.text, NODE_ID_LENGTH);
    write_rest(&view, out);
    if (node == bus->myself) nodes_line_write_open_slots(bus, out);
    buffer_append_u8(out, '\n');
}

static const struct {
    const char *name;
    size_t offset;
} data_vars[] = {
    {"history", offsetof(struct own_data, served.id)},
    {"historyOffset", offsetof(struct own_data, served.offset)},
    {"primaryOffset", offsetof(struct own_data, stored_offset)},
    {"parentHistory", offsetof(struct own_data, served.parent_id)},
    {"parentOffset", offsetof(struct own_data, served.parent_offset)},
    {"givenUpOffset", offsetof(struct own_data, given_up_offset)},
    {"endedHistory", offsetof(struct own_data, ended_id)},
    {"standbyEpoch", offsetof(struct own_data, standby_epoch)},
};

static uint64_t *data_var(const struct bus *bus, size_t index) {
    return (uint64_t *)((char *)&bus->gossip->data + data_vars[index].offset);
}

static bool load_data_var(struct bus *bus, struct bytes name, uint64_t number) {
    for (size_t i = 0; i < ARRAY_COUNT(data_vars); i++) {
        if (!bytes_equal_text(name, data_vars[i].name)) continue;
        *data_var(bus, i) = number;
        return true;
    }
    return false;
}

void nodes_conf_write(const struct bus *bus, struct buffer *out) {
    for (uint32_t i = 0; i < bus->table->count; i++)
        if (!node_is(bus->table->nodes[i], BUS_NODE_HANDSHAKE)) write_file_line(bus, i, out);
    buffer_append_format(out, "vars currentEpoch %llu lastVoteEpoch %llu",
                         (unsigned long long)bus->gossip->current_epoch,
                         (unsigned long long)bus->elections->last_vote_epoch);
    /* Other servers skip unknown variables. */
    if (bus->gossip->data.origin != DATA_OF_PRIMARY)
        buffer_append_format(out, " dataOrigin %d", (int)bus->gossip->data.origin);
    if (bus->gossip->data.out_of_sync_ms != 0) buffer_append_text(out, " outOfSync 1");
    for (size_t i = 0; i < ARRAY_COUNT(data_vars); i++)
        if (*data_var(bus, i) != 0)
            buffer_append_format(out, " %s %llu", data_vars[i].name,
                                 (unsigned long long)*data_var(bus, i));
    const struct wire_log_status *log = &bus->log.status;
    if (log->generation != 0 || log->ended != 0)
        buffer_append_format(out, " logGeneration %llu logEnded %llu logTerm %llu",
                             (unsigned long long)log->generation, (unsigned long long)log->ended,
                             (unsigned long long)log->term);
    if (bus->gossip->cluster.is_agreed)
        buffer_append_format(out, " clusterId %llu", (unsigned long long)bus->gossip->cluster.id);
    else if (bus->gossip->cluster.id != 0)
        buffer_append_format(out, " proposedId %llu", (unsigned long long)bus->gossip->cluster.id);
    if (bus->plan.is_forming)
        buffer_append_format(out, " forming %d", bus->plan.shares ? FORMING_SHARES : FORMING);
    FOR_EACH_OTHER_NODE (node, bus) {
        if (node->is_awaited && !node_is(node, BUS_NODE_HANDSHAKE))
            buffer_append_format(out, " meeting %llu", (unsigned long long)node_id_hash(&node->id));
    }
    FOR_EACH_NODE (node, bus) {
        if (node->settled_epoch < node->config_epoch && node_is(node, BUS_NODE_PRIMARY))
            buffer_append_format(out, " " SETTLED_VAR ID_FORMAT " %llu", node->id.text,
                                 (unsigned long long)node->settled_epoch);
    }
    buffer_append_u8(out, '\n');
}

void nodes_line_write(const struct bus_node_view *node, const struct nodes_line_options *options,
                      struct buffer *out) {
    const char *announced = options->is_ipv6 ? node->client_ipv6 : node->client_ipv4;
    uint16_t port = options->tls_port ? node->client_tls_port : node->client_port;
    if (port == 0) // It serves the other kind of client only.
        port = options->tls_port ? node->tcp_port : node->tls_port;
    write_address(node, announced[0] != '\0' ? announced : node->ip, port, out);
    if (node->hostname[0] != '\0') {
        buffer_append_u8(out, ',');
        buffer_append_text(out, node->hostname);
    }
    write_rest(node, out);
}

/* ---- Loading ---- */

static bool parse_port(struct bytes text, uint16_t *out) {
    uint64_t value;
    if (!number_parse_u64(text, &value) || value > UINT16_MAX) return false;
    *out = (uint16_t)value;
    return true;
}

static struct node *find_or_create(struct bus *bus, struct bytes text) {
    struct node_id id;
    if (!node_id_parse(text, &id)) return NULL;
    struct node *node = node_find(bus, &id);
    return node != NULL ? node : node_create(bus, &id, 0);
}

struct line_facts {
    bool has_shard_id;
    bool has_tls_port;
    uint16_t tcp_port;
    uint16_t tls_port;
};

static bool load_aux(struct node *node, struct bytes field, struct line_facts *facts) {
    const uint8_t *equals = field.len == 0 ? NULL : memchr(field.data, '=', field.len);
    if (equals == NULL) return false;
    struct bytes name = bytes_of(field.data, (size_t)(equals - field.data));
    struct bytes value = bytes_from(field, name.len + 1);
    if (value.len >= BUS_NAME_CAP) return false;
    if (bytes_equal_text(name, "shard-id"))
        return facts->has_shard_id = node_id_parse(value, &node->shard_id);
    if (bytes_equal_text(name, "tls-port"))
        return facts->has_tls_port = parse_port(value, &facts->tls_port);
    if (bytes_equal_text(name, "tcp-port")) return parse_port(value, &facts->tcp_port);
    if (bytes_equal_text(name, "nodename")) node_set_name(node, NAME_HUMAN, value);
    if (bytes_equal_text(name, "client-ipv4")) node_set_name(node, NAME_CLIENT_IPV4, value);
    if (bytes_equal_text(name, "client-ipv6")) node_set_name(node, NAME_CLIENT_IPV6, value);
    if (bytes_equal_text(name, "availability-zone")) node_set_name(node, NAME_ZONE, value);
    uint16_t port;
    if (bytes_equal_text(name, "client-tcp-port") && parse_port(value, &port) && port != 0)
        node_set_name(node, NAME_CLIENT_PORT, value);
    if (bytes_equal_text(name, "client-tls-port") && parse_port(value, &port) && port != 0)
        node_set_name(node, NAME_CLIENT_TLS_PORT, value);
    return true; /* A field of a newer server. */
}

/* ip:port[@bus-port][,hostname][,name=value]... */
static bool load_address(struct bus *bus, struct node *node, struct bytes field,
                         struct line_facts *facts) {
    struct bytes address = conf_take_until(&field, ',');
    size_t colon = address.len;
    while (colon > 0 && address.data[colon - 1] != ':')
        colon--;
    if (colon == 0 || colon > BUS_IP_CAP) return false;
    char ip[BUS_IP_CAP];
    bytes_to_text(bytes_of(address.data, colon - 1), ip, sizeof(ip));
    memset(node->ip, 0, BUS_IP_CAP);
    memcpy(node->ip, ip, strlen(address_clean(ip)));
    struct bytes ports = bytes_from(address, colon);
    bool has_bus_port = memchr(ports.data, '@', ports.len) != NULL;
    if (!parse_port(conf_take_until(&ports, '@'), &facts->tcp_port)) return false;
    if (has_bus_port) {
        if (!parse_port(ports, &node->bus_port)) return false;
    } else if (facts->tcp_port <= UINT16_MAX - DEFAULT_BUS_PORT_OFFSET) {
        node->bus_port = (uint16_t)(facts->tcp_port + DEFAULT_BUS_PORT_OFFSET);
    } else {
        return false;
    }
    if (field.len > 0) {
        struct bytes hostname = conf_take_until(&field, ',');
        if (hostname.len >= BUS_NAME_CAP) return false;
        node_set_name(node, NAME_HOST, hostname);
    }
    while (field.len > 0)
        if (!load_aux(node, conf_take_until(&field, ','), facts)) return false;
    node->port = bus->config.tls_cluster ? facts->tls_port : facts->tcp_port;
    node->other_port = bus->config.tls_cluster ? facts->tcp_port : facts->tls_port;
    return true;
}

static bool load_flags(struct bus *bus, struct node *node, struct bytes field,
                       unsigned *out_flags) {
    while (field.len > 0) {
        struct bytes token = conf_take_until(&field, ',');
        uint16_t flag = 0;
        for (size_t i = 0; i < ARRAY_COUNT(flag_names); i++)
            if (bytes_equal_text(token, flag_names[i].token)) flag = flag_names[i].flag;
        if (bytes_equal_text(token, "primary")) flag = BUS_NODE_PRIMARY;
        if (bytes_equal_text(token, "replica")) flag = BUS_NODE_REPLICA;
        if (flag == 0 && !bytes_equal_text(token, "noflags")) return false;
        if (flag == BUS_NODE_MYSELF && node != bus->myself) return false;
        *out_flags |= flag;
    }
    return true;
}

static bool parse_slot(struct bytes text, uint16_t *out) {
    return parse_port(text, out) && *out < BUS_SLOT_COUNT;
}

/* [slot->-id] or [slot-<-id] */
static bool load_open_slot(struct bus *bus, struct bytes token) {
    if (token.len < 4 || token.data[token.len - 1] != ']') return false;
    token = bytes_of(token.data + 1, token.len - 2);
    uint16_t slot;
    if (!parse_slot(conf_take_until(&token, '-'), &slot) || token.len < 2) return false;
    uint8_t direction = token.data[0];
    if ((direction != '>' && direction != '<') || token.data[1] != '-') return false;
    struct node *peer = find_or_create(bus, bytes_from(token, 2));
    if (peer == NULL) return false;
    if (direction == '>')
        slot_set_migrating(bus, slot, peer);
    else
        slot_set_importing(bus, slot, peer);
    return true;
}

static bool load_slots(struct bus *bus, struct node *node, struct bytes line) {
    for (struct bytes token = conf_take_word(&line); token.len > 0; token = conf_take_word(&line)) {
        if (token.data[0] == '[') {
            if (!load_open_slot(bus, token)) return false;
            continue;
        }
        bool is_range = memchr(token.data, '-', token.len) != NULL;
        uint16_t first;
        uint16_t last;
        if (!parse_slot(conf_take_until(&token, '-'), &first)) return false;
        last = first;
        if (is_range && (!parse_slot(token, &last) || last < first)) return false;
        slot_assign_range(bus, first, last + 1u, node);
    }
    return true;
}

static bool load_node_line(struct bus *bus, struct bytes line) {
    struct bytes id = conf_take_word(&line);
    struct bytes address = conf_take_word(&line);
    struct bytes flags = conf_take_word(&line);
    struct bytes primary = conf_take_word(&line);
    struct bytes ping = conf_take_word(&line);
    struct bytes pong = conf_take_word(&line);
    struct bytes epoch_text = conf_take_word(&line);
    struct bytes link_state = conf_take_word(&line);
    uint64_t epoch;
    unsigned bits = 0;
    struct line_facts facts = {0};
    struct node *node = find_or_create(bus, id);
    if (link_state.len == 0 || node == NULL) return false;
    if (!load_address(bus, node, address, &facts) || !load_flags(bus, node, flags, &bits))
        return false;
    node_add_flags(node, bits & ~(unsigned)(BUS_NODE_SUSPECTED | BUS_NODE_FAILED));
    if (!bytes_equal_text(primary, "-")) {
        struct node *named = find_or_create(bus, primary);
        if (named == NULL || named == node) return false;
        node_set_primary(node, named);
    }
    detector_restore(bus, node, bits, !bytes_equal_text(ping, "0"), !bytes_equal_text(pong, "0"));
    if (!number_parse_u64(epoch_text, &epoch)) return false;
    node_set_epoch(bus, node, node_is(node, BUS_NODE_REPLICA) ? 0 : epoch);
    return load_slots(bus, node, line);
}

/* Release 0.1.0 writes these for its own elections. */
static bool is_obsolete_var(struct bytes name) {
    return bytes_start_with(name, "announced") || bytes_start_with(name, "term") ||
           bytes_start_with(name, "taken") || bytes_equal_text(name, "handedOver") ||
           bytes_equal_text(name, "changed");
}

static void load_meeting(struct bus *bus, uint64_t id_hash) {
    for (uint32_t i = 1; i < bus->table->count; i++)
        bus->table->nodes[i]->is_awaited |= node_id_hash(&bus->table->nodes[i]->id) == id_hash;
}

static void load_settled(struct bus *bus, struct bytes id_text, uint64_t epoch) {
    struct node_id id;
    struct node *node = node_id_parse(id_text, &id) ? node_find(bus, &id) : NULL;
    if (node != NULL && epoch < node->config_epoch) node->settled_epoch = epoch;
}

static bool load_vars(struct bus *bus, struct bytes line) {
    for (struct bytes name = conf_take_word(&line); name.len > 0; name = conf_take_word(&line)) {
        struct bytes value = conf_take_word(&line);
        uint64_t number;
        if (value.len == 0 || !number_parse_u64(value, &number)) return false;
        if (bytes_equal_text(name, "currentEpoch"))
            bus->gossip->current_epoch = number;
        else if (bytes_equal_text(name, "lastVoteEpoch"))
            bus->elections->last_vote_epoch = number;
        else if (bytes_equal_text(name, "clusterId"))
            bus->gossip->cluster =
                (struct cluster_identity){.id = number, .is_agreed = number != 0};
        else if (bytes_equal_text(name, "dataOrigin"))
            bus->gossip->data.origin = number == DATA_OF_PRIMARY ? DATA_OF_PRIMARY
                                       : number == DATA_OF_SHARD ? DATA_OF_SHARD
                                                                 : DATA_OF_OTHERS;
        else if (bytes_equal_text(name, "outOfSync"))
            bus->gossip->data.out_of_sync_ms = number != 0; /* Before any answer. */
        else if (bytes_equal_text(name, "logGeneration"))
            bus->log.status.generation = number;
        else if (bytes_equal_text(name, "logEnded"))
            bus->log.status.ended = number;
        else if (bytes_equal_text(name, "logTerm"))
            bus->log.status.term = number;
        else if (bytes_equal_text(name, "proposedId"))
            bus->gossip->cluster.id = number;
        else if (bytes_equal_text(name, "forming"))
            bus->plan =
                (struct bootstrap_summary){.is_forming = true, .shares = number == FORMING_SHARES};
        else if (bytes_equal_text(name, "meeting"))
            load_meeting(bus, number);
        else if (bytes_start_with(name, SETTLED_VAR))
            load_settled(bus, bytes_from(name, strlen(SETTLED_VAR)), number);
        else if (!load_data_var(bus, name, number) && !is_obsolete_var(name))
            bus_log(bus, LOG_LEVEL_NOTICE, "Skipping unknown cluster config variable '%.*s'",
                    (int)name.len, (const char *)name.data);
    }
    return true;
}

/* Rules that hold whatever the file says: replicas are in their primary's shard, and no epoch is
 * above the current one. */
static void settle(struct bus *bus) {
    struct node *me = bus->myself;
    bus->gossip->has_old_ip = true;
    node_drop_flags(me, BUS_NODE_HANDSHAKE); /* Such nodes are not saved. */
    node_drop_flags(me, BUS_NODE_PRIMARY);
    if (!node_is(me, BUS_NODE_REPLICA)) {
        node_add_flags(me, BUS_NODE_PRIMARY);
        node_set_primary(me, NULL);
    }
    FOR_EACH_NODE (node, bus) {
        if (node->primary != NULL) node->shard_id = node_top_primary(node)->shard_id;
        if (node->config_epoch > bus->gossip->current_epoch)
            bus->gossip->current_epoch = node->config_epoch;
    }
    if (node_is(me, BUS_NODE_REPLICA) && node_slot_count(bus, me) > 0)
        slot_assign_all(bus, me, NULL);
}

/* Other servers write their own line anywhere. The bus needs it before any other, and as its first
 * node. NULL: there is none. */
static struct node *create_myself(struct bus *bus, struct bytes text) {
    while (text.len > 0) {
        struct bytes line = conf_take_line(&text);
        struct bytes id = conf_take_word(&line);
        (void)conf_take_word(&line); /* The address. */
        for (struct bytes flags = conf_take_word(&line); flags.len > 0;)
            if (bytes_equal_text(conf_take_until(&flags, ','), "myself"))
                return find_or_create(bus, id);
    }
    return NULL;
}

enum status nodes_conf_load(struct bus *bus, struct bytes text) {
    struct bytes line = BYTES_LITERAL("(no line is mine)");
    bus->myself = create_myself(bus, text);
    if (bus->myself == NULL) goto fail;
    while (text.len > 0) {
        line = conf_take_line(&text);
        struct bytes rest = line;
        struct bytes first = conf_take_word(&rest);
        if (first.len == 0) continue;
        bool is_fine =
            bytes_equal_text(first, "vars") ? load_vars(bus, rest) : load_node_line(bus, line);
        if (!is_fine) goto fail;
    }
    settle(bus);
    return STATUS_OK;

fail:
    bus_log(bus, LOG_LEVEL_WARNING, "Unrecoverable error: corrupted cluster config file \"%.*s\".",
            (int)(line.len < 400 ? line.len : 400), (const char *)line.data);
    return STATUS_BAD_FORMAT;
}

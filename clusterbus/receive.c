/* Handles a packet: who sent it, whether to accept it, and what its type asks for (specification
 * 1.4 to 1.7, 3.5, 3.6). */
#include <string.h>

#include "clusterbus/bus_internal.h"
#include "server/base/mem.h"

/* In a larger cluster two nodes seldom ping each other, and gossip needs long to reach all. */
#define SMALL_CLUSTER_MAX 30u

static bool needs_direct_news(const struct bus *bus, const struct node *node) {
    return bus->table->count > SMALL_CLUSTER_MAX && node_takes_lists(bus, node);
}

static uint64_t handshake_timeout_ms(const struct bus *bus) {
    return bus->config.node_timeout_ms > 1000 ? bus->config.node_timeout_ms : 1000;
}

/* What a header says about its sender's address. */
static const char *header_ip(const struct link *link, const struct wire_header *header) {
    const char *ip = address_clean(header->ip);
    return ip[0] != '\0' ? ip : link->peer_ip;
}

static bool take_address(struct bus *bus, struct node *node, const struct link *link,
                         const struct wire_header *header) {
    const char *ip = header_ip(link, header);
    if (node == bus->myself || ip[0] == '\0') return false;
    if (strcmp(node->ip, ip) == 0 && node->port == header->port &&
        node->other_port == header->other_port && node->bus_port == header->bus_port)
        return false;
    char copy[BUS_IP_CAP] = {0};
    memcpy(copy, ip, strnlen(ip, BUS_IP_CAP - 1));
    memcpy(node->ip, copy, BUS_IP_CAP);
    node->port = header->port;
    node->other_port = header->other_port;
    node->bus_port = header->bus_port;
    node_drop_flags(node, BUS_NODE_NOADDR);
    if (node->out_link != NULL && node->out_link != link) link_end(bus, node->out_link, false);
    node_changed(bus, node);
    bus_log(bus, LOG_LEVEL_NOTICE, "Address updated for node " ID_FORMAT ", now %s:%u",
            node->id.text, node->ip, node->port);
    if (node == bus->myself->primary) role_follow_again(bus, false);
    bus->wants_health_check = true;
    bus_save(bus);
    return true;
}

/* A node of Dunlin that does not know this one's kind yet leaves out how far epochs are settled. Its next
 * packets repeat them. */
static bool withholds_spans(const struct wire_header *header) {
    return header->message_flags[1] & WIRE_WITHHOLDS_IDS && header->message_flags[2] != 0;
}

static void note_config_epoch(struct bus *bus, struct node *sender,
                              const struct wire_header *header) {
    sender->lacks_settled_epochs = header->epoch_span == 0;
    if (!node_id_is_zero(&header->replica_of)) return;
    if (header->config_epoch > sender->config_epoch && !log_is_held(bus)) {
        claims_on_new_epoch(bus, sender, header);
        bus_save_durably(bus);
    }
    if (header->config_epoch == sender->config_epoch)
        epoch_learn(bus, sender, header->config_epoch, header->epoch_span);
}

/* Reads from every full header of a known sender: its abilities, its epochs, its offset. */
static void note_sender(struct bus *bus, struct node *sender, const struct wire_message *message) {
    const struct wire_header *header = &message->header;
    const uint16_t capabilities = BUS_NODE_LIGHT_PUBLISH | BUS_NODE_LIGHT_MODULE;
    sender->flags = (uint16_t)((sender->flags & ~capabilities) | (header->flags & capabilities));
    if (header->message_flags[0] & WIRE_HAS_EXTENSIONS) node_add_flags(sender, BUS_NODE_EXTENSIONS);
    sender->data_received_ms = bus->now_ms;
    agreement_note_header(bus, sender, header);
    census_note_header(bus, sender, header);

    current_epoch_raise(bus, header->current_epoch);
    bool claims_primary = node_id_is_zero(&header->replica_of);
    if (!withholds_spans(header)) note_config_epoch(bus, sender, header);
    sender->repl_offset = header->repl_offset;
    sender->claims_primary = claims_primary;
    sender->claims_ok = header->state == 0;
    if (header->type <= WIRE_MEET) data_status_note(bus, sender, message);
    if (claims_primary && header->state == 0) sender->gave_up_ms = 0; /* It serves again. */

    if (bus->elections->current.is_scheduled && !bus->elections->current.is_sent)
        bus->elections->wants_failover = true;
    struct manual_failover *manual = &bus->elections->manual;
    if (manual->end_ms != 0 && !i_am_primary(bus) && sender == bus->myself->primary &&
        (header->message_flags[0] & WIRE_PAUSED) && manual->asked_ms != 0 &&
        manual->offset == OFFSET_UNKNOWN) {
        manual->offset = header->repl_offset;
        bus->elections->wants_manual_failover = true;
        bus_log(bus, LOG_LEVEL_NOTICE,
                "Received replication offset for paused primary manual failover: %llu",
                (unsigned long long)manual->offset);
    }
    if (claims_primary) failover_observe_epoch(bus, sender, header->config_epoch);
}

static void note_cluster_id(struct bus *bus, struct node *sender,
                            const struct wire_header *header) {
    if (header->message_flags[1] & WIRE_WITHHOLDS_IDS) return;
    if (cluster_id_is_overruled(bus, header)) bootstrap_yield(bus);
    cluster_id_note(bus, sender, header);
}

/* ---- PING, PONG, MEET ---- */

static void learn_own_ip(struct bus *bus, const struct link *link, bool is_new) {
    if (bus->config.announce_ip[0] != '\0' || link->local_ip[0] == '\0') return;
    if (!is_new && bus->myself->ip[0] != '\0') return;
    bus->gossip->has_old_ip = false;
    myself_set_ip(bus, link->local_ip);
}

/* An unknown node sends a MEET. A forgotten one is accepted again when an operator has told it to
 * meet us: then the MEET is the first packet of a new link. Some servers also send a MEET by
 * themselves, on their old link, when no node connects to them any more. */
static void on_meet_of_stranger(struct bus *bus, struct link *link,
                                const struct wire_message *message) {
    const struct wire_header *header = &message->header;
    if (link->has_received && blacklist_has(bus, &header->sender)) return;
    const char *ip = header_ip(link, header);
    if (link->node == NULL && ip[0] != '\0' && header->bus_port != 0) {
        struct node *node =
            handshake_start(bus, ip, header->port, header->other_port, header->bus_port, 0);
        if (node != NULL) link_set_inbound(bus, link, node);
    }
    gossip_apply(bus, link->node, message);
}

/* A node that we have known for a while sends a MEET: it has lost our link. A new link gives it a
 * ping at once. */
static void on_meet_of_friend(struct bus *bus, struct node *sender, const struct link *link) {
    if (sender->out_link == NULL || sender->out_link == link) return;
    if (bus->now_ms - sender->created_ms <= handshake_timeout_ms(bus)) return;
    if (bus->now_ms - sender->out_link->created_ms <= handshake_timeout_ms(bus)) return;
    link_end(bus, sender->out_link, false);
}

/* The temporary node is removed. */
static void end_handshake(struct bus *bus, struct node *node, enum bus_result result) {
    seeds_answered(bus, node);
    handshake_report(bus, node, result);
    if (node_is(node, BUS_NODE_HANDSHAKE)) node_delete(bus, node);
}

/* The first answer on a link that we opened to meet a node. False: the link's node is gone. */
static bool finish_handshake(struct bus *bus, struct link *link, struct node *known,
                             const struct wire_header *header) {
    struct node *node = link->node;
    if (known != NULL || !node_id_is_valid(&header->sender)) {
        bus_log(bus, LOG_LEVEL_VERBOSE, "Handshake: we already know node " ID_FORMAT,
                header->sender.text);
        if (known != NULL && known != bus->myself) take_address(bus, known, link, header);
        end_handshake(bus, node, BUS_OK);
        bus_save(bus);
        return false;
    }
    if (node->is_probe && !bootstrap_wants(bus, header)) {
        end_handshake(bus, node, BUS_OK);
        return false;
    }
    if (node->is_probe) { /* It was only asked who it is, at its bus port. */
        node->port = header->port;
        node->other_port = header->other_port;
        node_add_flags(node, BUS_NODE_MEET);
        message_send_gossip(bus, link, WIRE_MEET);
    }
    node->is_probe = false;
    node_drop_flags(node, BUS_NODE_HANDSHAKE);
    node_add_flags(node, header->flags & (BUS_NODE_PRIMARY | BUS_NODE_REPLICA));
    if (node_is(node, BUS_NODE_PRIMARY)) node_drop_flags(node, BUS_NODE_REPLICA);
    node->created_ms = node->met_ms = bus->now_ms;
    node_rename(bus, node, &header->sender);
    blacklist_remove(bus, &node->id); /* Otherwise we would tell the others to forget it. */
    end_handshake(bus, node, BUS_OK);
    note_cluster_id(bus, node, header);
    agreement_note_header(bus, node, header);
    census_note_header(bus, node, header);
    /* A spare meets every node that its seeds name, and each would introduce it. */
    if (needs_direct_news(bus, node) && !bus->gossip->plan.is_spare &&
        !(node->own_flags & WIRE_IS_SPARE))
        message_add_newcomer(bus, node);
    bus_log(bus, LOG_LEVEL_NOTICE, "Handshake with node " ID_FORMAT " completed.", node->id.text);
    bus_save_durably(bus);                     /* The other side will not send it again. */
    message_send_gossip(bus, link, WIRE_PONG); /* Shows that this half is complete: knows_me. */
    return true;
}

/* A different node answers at this address. */
static void on_other_identity(struct bus *bus, struct link *link) {
    struct node *node = link->node;
    bus_log(bus, LOG_LEVEL_NOTICE, "Node " ID_FORMAT " is no longer at %s:%u", node->id.text,
            node->ip, node->bus_port);
    node_add_flags(node, BUS_NODE_NOADDR);
    memset(node->ip, 0, BUS_IP_CAP);
    node->port = node->other_port = node->bus_port = 0;
    node_changed(bus, node);
    link_end(bus, link, false);
    bus_save(bus);
}

/* A member without slots has joined another cluster, so it is forgotten here. */
static void on_defector(struct bus *bus, struct node *node) {
    if (node->log.is_member) {
        if (!bus->log.is_busy) bus_command_self(bus, BUS_COMMAND_FORGET, node);
        return;
    }
    bus_log(bus, LOG_LEVEL_NOTICE, "Node " ID_FORMAT " has joined another cluster", node->id.text);
    blacklist_add(bus, &node->id, bus->config.blacklist_ttl_ms);
    node_delete(bus, node);
    bus_save(bus);
}

/* The packet is not of this cluster, so it changes nothing but what we know of its address. */
static void turn_away(struct bus *bus, struct link *link, const struct node *sender,
                      const struct wire_header *header, enum bus_result why) {
    struct node *node = link->node;
    bool is_answer = link->is_outbound && header->type == WIRE_PONG;
    bool is_meeting = is_answer && node_is(node, BUS_NODE_HANDSHAKE);
    if (header->type == WIRE_MEET || (is_meeting && node_is(node, BUS_NODE_MEET)))
        cluster_id_log(bus, why, header, header_ip(link, header));
    if (header->type == WIRE_PING || header->type == WIRE_MEET)
        cluster_id_send_rejection(bus, link, header);
    if (!is_answer) return;
    if (is_meeting)
        end_handshake(bus, node, why);
    else if (sender == node && node_slot_count(bus, node) == 0 && node != bus->myself->primary)
        on_defector(bus, node);
    else
        on_other_identity(bus, link);
}

/* The member keeps its place until the lists agree again. It is suspected at once: if this node has the
 * wrong list, it must not take writes until the node timeout. */
static void on_other_databases(struct bus *bus, const struct link *link, struct node *sender,
                               const struct wire_header *header) {
    if (header->type == WIRE_PING)
        cluster_id_log(bus, BUS_MEET_OTHER_DATABASES, header, header_ip(link, header));
    if (sender != bus->myself) failure_suspect(bus, sender);
}

static void on_pong(struct bus *bus, struct node *node) {
    node->pong_received_ms = bus->now_ms;
    bus->answered_ping_ms = node->ping_sent_ms;
    if (node->ping_sent_ms != 0) node->answered_ms = node->ping_sent_ms;
    node->ping_sent_ms = 0;
    if (bus->gossip->health.is_new_primary && node->member == bus->gossip->health.awaited)
        bus->wants_health_check = true;
    if (node_is(node, BUS_NODE_SUSPECTED)) {
        node_drop_flags(node, BUS_NODE_SUSPECTED);
        node_changed(bus, node);
        bus->wants_health_check = true;
        bus_save(bus);
    } else if (node_is(node, BUS_NODE_FAILED)) {
        failure_clear_if_possible(bus, node);
    }
}

/* What a primary's claims mean depends on its shard; a replica's shard is its primary's. */
static void on_claims(struct bus *bus, struct node *sender, const struct wire_message *message) {
    bool is_primary = node_id_is_zero(&message->header.replica_of);
    if (is_primary) gossip_apply_shard(bus, sender, message);
    claims_on_gossip(bus, sender, message);
    if (!is_primary) gossip_apply_shard(bus, sender, message);
}

static void answer_ping(struct bus *bus, struct link *link, const struct wire_header *header) {
    if (header->message_flags[1] & WIRE_IS_BRIEF)
        message_send_brief(bus, link, WIRE_PONG);
    else
        message_send_gossip(bus, link, WIRE_PONG);
}

static void on_gossip_message(struct bus *bus, struct link *link, struct node *sender,
                              const struct wire_message *message) {
    const struct wire_header *header = &message->header;
    if (header->type != WIRE_PONG) {
        /* The address in nodes.conf is the one of before the start. */
        learn_own_ip(bus, link,
                     header->type == WIRE_MEET || (sender != NULL && bus->gossip->has_old_ip));
        if (header->type == WIRE_MEET) {
            if (sender == NULL)
                on_meet_of_stranger(bus, link, message);
            else
                on_meet_of_friend(bus, sender, link);
            if (link->is_closed) return; /* The link's node has moved, as the gossip says. */
        }
        if (sender != NULL && !log_is_held(bus)) claims_name_successor(bus, link, sender, header);
        answer_ping(bus, link, header);
    }
    if (sender != NULL) node_drop_flags(sender, BUS_NODE_MEET);

    if (link->is_outbound) {
        if (node_is(link->node, BUS_NODE_HANDSHAKE)) {
            if (!finish_handshake(bus, link, sender, header)) return;
        } else if (!node_id_equal(&link->node->id, &header->sender)) {
            on_other_identity(bus, link);
            /* Nodes have exchanged their addresses. */
            if (sender != NULL && !node_is_connected(sender))
                take_address(bus, sender, link, header);
            return;
        }
    }

    if (sender != NULL) {
        sender->flags = (uint16_t)((sender->flags & ~BUS_NODE_NOFAILOVER) |
                                   (header->flags & BUS_NODE_NOFAILOVER));
        if (header->type == WIRE_PING && !node_is(sender, BUS_NODE_HANDSHAKE) &&
            sender->out_link != link)
            take_address(bus, sender, link, header);
    }
    if (link->is_outbound && header->type == WIRE_PONG) {
        on_pong(bus, link->node);
        if (header->epoch_span != 0) link->node->answered_epoch = header->current_epoch;
    }
    if (sender == NULL || sender == bus->myself) return;
    agreement_note_status(bus, sender, message);
    if (!log_is_held(bus)) on_claims(bus, sender, message);
    gossip_apply(bus, sender, message);
    forget_listed_nodes(bus, sender, message);
    gossip_apply_extensions(bus, sender, message);
    if (log_is_held(bus)) {
        sender->has_shard_id = true;
        return;
    }
    open_slots_take(bus, sender, message);
    bootstrap_take_slots(bus, sender, header);
}

/* See cluster_id_differs. */
static void on_unsettled_member(struct bus *bus, struct link *link, struct node *sender,
                                uint16_t type) {
    if (link->node == NULL) link_set_inbound(bus, link, sender);
    sender->data_received_ms = bus->now_ms;
    if (type == WIRE_PING || type == WIRE_MEET) message_send_gossip(bus, link, WIRE_PONG);
    if (type == WIRE_PONG && link == sender->out_link) on_pong(bus, sender);
}

/* ---- All types ---- */

/* A replica that stood still believes refusals that are long over. And a node that was elected a
 * moment ago has just shown that it lives. */
static bool is_late_news(const struct bus *bus, const struct node *sender,
                         const struct node *node) {
    uint64_t half_ms = bus->config.node_timeout_ms / 2;
    bool is_doubtful =
        !failure_may_report(bus, sender) || bus->now_ms - node->log.elected_ms < half_ms;
    return sender != node && is_doubtful && node_is_voting(bus, node) && node->in_link != NULL &&
           bus->now_ms - node->data_received_ms < half_ms;
}

static void on_fail(struct bus *bus, const struct node *sender, struct node *node) {
    /* The news that a restarted primary serves can overtake its FAIL on the other link. */
    if (node == sender && node->has_data_status && !(node->data.flags & WIRE_DATA_IS_UNDECIDED))
        return;
    if (node == sender) node->gave_up_ms = bus->now_ms;
    if (node == NULL || node == bus->myself || node_is(node, BUS_NODE_FAILED)) return;
    if (is_late_news(bus, sender, node)) return;
    bus_log(bus, LOG_LEVEL_NOTICE, "FAIL message received from " ID_FORMAT " about " ID_FORMAT,
            sender->id.text, node->id.text);
    failure_set(bus, node);
}

/* Specification 4.7. */
static void on_news(struct bus *bus, const struct wire_message *message) {
    struct node *sender = node_find(bus, &message->header.sender);
    if (sender == NULL || sender->dialect != DIALECT_LISTS || !bus->config.speaks_lists) return;
    struct bytes cursor = message->extensions;
    struct wire_extension news;
    while (wire_extension_next(&cursor, &news)) {
        struct node *node;
        if (news.type == WIRE_EXTENSION_SUSPECTS) {
            /* Or each node would keep a report of each winner about each failed primary. */
            while ((node = news_list_next(bus, &news.data)) != NULL)
                if (!node_is(node, BUS_NODE_FAILED)) failure_add_report(bus, node, sender, false);
        } else if (news.type == WIRE_EXTENSION_FAILED) {
            while ((node = news_list_next(bus, &news.data)) != NULL)
                on_fail(bus, sender, node);
        } else {
            reservation_on_news(bus, sender, &news);
        }
    }
}

static void on_publish(struct bus *bus, const struct wire_message *message) {
    struct bus_effect *effect = effects_add(bus->out, BUS_EFFECT_DELIVER);
    effect->channel = message->publish.channel;
    effect->message = message->publish.message;
    effect->is_shard = message->header.type == WIRE_PUBLISH_SHARD;
}

/* The role of a replica that asks for something may have changed a moment ago. */
static void note_role(struct bus *bus, struct node *sender, const struct wire_header *header) {
    if (!node_id_is_zero(&header->replica_of) && !log_is_held(bus))
        claims_on_role(bus, sender, header);
}

static void dispatch(struct bus *bus, struct link *link, struct node *sender,
                     const struct wire_message *message) {
    switch (message->header.type) {
    case WIRE_PING:
    case WIRE_PONG:
    case WIRE_MEET:
        on_gossip_message(bus, link, sender, message);
        if (!link->is_closed) on_news(bus, message);
        return;
    default:
        break;
    }
    if (sender == NULL || sender == bus->myself) return;
    switch (message->header.type) {
    case WIRE_FAIL:
        on_fail(bus, sender, node_find(bus, &message->failed));
        break;
    case WIRE_PUBLISH:
    case WIRE_PUBLISH_SHARD:
        on_publish(bus, message);
        break;
    case WIRE_VOTE_REQUEST:
        note_role(bus, sender, &message->header);
        if (!log_is_held(bus)) failover_on_vote_request(bus, sender, message);
        break;
    case WIRE_VOTE:
        failover_on_vote(bus, sender, message);
        break;
    case WIRE_MFSTART:
        note_role(bus, sender, &message->header);
        manual_failover_on_request(bus, link, sender);
        break;
    case WIRE_UPDATE:
        if (log_is_held(bus) || withholds_spans(&message->header)) break;
        claims_on_update(bus, sender, message);
        break;
    case WIRE_LOG:
        /* It names no sender, so an address that we dialled must have answered as that node. */
        if (!link->is_outbound || link->has_received) agreement_receive(bus, sender, message->log);
        break;
    default:
        break; /* MODULE: there are no modules here. */
    }
}

static void receive_light(struct bus *bus, struct link *link, const struct wire_message *message) {
    struct node *sender = link->node;
    if (sender == NULL || node_is(sender, BUS_NODE_HANDSHAKE)) {
        /* A leader also writes to members that have yet to hear of it. */
        if (message->header.type != WIRE_LOG) link_end(bus, link, false);
        return;
    }
    sender->data_received_ms = bus->now_ms;
    dispatch(bus, link, sender, message);
}

/* During its handshake a node sends one packet on its link. It sends more only to a member. */
static bool knows_me(const struct link *link) {
    return !link->is_outbound && link->has_received;
}

/* A link's first packet lacks the cluster's id while the peer may be another server. Between Dunlin's
 * nodes that packet and its answer only show their kind, and the greeting is repeated. */
static bool finds_out_kind(struct bus *bus, struct link *link, const struct wire_header *header) {
    link->peer_is_dunlin = header->message_flags[2] != 0;
    if (header->message_flags[0] & WIRE_HAS_EXTENSIONS) link->peer_has_extensions = true;
    if (!link->peer_is_dunlin || header->type > WIRE_MEET) return false;
    if (link->is_outbound && link->has_withheld_ids && !link->has_received) {
        link->has_withheld_ids = false;
        link_send_first_ping(bus, link);
        return true;
    }
    if (!(header->message_flags[1] & WIRE_WITHHOLDS_IDS)) return false;
    if (header->type != WIRE_PONG) answer_ping(bus, link, header);
    return true;
}

/* A member has dialled. It may not have known this node when that greeted it, and the log's messages
 * count only on a link that has named its sender. */
static void identify_link(struct bus *bus, struct link *link, struct node *sender) {
    link_set_inbound(bus, link, sender);
    if (bus->log.is_needed && !link->has_received &&
        sender->created_ms != bus->myself->created_ms && node_is_connected(sender) &&
        needs_direct_news(bus, sender))
        message_send_brief(bus, sender->out_link, WIRE_PONG);
}

static void receive_unpacked(struct bus *bus, struct link *link, struct bytes packet,
                             size_t len_on_wire) {
    bool is_light;
    uint16_t type = wire_peek_type(packet, &is_light);
    if (is_light && !wire_type_has_light_form(type)) return;
    if (type < BUS_MESSAGE_TYPE_COUNT) {
        bus->gossip->traffic.received[type]++;
        bus->gossip->traffic.received_bytes[type] += len_on_wire;
    }
    struct wire_message message;
    if (wire_decode(packet, &message) != STATUS_OK) {
        bus_log(bus, LOG_LEVEL_WARNING, "Ignored a malformed packet of type %u and %zu bytes", type,
                packet.len);
        return;
    }
    if (is_light) {
        receive_light(bus, link, &message);
        return;
    }

    /* The id in the header decides, even if the link belonged to another node: what a node sends
     * under a new id must not count for its old one. A temporary id belongs to no node. */
    struct node *sender = node_find(bus, &message.header.sender);
    if (sender != NULL && node_is(sender, BUS_NODE_HANDSHAKE)) sender = NULL;
    if (finds_out_kind(bus, link, &message.header)) return;
    enum bus_result why = cluster_id_check(bus, sender, &message.header);
    if (why == BUS_MEET_OTHER_DATABASES && sender != NULL) {
        on_other_databases(bus, link, sender, &message.header);
        return;
    }
    if (why != BUS_OK) {
        turn_away(bus, link, sender, &message.header, why);
        return;
    }
    if (sender != NULL && sender != bus->myself && cluster_id_differs(bus, &message.header)) {
        on_unsettled_member(bus, link, sender, type);
        return;
    }
    link->peer_speaks_log = (message.header.message_flags[1] & WIRE_SPEAKS_LOG) != 0;
    if (sender != NULL && sender != bus->myself) {
        note_sender(bus, sender, &message);
        note_cluster_id(bus, sender, &message.header);
        if (link->node == NULL && !link->is_closed) identify_link(bus, link, sender);
    }
    if (knows_me(link) && link->node != NULL && link->node->is_awaited) {
        link->node->is_awaited = false;
        bus_save_durably(bus); /* Or a restart would undo a later FORGET. */
    }
    dispatch(bus, link, sender, &message);
    link->has_received = true; /* Closed links are freed when the step ends. */
}

void receive_packet(struct bus *bus, struct link *link, struct bytes packet) {
    size_t len;
    bus->answered_ping_ms = 0;
    link->received_ms = bus->now_ms;
    if (bus_frame_length(packet, &len) != STATUS_OK || len != packet.len) {
        link_end(bus, link, false);
        return;
    }
    if (!wire_is_packed(packet)) {
        receive_unpacked(bus, link, packet, len);
        return;
    }
    uint8_t *whole = mem_alloc(len + BUS_SLOT_BYTES);
    size_t whole_len = wire_unpack(packet, whole);
    if (whole_len > 0)
        receive_unpacked(bus, link, bytes_of(whole, whole_len), len);
    else
        bus_log(bus, LOG_LEVEL_WARNING, "Ignored a packet of %zu bytes with malformed slots", len);
    mem_free(whole);
}

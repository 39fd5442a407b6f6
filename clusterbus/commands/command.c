/* Specification 8.8, 8.11 and 8.12. With a metadata log most commands are only checked here: see
 * agreement/requests.c. */
#include "clusterbus/commands/command.h"

#include <arpa/inet.h>
#include <string.h>

#define BUS_PORT_OFFSET 10000

/* The node that a command names, or NULL. */
static struct node *find_named(const struct bus *bus, const struct bus_command *command) {
    struct node_id id;
    if (!node_id_parse(command->node, &id)) return NULL;
    struct node *node = node_find(bus, &id);
    return node != NULL && !node_is(node, BUS_NODE_HANDSHAKE) ? node : NULL;
}

static bool is_port(int64_t port) {
    return port > 0 && port <= UINT16_MAX;
}

/* Writes the address in its canonical form. Returns false if the text is not an address. */
static bool normalise_ip(struct bytes text, char *out) {
    uint8_t parsed[16];
    if (text.len == 0 || text.len >= BUS_IP_CAP || memchr(text.data, 0, text.len) != NULL)
        return false;
    bytes_to_text(text, out, BUS_IP_CAP);
    for (int i = 0; i < 2; i++) {
        int family = i == 0 ? AF_INET : AF_INET6;
        if (inet_pton(family, out, parsed) == 1)
            return inet_ntop(family, parsed, out, BUS_IP_CAP) != NULL;
    }
    return false;
}

static enum bus_result meet(struct bus *bus, const struct bus_command *command) {
    char ip[BUS_IP_CAP];
    int64_t bus_port = command->bus_port;
    /* Checks the port first, since port + 10000 could overflow. */
    if (is_port(command->port) && !command->has_bus_port)
        bus_port = command->port + BUS_PORT_OFFSET;
    if (!is_port(command->port) || !is_port(bus_port) || !normalise_ip(command->ip, ip)) {
        bus->out->result_args.argument =
            bytes_of_text(effects_format(bus->out, "%.*s:%lld", (int)command->ip.len,
                                         (const char *)command->ip.data, (long long)command->port));
        return BUS_BAD_ADDRESS;
    }
    handshake_start(bus, ip, (uint16_t)command->port, 0, (uint16_t)bus_port, BUS_NODE_MEET);
    return BUS_OK;
}

static enum bus_result forget(struct bus *bus, const struct bus_command *command) {
    struct node_id id;
    struct node *node = find_named(bus, command);
    if (node == NULL) {
        bool is_forgotten = node_id_parse(command->node, &id) && blacklist_has(bus, &id);
        return is_forgotten ? BUS_OK : BUS_UNKNOWN_NODE;
    }
    if (node == bus->myself) return BUS_FORGET_MYSELF;
    if (node == bus->myself->primary) return BUS_FORGET_PRIMARY;
    if (command->only_checks) return BUS_OK;
    id = node->id;
    blacklist_add(bus, &id, bus->config.blacklist_ttl_ms);
    node_delete(bus, node);
    bus_save_durably(bus);
    return BUS_OK;
}

static enum bus_result replicate(struct bus *bus, const struct bus_command *command) {
    struct node *me = bus->myself;
    struct node *node = find_named(bus, command);
    if (node == NULL) return BUS_UNKNOWN_NODE;
    if (node == me) return BUS_REPLICATE_MYSELF;
    if (node_is(node, BUS_NODE_REPLICA)) return BUS_REPLICATE_REPLICA;
    if (i_am_primary(bus) && (node_slot_count(bus, me) > 0 || key_count(bus) > 0))
        return BUS_REPLICATE_NOT_EMPTY;
    if (me->primary == node || command->only_checks) return BUS_OK;
    struct replicate_options options = {.closes_slots = true, .full_resync = true};
    role_become_replica(bus, node, options);
    message_broadcast_pong(bus, false);
    bus_save_durably(bus);
    return BUS_OK;
}

static enum bus_result replicate_no_one(struct bus *bus) {
    if (i_am_primary(bus)) return BUS_OK;
    effects_add(bus->out, BUS_EFFECT_FLUSH_DATASET);
    manual_failover_become_none(bus);
    role_become_primary(bus);
    myself_begin_shard(bus);
    node_changed(bus, bus->myself);
    message_broadcast_pong(bus, false);
    bus_save_durably(bus);
    return BUS_OK;
}

/* ---- Slots ---- */

/* By gossip, a node does not learn the slots of a shard that was dead when it joined, so an
 * operator can give them to it. With a log it knows the owner, which must not prevent that
 * procedure. */
static bool is_released(const struct bus *bus, uint16_t slot) {
    const struct node *owner = slot_owner(bus, slot);
    if (slot_bits_has(bus->released_slots, slot)) return true;
    return consensus_of(bus)->commits_topology && owner != NULL &&
           owner->created_ms > bus->myself->created_ms && node_packet_ms(owner) == 0 &&
           !node_has_candidate(owner) &&
           (node_state(owner) != NODE_ALIVE || node_shows(bus, owner, SIGN_REFUSAL));
}

/* Checks whether every slot of the ranges can be assigned, or unassigned. Records the first that
 * can't. */
static enum bus_result check_ranges(struct bus *bus, const struct bus_command *command,
                                    bool wants_assigned) {
    uint8_t seen[BUS_SLOT_BYTES] = {0};
    for (size_t i = 0; i < command->range_count; i++) {
        struct slot_range range = command->ranges[i];
        if (range.last >= BUS_SLOT_COUNT) return BUS_BAD_SLOT;
        bus->out->result_args.slots = range;
        if (range.first > range.last) return BUS_BAD_RANGE;
        for (uint32_t slot = range.first; slot <= range.last; slot++) {
            uint16_t number = (uint16_t)slot;
            bus->out->result_args.slots = (struct slot_range){number, number};
            bool is_assigned = slot_map_owner(bus->slots, number) != MEMBER_NONE;
            if (!wants_assigned && is_released(bus, number)) is_assigned = false;
            /* Tools send DELSLOTS to each node, and the later ones have applied its entry
             * already. */
            if (wants_assigned && consensus_of(bus)->commits_topology) is_assigned = true;
            if (is_assigned != wants_assigned)
                return wants_assigned ? BUS_SLOT_UNASSIGNED : BUS_SLOT_BUSY;
            if (slot_bits_has(seen, number)) return BUS_SLOT_REPEATED;
            slot_bits_add(seen, number);
        }
    }
    return BUS_OK;
}

static bool has_keys_in_ranges(const struct bus *bus, const struct bus_command *command) {
    for (size_t i = 0; i < command->range_count; i++)
        for (uint32_t slot = command->ranges[i].first; slot <= command->ranges[i].last; slot++)
            if (slot_key_count(bus, slot) > 0) return true;
    return false;
}

static enum bus_result change_ranges(struct bus *bus, const struct bus_command *command,
                                     bool is_adding) {
    enum bus_result result = check_ranges(bus, command, !is_adding);
    if (result != BUS_OK) return result;
    if (is_adding && !i_am_primary(bus)) return BUS_NOT_PRIMARY;
    bool adopts_keys = is_adding && has_keys_in_ranges(bus, command);
    if (adopts_keys) strays_announce(bus); /* This also precedes the log's entry. */
    if (command->only_checks) return BUS_OK;
    if (adopts_keys) slots_note_adoption(bus);
    for (size_t i = 0; i < command->range_count; i++)
        for (uint32_t slot = command->ranges[i].first; slot <= command->ranges[i].last; slot++) {
            if (is_adding && slot_map_importing(bus->slots, (uint16_t)slot) != MEMBER_NONE)
                slot_set_importing(bus, (uint16_t)slot, NULL);
            slot_assign(bus, (uint16_t)slot, is_adding ? bus->myself : NULL);
        }
    bus->wants_health_check = true;
    bus_save_durably(bus);
    if (is_adding)
        message_broadcast_pong(bus,
                               true); /* A replica takes over only the slots that it knows of. */
    return BUS_OK;
}

static enum bus_result flush_slots(struct bus *bus, const struct bus_command *command) {
    if (key_count(bus) > 0) return BUS_FLUSHSLOTS_NOT_EMPTY;
    if (command->only_checks) return BUS_OK;
    slot_assign_all(bus, bus->myself, NULL);
    bus->wants_health_check = true;
    bus_save_durably(bus);
    return BUS_OK;
}

static void take_newest_epoch(struct bus *bus, uint64_t least) {
    if (least > 0) current_epoch_raise(bus, least - 1);
    if (!epoch_bump(bus) && bus->myself->config_epoch < least) epoch_take(bus, least);
}

static enum bus_result take_slots(struct bus *bus, const struct bus_command *command) {
    if (!i_am_primary(bus)) return BUS_NOT_PRIMARY;
    for (size_t i = 0; i < command->range_count; i++)
        if (command->ranges[i].last >= BUS_SLOT_COUNT) return BUS_BAD_SLOT;
    for (size_t i = 0; i < command->range_count; i++)
        for (uint32_t slot = command->ranges[i].first; slot <= command->ranges[i].last; slot++) {
            if (slot_map_importing(bus->slots, (uint16_t)slot) != MEMBER_NONE)
                slot_set_importing(bus, (uint16_t)slot, NULL);
            if (slot_map_migrating(bus->slots, (uint16_t)slot) != MEMBER_NONE)
                slot_set_migrating(bus, (uint16_t)slot, NULL);
            slot_assign(bus, (uint16_t)slot, bus->myself);
        }
    take_newest_epoch(bus, command->epoch);
    INVARIANT(19, bus->myself->config_epoch >= command->epoch);
    bus_save_durably(bus);
    message_broadcast_pong(bus, false);
    return BUS_OK;
}

static enum bus_result set_slot_peer(struct bus *bus, const struct bus_command *command) {
    bool is_migrating = command->type == BUS_COMMAND_SETSLOT_MIGRATING;
    bool is_mine = slot_map_owner(bus->slots, command->slot) == my_primary(bus)->member;
    if (is_migrating && !is_mine) return BUS_SLOT_NOT_MINE;
    if (!is_migrating && is_mine) return BUS_SLOT_ALREADY_MINE;
    struct node *peer = find_named(bus, command);
    if (peer == NULL) return BUS_UNKNOWN_PEER;
    if (node_is(peer, BUS_NODE_REPLICA)) return BUS_TARGET_IS_REPLICA;
    if (peer == my_primary(bus) && !command->from_primary_link) return BUS_TARGET_IS_MYSELF;
    if (command->only_checks) return BUS_OK;
    if (is_migrating) {
        slot_set_migrating(bus, command->slot, peer);
    } else {
        slot_set_importing(bus, command->slot, peer);
        slots_note_import(bus, command->slot);
    }
    return BUS_OK;
}

static enum bus_result set_slot_node(struct bus *bus, const struct bus_command *command) {
    uint16_t slot = command->slot;
    struct node *me = bus->myself;
    struct node *served = my_primary(bus);
    struct node *target = find_named(bus, command);
    if (target == NULL) return BUS_UNKNOWN_NODE;
    if (node_is(target, BUS_NODE_REPLICA)) return BUS_TARGET_IS_REPLICA;
    struct node *owner = slot_owner(bus, slot);
    bool has_keys = slot_key_count(bus, slot) > 0;
    bool was_importing = slot_source(bus, slot) != NULL;
    if (owner == me && target != me && has_keys) return BUS_SLOT_HAS_KEYS;
    if (command->only_checks) return BUS_OK;

    if (!has_keys && slot_map_migrating(bus->slots, slot) != MEMBER_NONE)
        slot_set_migrating(bus, slot, NULL);
    if (target == me && owner != me && has_keys) slots_note_adoption(bus);
    const struct node *source = node_of_member(bus, slot_map_importing(bus->slots, slot));
    /* A replica's importing state follows its primary's packets, which may be late. */
    if (source == NULL && served != me && owner != served) source = owner;
    crossing_note_command(bus, slot, target == served ? source : NULL);
    slot_assign(bus, slot, target);
    /* Only a primary changes its role here. A replica keeps its link, because the primary waits for
     * its acknowledgement, and follows the new owner later. */
    if (owner == me && target != me && node_slot_count(bus, me) == 0 &&
        /* Keys of other shards' slots keep the node here. */
        bus->config.allow_replica_migration && key_count(bus) == 0) {
        bool same_shard = node_same_shard(target, me);
        struct replicate_options options = {.closes_slots = !same_shard,
                                            .full_resync = !same_shard};
        bus_log(bus, LOG_LEVEL_NOTICE,
                "My last slot has left. Reconfiguring myself as a replica of " ID_FORMAT,
                target->id.text);
        role_become_replica(bus, target, options);
    }
    if ((target == me || target == served) && was_importing) {
        slot_set_importing(bus, slot, NULL);
        if (target == me) {
            epoch_bump(bus);
            message_broadcast_pong(bus, false);
        }
    }
    return BUS_OK;
}

static enum bus_result set_slot(struct bus *bus, const struct bus_command *command) {
    bus->out->result_args.slots = (struct slot_range){command->slot, command->slot};
    if (command->slot >= BUS_SLOT_COUNT) return BUS_BAD_SLOT;
    if (!i_am_primary(bus) && (!command->from_primary_link || bus->myself->primary == NULL))
        return BUS_SETSLOT_REPLICA;
    enum bus_result result = BUS_OK;
    if (command->type == BUS_COMMAND_SETSLOT_NODE) {
        result = set_slot_node(bus, command);
    } else if (command->type == BUS_COMMAND_SETSLOT_STABLE) {
        if (command->only_checks) return BUS_OK;
        slot_set_migrating(bus, command->slot, NULL);
        slot_set_importing(bus, command->slot, NULL);
        slot_set_stray(bus, command->slot, false);
    } else {
        result = set_slot_peer(bus, command);
    }
    if (result != BUS_OK || command->only_checks) return result;
    bus->wants_health_check = true;
    /* A replica repeats what its primary has agreed to, so it need not wait for the disk. */
    effects_persist(bus->out, !command->from_primary_link);
    /* Replicas know of the open slot before keys move. */
    if (i_am_primary(bus)) message_broadcast_pong(bus, true);
    return BUS_OK;
}

/* ---- Epochs, reset ---- */

static enum bus_result set_config_epoch(struct bus *bus, const struct bus_command *command) {
    if (bus->table->count > 1) return BUS_EPOCH_NOT_ALONE;
    if (bus->myself->config_epoch != 0) return BUS_EPOCH_NOT_ZERO;
    node_set_epoch(bus, bus->myself, command->epoch);
    current_epoch_raise(bus, command->epoch);
    bus->wants_health_check = true;
    bus_save_durably(bus);
    return BUS_OK;
}

static enum bus_result bump_epoch(struct bus *bus) {
    bool is_bumped = epoch_bump(bus);
    /* Redis 7 gives no vote to a replica that knows an older epoch than it does. Also, a primary
     * that doesn't know this epoch may take the same one, and that collision can undo a later slot
     * move. */
    if (is_bumped && i_am_primary(bus)) message_broadcast_pong(bus, false);
    bus->out->result_args.epoch = bus->myself->config_epoch;
    return is_bumped ? BUS_OK_BUMPED : BUS_OK_STILL;
}

static enum bus_result reset(struct bus *bus, bool is_hard) {
    if (i_am_primary(bus) && key_count(bus) > 0) return BUS_RESET_NOT_EMPTY;
    if (!i_am_primary(bus)) effects_add(bus->out, BUS_EFFECT_FLUSH_DATASET);
    manual_failover_become_none(bus);
    role_become_primary(bus);
    slots_close_all(bus);
    for (uint32_t i = 0; i < bus->table->count; i++)
        slot_assign_all(bus, bus->table->nodes[i], NULL);
    while (bus->table->count > 1)
        node_delete(bus, bus->table->nodes[bus->table->count - 1]);
    bootstrap_leave(bus);
    myself_reset(bus, is_hard);
    if (is_hard) voter_reset(bus);
    bus->wants_health_check = true;
    bus_save_durably(bus);
    return BUS_OK;
}

/* These commands are refused while a restarted primary waits. Tools that move slots could take keys
 * of an old dump for current ones. And a node without slots stops waiting and synchronises its
 * replicas. RESET HARD is safe, because the replicas don't follow the new id. */
static bool changes_slots(enum bus_command_type type) {
    return type == BUS_COMMAND_ADDSLOTS || type == BUS_COMMAND_DELSLOTS ||
           type == BUS_COMMAND_SETSLOT_MIGRATING || type == BUS_COMMAND_SETSLOT_IMPORTING ||
           type == BUS_COMMAND_SETSLOT_STABLE || type == BUS_COMMAND_SETSLOT_NODE ||
           type == BUS_COMMAND_BUMPEPOCH || type == BUS_COMMAND_FLUSHSLOTS ||
           type == BUS_COMMAND_RESET_SOFT || type == BUS_COMMAND_TAKE_SLOTS;
}

enum bus_result command_run(struct bus *bus, const struct bus_command *command) {
    bus->out->result_args.argument = command->node;
    if (bus_awaits_successor(bus) && changes_slots(command->type)) return BUS_AWAITS_SUCCESSOR;
    switch (command->type) {
    case BUS_COMMAND_MEET:
        return meet(bus, command);
    case BUS_COMMAND_FORGET:
        return forget(bus, command);
    case BUS_COMMAND_REPLICATE:
        return replicate(bus, command);
    case BUS_COMMAND_REPLICATE_NO_ONE:
        return replicate_no_one(bus);
    case BUS_COMMAND_ADDSLOTS:
        return change_ranges(bus, command, true);
    case BUS_COMMAND_DELSLOTS:
        return change_ranges(bus, command, false);
    case BUS_COMMAND_FLUSHSLOTS:
        return flush_slots(bus, command);
    case BUS_COMMAND_SETSLOT_MIGRATING:
    case BUS_COMMAND_SETSLOT_IMPORTING:
    case BUS_COMMAND_SETSLOT_STABLE:
    case BUS_COMMAND_SETSLOT_NODE:
        return set_slot(bus, command);
    case BUS_COMMAND_SET_CONFIG_EPOCH:
        return set_config_epoch(bus, command);
    case BUS_COMMAND_BUMPEPOCH:
        return bump_epoch(bus);
    case BUS_COMMAND_FAILOVER:
    case BUS_COMMAND_FAILOVER_FORCE:
    case BUS_COMMAND_FAILOVER_TAKEOVER:
    case BUS_COMMAND_FAILOVER_UNATTENDED:
        return manual_failover_start(bus, command->type);
    case BUS_COMMAND_RESET_SOFT:
        return reset(bus, false);
    case BUS_COMMAND_RESET_HARD:
        return reset(bus, true);
    case BUS_COMMAND_STANDBY_EPOCH:
        gossip_raise_standby_epoch(bus, command->epoch);
        message_broadcast_pong(bus, false);
        return BUS_OK;
    case BUS_COMMAND_SAVECONFIG: /* The server syncs the file. No packet depends on that. */
        bus_save(bus);
        return BUS_OK;
    case BUS_COMMAND_TAKE_SLOTS:
        /* The replica is about to claim the slots that it knew of when this node paused. */
        return bus->elections->manual.replica != NULL ? BUS_FAILOVER_RUNS
                                                      : take_slots(bus, command);
    case BUS_COMMAND_BEGIN_MOVE:
        bus->out->result_args.epoch = 0;
        return bus->elections->manual.replica != NULL ? BUS_FAILOVER_RUNS : BUS_OK;
    case BUS_COMMAND_AWAIT_LOG: /* agreement/ handles these two. */
    case BUS_COMMAND_END_MOVE:
        break;
    case BUS_COMMAND_COMMIT_MOVE:
        bus->out->result_args.argument = BYTES_LITERAL("it has ended");
        return BUS_LOG_REFUSES;
    }
    return BUS_OK;
}

/* The queue of commands that wait for the log. They get their results in their order. */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

#define REQUESTS_MAX 1024u
#define TIMEOUT_MIN_MS 5000u
/* DELSLOTS in a transaction takes effect if no ADDSLOTS has followed within this time. */
#define OWN_RELEASE_MS 200u

static bool is_for_log(enum bus_command_type type) {
    return type != BUS_COMMAND_MEET && type != BUS_COMMAND_SET_CONFIG_EPOCH &&
           type != BUS_COMMAND_FAILOVER && type != BUS_COMMAND_FAILOVER_FORCE &&
           type != BUS_COMMAND_FAILOVER_UNATTENDED && type != BUS_COMMAND_RESET_SOFT &&
           type != BUS_COMMAND_RESET_HARD && type != BUS_COMMAND_SAVECONFIG &&
           type != BUS_COMMAND_END_MOVE && type != BUS_COMMAND_STANDBY_EPOCH;
}

static bool holds_log(const struct bus *bus, const struct node *node) {
    return node->log.reported.generation > bus->log.status.ended && !node_is_down(bus, node);
}

bool requests_use_log(const struct bus *bus) {
    if (log_is_held(bus) || !bus->config.speaks_log) return log_is_held(bus);
    FOR_EACH_OTHER_NODE (node, bus)
        if (holds_log(bus, node)) return true;
    return false;
}

/* The generation that has no leader; 0: there is a leader. Without one, a node that lacks the log
 * never gets it, so it relies on the reports of the nodes that hold it. */
static uint64_t leaderless_generation(const struct bus *bus) {
    if (log_is_held(bus)) return log_has_leader(bus) ? 0 : bus->log.status.generation;
    uint64_t generation = 0;
    FOR_EACH_OTHER_NODE (node, bus) {
        if (!holds_log(bus, node)) continue;
        if (node->log.reported.flags & WIRE_LOG_HAS_LEADER) return 0;
        generation = later_of(generation, node->log.reported.generation);
    }
    return generation < CODEC_COUNTER_MAX ? generation : 0;
}

/* Slots out of range are left out: the command's checks refuse them. */
static struct slot_set slots_of(const struct bus_command *command) {
    struct slot_set slots = {0};
    if (command->range_count == 0 && command->slot < BUS_SLOT_COUNT)
        slot_set_add(&slots, command->slot);
    for (size_t i = 0; i < command->range_count; i++)
        for (uint32_t slot = command->ranges[i].first;
             slot <= command->ranges[i].last && slot < BUS_SLOT_COUNT; slot++)
            slot_set_add(&slots, slot);
    return slots;
}

/* The command's ranges and text follow the request in one block. */
static struct request *request_create(struct bus *bus, const struct bus_command *command) {
    size_t range_bytes = command->range_count * sizeof(*command->ranges);
    struct request *request = mem_alloc(sizeof(*request) + range_bytes + command->node.len);
    struct slot_range *ranges = (struct slot_range *)(request + 1);
    uint8_t *text = (uint8_t *)ranges + range_bytes;
    *request = (struct request){.command = *command,
                                .slots = slots_of(command),
                                .since_ms = bus->now_ms,
                                .had_primary = !node_is_down(bus, bus->myself->primary),
                                .step = bus->agreement->step_count};
    if (range_bytes > 0) memcpy(ranges, command->ranges, range_bytes);
    if (command->node.len > 0) memcpy(text, command->node.data, command->node.len);
    request->command.ranges = ranges;
    request->command.node = bytes_of(text, command->node.len);
    if (!node_id_parse(command->node, &request->node))
        rng_hex(bus->rng, request->node.text, NODE_ID_LENGTH);
    return request;
}

static bool is_suspected_or_failed(const struct node *node) {
    return node != NULL && node_state(node) != NODE_ALIVE;
}

/* Whether the command declares a silent node permanently lost. A slow election is no reason for
 * that. */
static bool gives_node_up(const struct bus *bus, const struct request *request) {
    enum bus_command_type type = request->command.type;
    if (!log_is_held(bus)) return type == BUS_COMMAND_FAILOVER_TAKEOVER && !i_am_primary(bus);
    if (type == BUS_COMMAND_FAILOVER_TAKEOVER || request->ticket == 0) return request->ticket != 0;
    if (watched_ms(bus, bus->agreement->log.leaderless_ms) < bus->config.node_timeout_ms)
        return false;
    if (type == BUS_COMMAND_FORGET) return is_suspected_or_failed(node_find(bus, &request->node));
    /* SETSLOT NODE does not count: a tool that moves slots sends it to a minority, too. */
    if (type != BUS_COMMAND_ADDSLOTS) return false;
    SLOT_SET_FOR_EACH (slot, &request->slots) {
        if (is_suspected_or_failed(slot_owner(bus, slot))) return true;
    }
    return false;
}

/* A replica that has restarted may have won an election in the last entries of a log that has
 * ended. If it left its shard before it learned that, its slots would have no owner, and the other
 * nodes of the shard would follow it. So it waits until its primary, without a log, reports that it
 * still leads. */
static bool may_have_missed_election(const struct bus *bus, const struct bus_command *command) {
    const struct node *primary = bus->myself->primary;
    bool leaves =
        command->type == BUS_COMMAND_REPLICATE || command->type == BUS_COMMAND_REPLICATE_NO_ONE;
    return leaves && bus->log.status.ended != 0 && bus->facts.stream_number == 0 &&
           primary != NULL && node_slot_count(bus, primary) > 0 &&
           !is_suspected_or_failed(primary) &&
           (!primary->claims_primary || primary->log.reported.generation != 0);
}

/* A replica migrates automatically only if enough others have the confirmed writes. */
static bool must_stay(const struct bus *bus, const struct request *request) {
    if (request->ticket != 0 || request->command.type != BUS_COMMAND_REPLICATE ||
        request->is_proposed || i_am_primary(bus) || !my_shard(bus)->is_confirming)
        return false;
    uint32_t others = 0;
    FOR_EACH_SHARD_PEER (peer, bus) {
        others += peer->standing == TOPOLOGY_IN_SYNC &&
                  !node_id_equal(&peer->id, &my_shard(bus)->primary);
    }
    return others < later_of(bus->facts.acks_wanted, 1);
}

static enum bus_result time_out(struct bus *bus, const struct request *request) {
    uint64_t waited_ms = watched_ms(bus, request->since_ms);
    uint64_t limit_ms = later_of(bus->config.node_timeout_ms, TIMEOUT_MIN_MS);
    if (request->awaits_replicas && request->command.timeout_ms != 0)
        limit_ms = request->command.timeout_ms;
    if (waited_ms < limit_ms) return BUS_PENDING;
    if (request->awaits_replicas) return BUS_NOT_ENOUGH_REPLICAS;
    if (request->verdict == TOPOLOGY_VALID) return BUS_NO_MAJORITY;
    bus->out->result_args.argument = bytes_of_text(topology_verdict_text(request->verdict));
    return BUS_LOG_REFUSES;
}

static enum bus_result decide(struct bus *bus, struct request *request) {
    struct agreement *agreement = bus->agreement;
    bus->out->result_args = (struct bus_result_args){.argument = request->command.node};
    if (!requests_use_log(bus))
        return may_have_missed_election(bus, &request->command)
                   ? time_out(bus, request)
                   : command_run(bus, &request->command);
    if (is_current(bus) && !agreement->log.is_changed && !must_stay(bus, request)) {
        enum bus_result result = request_advance(bus, request);
        if (result != BUS_PENDING) return result;
    }
    uint64_t generation = leaderless_generation(bus);
    /* A leader that has given its vote away is replaced within this time. */
    bool is_electing = watched_ms(bus, agreement->log.leaderless_ms) < log_election_ms(bus);
    if (generation == 0 || is_electing || !gives_node_up(bus, request) ||
        watched_ms(bus, request->since_ms) < 2 * (uint64_t)log_election_ms(bus))
        return time_out(bus, request);
    ending_force(bus, generation);
    if (request->command.type == BUS_COMMAND_FAILOVER_TAKEOVER && i_am_primary(bus)) return BUS_OK;
    return command_run(bus, &request->command);
}

enum bus_result requests_submit(struct bus *bus, const struct bus_command *command, bool is_own) {
    struct agreement *agreement = bus->agreement;
    struct requests *requests = &agreement->requests;
    if (command->type == BUS_COMMAND_BEGIN_MOVE || command->type == BUS_COMMAND_END_MOVE) {
        struct slot_set slots = slots_of(command);
        slots_note_move(bus, &slots, command->type == BUS_COMMAND_BEGIN_MOVE);
    }
    if (!is_for_log(command->type) || command->only_checks ||
        (requests->first == NULL && !requests_use_log(bus) &&
         !may_have_missed_election(bus, command)))
        return command_run(bus, command);
    if (command->from_primary_link) return BUS_OK; /* The log has the same change. */
    if (requests->count == REQUESTS_MAX) return BUS_TOO_MANY_PENDING;

    struct request *request = request_create(bus, command);
    request->ticket = is_own ? 0 : ++requests->last_ticket;
    enum bus_result result = requests->first == NULL ? decide(bus, request) : BUS_PENDING;
    if (result != BUS_PENDING) {
        struct bytes *argument = &bus->out->result_args.argument;
        *argument = effects_copy_bytes(bus->out, *argument);
        agreement->wants_new_shard = false;
        mem_free(request);
        return result;
    }
    *(requests->first == NULL ? &requests->first : &requests->last->next) = request;
    requests->last = request;
    requests->count++;
    bus->log.is_busy = true;
    bus->out->result_args.ticket = request->ticket;
    return BUS_PENDING;
}

static void answer(struct bus *bus, const struct request *request, enum bus_result result) {
    struct bus_result_args args = bus->out->result_args;
    if (request->ticket == 0) return;
    args.argument = effects_copy_bytes(bus->out, args.argument);
    struct bus_effect *effect = effects_add(bus->out, BUS_EFFECT_ANSWER);
    effect->ticket = request->ticket;
    effect->answer = result;
    effect->answer_args = args;
}

static bool has_released_dead_slots(const struct bus *bus) {
    uint32_t slot = slot_bits_next(bus->released_slots, 0, true);
    return slot < BUS_SLOT_COUNT && is_suspected_or_failed(slot_owner(bus, slot));
}

/* Without a leader, DELSLOTS gives a silent owner up as FORGET does, and then acts as in Redis. */
static void free_dead_slots(struct bus *bus) {
    uint64_t leaderless_ms = bus->agreement->log.leaderless_ms;
    if (log_is_held(bus)) {
        if (log_has_leader(bus) || bus->agreement->requests.released_ms < leaderless_ms ||
            watched_ms(bus, leaderless_ms) < bus->config.node_timeout_ms)
            return;
        ending_force(bus, bus->log.status.generation);
    }
    for (uint16_t slot = 0; slot < BUS_SLOT_COUNT; slot++)
        if (slot_bits_has(bus->released_slots, slot) &&
            is_suspected_or_failed(slot_owner(bus, slot)))
            slot_assign(bus, slot, NULL);
    bus->wants_health_check = true;
    bus_save(bus);
}

/* See delete_slots in request_entries.c. */
static void end_release(struct bus *bus) {
    struct requests *requests = &bus->agreement->requests;
    if (requests->released_ms == 0 || bus->now_ms - requests->released_ms < OWN_RELEASE_MS) return;
    if (has_released_dead_slots(bus)) free_dead_slots(bus);
    uint8_t own[BUS_SLOT_BYTES];
    const uint8_t *owned = slot_map_bitmap_view(bus->slots, bus->myself->member);
    for (uint32_t i = 0; i < BUS_SLOT_BYTES; i++)
        own[i] = bus->released_slots[i] & owned[i];
    uint32_t first = slot_bits_next(own, 0, true);
    if (first < BUS_SLOT_COUNT) {
        struct slot_range range = {(uint16_t)first,
                                   (uint16_t)(slot_bits_next(own, first, false) - 1)};
        for (uint32_t slot = range.first; slot <= range.last; slot++)
            slot_set_released(bus, (uint16_t)slot, false);
        struct bus_command command = {
            .type = BUS_COMMAND_DELSLOTS, .ranges = &range, .range_count = 1};
        requests_submit(bus, &command, true);
    } else if (bus->now_ms - requests->released_ms > bus->config.blacklist_ttl_ms &&
               !has_released_dead_slots(bus)) {
        slots_clear_released(bus);
        requests->released_ms = 0;
    }
}

void requests_run(struct bus *bus) {
    struct requests *requests = &bus->agreement->requests;
    struct bus_result_args of_step = bus->out->result_args;
    while (requests->first != NULL && requests->first->step != bus->agreement->step_count) {
        struct request *request = requests->first;
        enum bus_result result = decide(bus, request);
        if (result == BUS_PENDING) break;
        answer(bus, request, result);
        requests->first = request->next;
        requests->count--;
        bus->agreement->wants_new_shard = false;
        mem_free(request);
    }
    if (bus->own_command.is_given) {
        struct own_command own = bus->own_command;
        struct bus_command command = {.type = own.type,
                                      .node = bytes_of(own.node.text, NODE_ID_LENGTH)};
        bus->own_command.is_given = false;
        requests_submit(bus, &command, true);
    }
    if (requests->first == NULL) end_release(bus);
    requests->wants_acks = requests->first != NULL && requests->first->awaits_replicas;
    bus->log.is_busy = requests->first != NULL;
    bus->out->result_args = of_step;
}

void requests_deinit(struct bus *bus) {
    struct requests *requests = &bus->agreement->requests;
    while (requests->first != NULL) {
        struct request *request = requests->first;
        requests->first = request->next;
        mem_free(request);
    }
}

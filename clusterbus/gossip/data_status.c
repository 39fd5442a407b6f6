/* What nodes tell each other about their data: docs/internals/whose-data-wins.md. */
#include "clusterbus/gossip/gossip.h"

bool bus_is_stop_unnoted(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    const struct own_data *data = &bus->gossip->data;
    return bus->facts.stopping_mono_ms != 0 && primary != NULL && node_answers(primary) &&
           my_primary_link(bus) == BUS_PRIMARY_LINKED &&
           primary->data.history.id == data->served.id && data->ended_id != data->served.id &&
           data->stored_offset < bus->facts.history.offset;
}

void data_note_history(struct bus *bus) {
    struct own_data *data = &bus->gossip->data;
    if (bus_is_stop_unnoted(bus)) message_ping_if_idle(bus, bus->myself->primary);
    bool is_fed =
        i_am_primary(bus) ? !bus_awaits_successor(bus) : my_primary_link(bus) == BUS_PRIMARY_LINKED;
    if (is_fed || bus->facts.stream_number > 0) data->is_leftover = data->is_from_log = false;
    if (!is_fed || data->served.id == bus->facts.history.id) return;
    data->served = bus->facts.history;
    data->stored_offset = 0;
    if (data->given_up_offset > data->served.offset) data->given_up_offset = data->served.offset;
    bus_save_durably(bus);
    if (i_am_primary(bus)) message_broadcast_pong(bus, true);
}

void data_note_indexes(struct bus *bus) {
    if (bus->gossip->data.lacks_indexes == bus->facts.lacks_indexes) return;
    bus->gossip->data.lacks_indexes = bus->facts.lacks_indexes;
    if (!i_am_primary(bus)) message_broadcast_pong(bus, false);
}

uint64_t bus_primary_offset(const struct bus *bus) {
    return bus->myself->primary != NULL ? bus->myself->primary->repl_offset : 0;
}

void data_note_failure(struct bus *bus, const struct node *node) {
    bool is_current = i_am_primary(bus) ? !bus_awaits_successor(bus) : bus->facts.stream_number > 0;
    if (!is_current || !node_is_in_my_shard(bus, node)) return;
    bus->gossip->data.given_up_offset =
        bus->log.is_confirming ? bus->facts.history.offset - bus->facts.idle_bytes : 0;
}

struct bus_history data_history(const struct bus *bus) {
    const struct own_data *data = &bus->gossip->data;
    if (data->origin == DATA_OF_OTHERS || data->is_leftover || bus->facts.data_are_incomplete)
        return (struct bus_history){0};
    /* An append-only file that names no offset has an unknown part of the last history. */
    if (data->is_from_log && bus->facts.history.offset == 0)
        return (struct bus_history){.id = data->served.id,
                                    .offset = data->log_offset > 0 ? data->log_offset : 1};
    return bus->facts.history;
}

static void describe_to_primary(const struct bus *bus, struct wire_data_status *out) {
    const struct own_data *data = &bus->gossip->data;
    if (my_primary_link(bus) != BUS_PRIMARY_LINKED && bus->host.key_count(bus->host.context) == 0)
        out->flags |= WIRE_DATA_IS_EMPTY;
    if (data->out_of_sync_ms != 0) out->flags |= WIRE_DATA_IS_OUT_OF_SYNC;
    if (bus_is_stop_unnoted(bus)) out->flags |= WIRE_DATA_IS_STOPPING;
    if (out->history.id == data->served.id) out->stored_offset = data->stored_offset;
    /* Pings are no continuation. */
    if (out->history.offset > bus->facts.idle_bytes) out->history.offset -= bus->facts.idle_bytes;
    /* The primary's own record of its stop is gone if its whole folder was restored. */
    if (out->history.id == data->ended_id) out->history = (struct bus_history){0};
}

bool data_status_for(const struct bus *bus, const struct node *to, struct wire_data_status *out) {
    const struct own_data *data = &bus->gossip->data;
    *out = (struct wire_data_status){
        .flags = data->awaits_successor ? WIRE_DATA_IS_UNDECIDED : 0,
        .priority = bus->config.replica_priority,
        .history = i_am_primary(bus) ? data->served : data_history(bus),
    };
    if (to == bus->myself->primary) describe_to_primary(bus, out);
    if (data->lacks_indexes) out->flags |= WIRE_DATA_LACKS_INDEXES;
    if (data->has_stopped) out->flags |= WIRE_DATA_HAS_STOPPED;
    if (data->awaits_successor && node_id_equal(&data->chosen, &to->id))
        out->flags |= WIRE_DATA_CHOOSES_YOU;
    return node_is_in_my_shard(bus, to) || out->flags != 0;
}

static void remember(struct bus *bus, uint64_t *field, uint64_t value) {
    if (*field != value) bus_save_durably(bus);
    *field = value;
}

/* Whichever of the two stops first, the replica can later tell an older copy of its primary's folder
 * from the folder after a crash. */
static void note_stop(struct bus *bus, const struct node *sender) {
    struct own_data *data = &bus->gossip->data;
    bool is_same_history = sender->data.history.id == data->served.id;
    if (sender->data.flags & WIRE_DATA_IS_STOPPING && is_same_history && i_am_primary(bus) &&
        bus->facts.history.id == data->served.id)
        remember(bus, &data->served.offset, bus->facts.history.offset);
    if (sender != bus->myself->primary) return;
    if (sender->data.flags & WIRE_DATA_HAS_STOPPED)
        remember(bus, &data->ended_id, sender->data.history.id);
    if (bus_is_stop_unnoted(bus) && sender->claims_primary)
        remember(bus, &data->stored_offset, sender->data.history.offset);
}

void data_status_note(struct bus *bus, struct node *sender, const struct wire_message *message) {
    bool was_undecided = sender->data.flags & WIRE_DATA_IS_UNDECIDED;
    sender->data = (struct wire_data_status){0};
    sender->has_data_status = wire_find_data_status(message, &sender->data);
    note_stop(bus, sender);
    /* A crash can come between the dump of a synchronisation and its note in nodes.conf. */
    if (sender == bus->myself->primary && bus->facts.stream_number == 0 &&
        bus->gossip->data.origin == DATA_OF_OTHERS && sender->data.history.id != 0 &&
        sender->data.history.id == bus->facts.history.id)
        role_set_data_origin(bus, DATA_OF_PRIMARY);
    if (!was_undecided || sender->data.flags & WIRE_DATA_IS_UNDECIDED || !sender->claims_primary)
        return;
    /* The primary serves, and no replica needs time for an election. */
    sender->gave_up_ms = sender->failed_ms = 0;
    failure_clear_if_possible(bus, sender);
}

/* Which history this node's data belongs to, and what it advertises about that (specification 10). */
#include "clusterbus/gossip/gossip.h"

void data_set_origin(struct bus *bus, enum data_origin origin) {
    if (bus->gossip->data.origin == origin) return;
    bus->gossip->data.origin = origin;
    bus_save_durably(bus);
}

void data_set_out_of_sync(struct bus *bus, bool is_out_of_sync) {
    bus->gossip->data.out_of_sync_ms = is_out_of_sync ? bus->now_ms : 0;
}

uint64_t my_offset(const struct bus *bus) {
    bool counts = bus->gossip->data.origin == DATA_OF_PRIMARY && !bus->facts.data_are_incomplete;
    return counts ? bus->facts.repl_offset : 0;
}

uint64_t my_advertised_offset(const struct bus *bus) {
    if (my_offset(bus) > 0 || i_am_primary(bus)) return my_offset(bus);
    bool has_keys =
        bus->facts.stream_number == 0 ? bus->gossip->data.has_loaded_keys : key_count(bus) > 0;
    return data_is_of_shard(bus) && (bus->facts.repl_offset > 0 || has_keys);
}

struct bus_history data_history(const struct bus *bus) {
    const struct own_data *data = &bus->gossip->data;
    if (!data_is_of_shard(bus) || data->is_from_stale_file) return (struct bus_history){0};
    /* An append-only file that names no offset has an unknown part of the last history. */
    if (data->is_from_aof && bus->facts.history.offset == 0)
        return (struct bus_history){.id = data->served.id, .offset = later_of(data->log_offset, 1)};
    return bus->facts.history;
}

/* ---- Start and stop ---- */

bool bus_note_no_data(struct bus *bus) {
    ASSERT(!bus->has_loaded);
    bool is_change = bus->table->count > 1 && bus->gossip->data.origin != DATA_OF_OTHERS;
    if (is_change) bus->gossip->data.origin = DATA_OF_OTHERS;
    return is_change;
}

void data_note_loaded(struct bus *bus, const struct bus_input *input, bool has_position) {
    struct own_data *data = &bus->gossip->data;
    data->has_loaded_keys = key_count(bus) > 0;
    data->is_from_stale_file = input->is_volatile;
    data->is_from_aof = input->loaded == BUS_LOADED_LOG;
    data->log_end = input->log_history;
    if (input->log_history.id == data->served.id) data->log_offset = input->log_history.offset;
    if (!has_position && data->log_offset == 0) return;
    /* A dump may be from several histories ago, which no other node remembers. But the history that
     * this node served last continues it, and offsets carry over from one history to the next. */
    uint64_t offset = has_position ? input->position.offset : data->log_offset;
    uint64_t idle_bytes = has_position && data->is_from_aof ? 0 : bus->facts.idle_bytes;
    data->loaded = data->served;
    data->loaded.offset = offset > idle_bytes ? offset - idle_bytes : 1;
}

void data_note_primary_start(struct bus *bus, bool is_lost, bool is_complete) {
    struct own_data *data = &bus->gossip->data;
    data_set_origin(bus, is_lost ? DATA_OF_OTHERS : DATA_OF_PRIMARY);
    /* The nodes.conf of another server or of an old release names no history. */
    if (data->served.id == 0 && !is_lost) data->served.id = bus->facts.history.parent_id;
    if (!is_complete) return;
    data->served = bus->facts.history; /* It holds even if this process ends before it serves. */
    bus_save_durably(bus);
}

void data_announce_stop(struct bus *bus) {
    bus->gossip->data.has_stopped = i_am_primary(bus) && !bus_awaits_successor(bus);
    message_broadcast_pong(bus, false);
}

bool bus_is_stop_unnoted(const struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    const struct own_data *data = &bus->gossip->data;
    return bus->facts.stopping_mono_ms != 0 && primary != NULL &&
           node_contact(bus, primary) <= CONTACT_SLOW &&
           my_primary_link(bus) == BUS_PRIMARY_LINKED &&
           primary->data.history.id == data->served.id && data->ended_id != data->served.id &&
           data->stored_offset < bus->facts.history.offset;
}

/* ---- Changes while the node runs ---- */

static void note_history(struct bus *bus) {
    struct own_data *data = &bus->gossip->data;
    if (bus_is_stop_unnoted(bus)) message_ping_if_idle(bus, bus->myself->primary);
    bool is_fed =
        i_am_primary(bus) ? !bus_awaits_successor(bus) : my_primary_link(bus) == BUS_PRIMARY_LINKED;
    if (is_fed || bus->facts.stream_number > 0)
        data->is_from_stale_file = data->is_from_aof = false;
    if (!is_fed || data->served.id == bus->facts.history.id) return;
    data->served = bus->facts.history;
    data->stored_offset = 0;
    if (data->given_up_offset > data->served.offset) data->given_up_offset = data->served.offset;
    bus_save_without_barrier(bus); /* Replication reveals the history anyway. */
    if (i_am_primary(bus)) message_broadcast_pong(bus, true);
}

void data_end_step(struct bus *bus) {
    if (bus->has_loaded) note_history(bus);
    uint64_t limitations = (bus->facts.lacks_indexes ? WIRE_DATA_LACKS_INDEXES : 0u) |
                           (bus->facts.refuses_writes ? WIRE_DATA_REFUSES_WRITES : 0u);
    if (bus->gossip->data.limitations == limitations) return;
    bus->gossip->data.limitations = limitations;
    if (!i_am_primary(bus)) message_broadcast_pong(bus, false);
}

void data_note_failure(struct bus *bus, const struct node *node) {
    bool is_current = i_am_primary(bus) ? !bus_awaits_successor(bus) : bus->facts.stream_number > 0;
    if (!is_current || !node_is_in_my_shard(bus, node)) return;
    bus->gossip->data.given_up_offset =
        bus->log.is_confirming ? bus->facts.history.offset - bus->facts.idle_bytes : 0;
}

/* ---- The extension of heartbeats ---- */

static void describe_to_primary(const struct bus *bus, struct wire_data_status *out) {
    const struct own_data *data = &bus->gossip->data;
    if (my_primary_link(bus) != BUS_PRIMARY_LINKED && key_count(bus) == 0)
        out->flags |= WIRE_DATA_IS_EMPTY;
    if (data->out_of_sync_ms != 0) out->flags |= WIRE_DATA_IS_OUT_OF_SYNC;
    if (bus_is_stop_unnoted(bus)) out->flags |= WIRE_DATA_IS_STOPPING;
    if (out->history.id == data->served.id) out->stored_offset = data->stored_offset;
    /* The pings at the end of the replication stream are not newer data. */
    if (out->history.offset > bus->facts.idle_bytes) out->history.offset -= bus->facts.idle_bytes;
    /* The primary's own record of its clean stop is lost if its whole directory was restored. */
    if (out->history.id == data->ended_id) out->history = (struct bus_history){0};
}

static uint64_t impairment_flags(const struct bus *bus, const struct node *to) {
    const struct cluster_health *health = &bus->gossip->health;
    uint64_t flags = 0;
    if (to->primary == bus->myself && bus->config.hands_over_when_late && !i_am_loaded(bus) &&
        bus->now_ms >= bus->election.keeps_role_until_ms)
        flags |= WIRE_DATA_MAY_HAND_OVER;
    if (node_is_voting(bus, bus->myself) && health->lacks_majority && health->has_served)
        flags |= WIRE_DATA_LACKS_MAJORITY;
    if (bus->gossip->full_size_ms != 0) flags |= WIRE_DATA_WANTS_FULL_SIZE;
    if (bus->election.doubts_primary && bus->now_ms < to->watched_until_ms)
        flags |= WIRE_DATA_DOUBTS_PRIMARY;
    if (to->data.flags & WIRE_DATA_DOUBTS_PRIMARY && to->primary != NULL &&
        to->primary != bus->myself)
        flags |= witness_report(bus, to->primary);
    return flags;
}

bool data_status_for(const struct bus *bus, const struct node *to, struct wire_data_status *out) {
    const struct own_data *data = &bus->gossip->data;
    *out = (struct wire_data_status){
        .flags = bus->election.is_undecided ? WIRE_DATA_IS_UNDECIDED : 0,
        .priority = bus->config.replica_priority,
        .history = i_am_primary(bus) ? data->served : data_history(bus),
    };
    if (to == bus->myself->primary) describe_to_primary(bus, out);
    out->flags |= data->limitations;
    if (data->has_stopped) out->flags |= WIRE_DATA_HAS_STOPPED;
    if (node_id_equal(&bus->election.chosen, &to->id)) out->flags |= WIRE_DATA_CHOOSES_YOU;
    out->flags |= impairment_flags(bus, to);
    return node_is_in_my_shard(bus, to) || out->flags != 0;
}

static void remember(struct bus *bus, uint64_t *field, uint64_t value) {
    if (*field != value) bus_save_durably(bus);
    *field = value;
}

/* Whether the primary or the replica stops first, the replica can later distinguish an older copy of
 * its primary's directory from that directory after a crash. */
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

static void note_impairment(struct bus *bus, struct node *sender) {
    if (!(sender->data.flags & WIRE_DATA_LACKS_MAJORITY))
        sender->timing.minority_ms = 0;
    else if (sender->timing.minority_ms == 0)
        sender->timing.minority_ms = bus->now_ms;
    if (sender->data.flags & WIRE_DATA_DOUBTS_PRIMARY && sender->primary != NULL &&
        sender->primary != bus->myself)
        node_watch(bus, sender->primary);
}

/* With the metadata log, the primary may apply its successor's election and step down before the
 * successor has applied it. The choice therefore stands unless the sender withdraws it as a primary. */
static void note_choice(struct bus *bus, const struct node *sender) {
    struct node_id *chooser = &bus->gossip->data.chooser;
    if (i_am_primary(bus) || (sender->claims_primary && node_id_equal(chooser, &sender->id)))
        *chooser = (struct node_id){0};
    if (!i_am_primary(bus) && sender->data.flags & WIRE_DATA_CHOOSES_YOU) *chooser = sender->id;
}

void data_status_note(struct bus *bus, struct node *sender, const struct wire_message *message) {
    bool was_undecided = sender->data.flags & WIRE_DATA_IS_UNDECIDED;
    sender->data = (struct wire_data_status){0};
    sender->has_data_status = wire_find_data_status(message, &sender->data);
    note_stop(bus, sender);
    note_choice(bus, sender);
    note_impairment(bus, sender);
    /* A crash can come after the dump of a synchronisation, and before nodes.conf records it. A former
     * primary is a different case: it may have deleted keys within the same history. */
    if (sender == bus->myself->primary && bus->facts.stream_number == 0 &&
        !bus->gossip->health.has_served && bus->gossip->data.origin == DATA_OF_OTHERS &&
        sender->data.history.id != 0 && sender->data.history.id == bus->facts.history.id)
        data_set_origin(bus, DATA_OF_PRIMARY);
    if (was_undecided && !(sender->data.flags & WIRE_DATA_IS_UNDECIDED) && sender->claims_primary)
        detector_note_serving(bus, sender, true);
}

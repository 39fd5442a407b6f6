#include "clusterbus/bus.h"

#include "clusterbus/bus_internal.h"
#include "server/base/check.h"
#include "server/base/mem.h"

#define STRAYS_EVERY 10u /* Number of ticks. */

void bus_config_init(struct bus_config *config) {
    *config = (struct bus_config){
        .node_timeout_ms = 15000,
        .manual_failover_timeout_ms = 5000,
        .blacklist_ttl_ms = 60000,
        .repl_ping_period_ms = 10000,
        .replica_validity_factor = 10,
        .migration_barrier = 1,
        .bootstrap_replicas = 1,
        .require_full_coverage = true,
        .allow_replica_migration = true,
        .fast_if_confirmed = true,
        .speaks_log = true,
        .speaks_lists = true,
    };
}

static void on_config(struct bus *bus, const struct bus_config *config) {
    /* An address that is no longer announced by the options must not be kept. */
    bool forgets_ip = bus->config.announce_ip[0] != '\0' && config->announce_ip[0] == '\0';
    bool changes_rank = bus->config.replica_no_failover != config->replica_no_failover ||
                        bus->config.replica_priority != config->replica_priority;
    bus->config = *config;
    if (forgets_ip) myself_set_ip(bus, "");
    myself_configure(bus);
    node_changed(bus, bus->myself);
    if (changes_rank) message_broadcast_pong(bus, false);
    bus_save(bus);
    bus->wants_log_run = true;
}

/* ---- Life ---- */

static void begin_step(struct bus *bus, struct bus_now now, struct rng *rng,
                       struct bus_effects *effects) {
    bus_effects_clear(effects);
    uint64_t now_ms = now.mono_ms + BUS_TIME_BASE;
    bus->now = now;
    if (now_ms > bus->now_ms) bus->now_ms = now_ms;
    bus->rng = rng;
    bus->out = effects;
}

/* What became due in this step, in an order in which each part may cause the next one. */
static void end_step(struct bus *bus) {
    news_flush(bus);
    failover_note_failure(bus);
    if (bus->elections->order_end_ms != 0) manual_failover_obey(bus);
    if (bus->elections->wants_manual_failover) manual_failover_run(bus);
    if (bus->elections->wants_failover) failover_run(bus);
    agreement_end_step(bus);
    if (bus->has_loaded) data_note_history(bus);
    data_note_indexes(bus);
    vote_record_update(bus);
    if (bus->wants_health_check) health_update(bus);
    links_reap(bus);
    effects_finish(bus->out);
    bus->out = NULL;
    bus->rng = NULL;
}

enum status bus_create(const struct bus_options *options, struct bus_now now, struct rng *rng,
                       struct bus_effects *effects, struct bus **out_bus) {
    struct bus *bus = mem_alloc_zero(sizeof(*bus));
    bus->config = options->config;
    bus->host = options->host;
    bus->slots = slot_map_create();
    bus->table = mem_alloc_zero(sizeof(*bus->table));
    bus->gossip = mem_alloc_zero(sizeof(*bus->gossip));
    bus->slot_state = mem_alloc_zero(sizeof(*bus->slot_state));
    bus->elections = mem_alloc_zero(sizeof(*bus->elections));
    bus->boot = mem_alloc_zero(sizeof(*bus->boot));
    bus->gossip->links.next_id = BUS_LINK_OUTBOUND;
    bus->elections->manual.offset = OFFSET_UNKNOWN;
    begin_step(bus, now, rng, effects);
    if (options->nodes_conf.len > 0) {
        enum status status = nodes_conf_load(bus, options->nodes_conf);
        if (status != STATUS_OK) {
            effects_finish(effects);
            bus_destroy(bus);
            return status;
        }
    } else {
        bus->myself = node_create(bus, NULL, BUS_NODE_PRIMARY);
        bus_log(bus, LOG_LEVEL_NOTICE, "No cluster configuration found, I'm " ID_FORMAT,
                bus->myself->id.text);
        bus_save_durably(bus);
    }
    myself_configure(bus);
    agreement_create(bus, options->log_file);
    bus->wants_health_check =
        false; /* The first evaluation of the cluster's state waits for the data. */
    end_step(bus);
    *out_bus = bus;
    return STATUS_OK;
}

void bus_destroy(struct bus *bus) {
    if (bus == NULL) return;
    agreement_destroy(bus);
    links_destroy_all(bus);
    node_destroy_all(bus);
    slot_map_destroy(bus->slots);
    mem_free(bus->table->blacklist);
    mem_free(bus->gossip->seeds.addresses);
    buffer_deinit(&bus->gossip->census.suspects);
    mem_free(bus->gossip->census.peers);
    mem_free(bus->boot);
    mem_free(bus->elections->votes.record);
    mem_free(bus->elections);
    mem_free(bus->slot_state);
    mem_free(bus->gossip);
    mem_free(bus->table);
    mem_free(bus);
}

/* The files may be older than this node's place in its shard, or gone. */
static void check_origin(struct bus *bus, enum bus_loaded loaded) {
    if (i_am_primary(bus)) return;
    bool is_lost = loaded == BUS_LOADED_NOTHING && bus->host.key_count(bus->host.context) == 0;
    if (is_lost || !failover_has_data(bus)) role_set_data_origin(bus, DATA_OF_OTHERS);
}

bool bus_note_no_data(struct bus *bus) {
    ASSERT(!bus->has_loaded);
    bool is_news = bus->table->count > 1 && bus->gossip->data.origin != DATA_OF_OTHERS;
    if (is_news) bus->gossip->data.origin = DATA_OF_OTHERS;
    return is_news;
}

/* A dump may be from several histories ago, which no other node remembers. But the history that this
 * node served last has continued it, and offsets go on from one history to the next. */
static void note_loaded_history(struct bus *bus, struct bus_position position) {
    struct own_data *data = &bus->gossip->data;
    bool is_placed = position_is_of_shard(bus, position);
    if (!is_placed && data->log_offset == 0) return;
    uint64_t offset = is_placed ? position.offset : data->log_offset;
    uint64_t idle_bytes = is_placed && data->is_from_log ? 0 : bus->facts.idle_bytes;
    data->loaded = data->served;
    data->loaded.offset = offset > idle_bytes ? offset - idle_bytes : 1;
}

static void on_dataset_loaded(struct bus *bus, const struct bus_input *input) {
    bus->has_loaded = bus->wants_health_check = true;
    bus->gossip->data.has_loaded_keys = bus->host.key_count(bus->host.context) > 0;
    /* The files of a synchronisation may be on disk before its note in nodes.conf. */
    if (position_is_of_primary(bus, input->position)) role_set_data_origin(bus, DATA_OF_PRIMARY);
    check_origin(bus, input->loaded);
    bus->gossip->data.is_leftover = input->is_volatile;
    bus->gossip->data.is_from_log = input->loaded == BUS_LOADED_LOG;
    if (input->log_history.id == bus->gossip->data.served.id)
        bus->gossip->data.log_offset = input->log_history.offset;
    note_loaded_history(bus, input->position);
    successor_await(bus, input->loaded, input->has_stopped_cleanly);
    agreement_start(bus, input->loaded, input->position);
    if (!i_am_primary(bus)) {
        if (!bus->facts.replicates) role_follow_again(bus, false);
        return;
    }
    if (!log_is_held(bus)) strays_adopt_unowned(bus);
    strays_find(bus);
}

static void on_link_closed(struct bus *bus, struct link *link, bool is_refused) {
    struct node *node = link->node;
    bool was_used = link->is_outbound && link->has_received;
    link_closed(bus, link, is_refused);
    if (node == NULL) return;
    failover_note_end(bus, node);
    agreement_note_closed(bus, node, was_used);
}

enum bus_result bus_step(struct bus *bus, const struct bus_input *input, struct bus_now now,
                         struct rng *rng, struct bus_effects *effects) {
    begin_step(bus, now, rng, effects);
    /* Only a tick shows that the adapter serves the links. Commands come from other threads. */
    if (bus->now_ms - bus->ticked_ms > bus->config.node_timeout_ms) health_note_stall(bus);
    if (input->type == BUS_INPUT_TICK || !bus->has_loaded) bus->ticked_ms = bus->now_ms;
    /* Must be first: a process that was suspended finds old votes, while its primary has gone on
     * without it. */
    manual_failover_expire(bus);
    /* The link may be lost again already: it can come and go between two steps. */
    if (bus->gossip->data.origin != DATA_OF_PRIMARY &&
        my_primary_link(bus) != BUS_PRIMARY_NEVER_LINKED)
        role_set_data_origin(bus, DATA_OF_PRIMARY);
    agreement_begin_step(bus);
    enum bus_result result = BUS_OK;
    struct link *link = NULL;
    switch (input->type) {
    case BUS_INPUT_TICK:
        if (bus->slot_state->stray_count > 0 && bus->tick_count % STRAYS_EVERY == 0)
            strays_forget_empty(bus);
        if (bus->slot_state->stray_count > 0) strays_announce(bus);
        epoch_tick(bus);
        crossing_tick(bus);
        cron_run(bus);
        agreement_tick(bus);
        break;
    case BUS_INPUT_LINK_ACCEPTED:
        link_accept(bus, input->link, input->peer_ip, input->local_ip);
        break;
    case BUS_INPUT_LINK_CONNECTED:
        link = link_find(bus, input->link);
        if (link != NULL) link_connected(bus, link, input->local_ip);
        break;
    case BUS_INPUT_LINK_CLOSED:
        link = link_find(bus, input->link);
        if (link != NULL) on_link_closed(bus, link, input->is_refused);
        break;
    case BUS_INPUT_LINK_PROGRESS:
        link = link_find(bus, input->link);
        if (link != NULL) link_progress(bus, link, input->is_received);
        break;
    case BUS_INPUT_PACKET:
        link = link_find(bus, input->link);
        if (link != NULL && link->is_connected) receive_packet(bus, link, input->packet);
        break;
    case BUS_INPUT_ADDRESS:
        seeds_found(bus, input->peer_ip, input->port, input->is_dual_stack);
        break;
    case BUS_INPUT_CONFIG:
        on_config(bus, input->config);
        break;
    case BUS_INPUT_PUBLISH:
        message_publish(bus, input->channel, input->message, input->is_shard);
        break;
    case BUS_INPUT_DATASET_LOADED:
        on_dataset_loaded(bus, input);
        break;
    case BUS_INPUT_COMMAND:
        result = agreement_command(bus, &input->command);
        break;
    case BUS_INPUT_LOG_WRITTEN:
        agreement_note_written(bus, input->has_failed);
        break;
    case BUS_INPUT_FACTS:
        bus->wants_log_run = true;
        break;
    case BUS_INPUT_RENEW_LEASE:
        agreement_renew_lease(bus);
        break;
    case BUS_INPUT_SHARE:
        agreement_share(bus, input->packet);
        break;
    case BUS_INPUT_STOPPED:
        bus->gossip->data.has_stopped = i_am_primary(bus) && !bus_awaits_successor(bus);
        message_broadcast_pong(bus, false);
        break;
    case BUS_INPUT_NOTE:
        agreement_send_note(bus, input->to, input->packet);
        break;
    }
    end_step(bus);
    return result;
}

void bus_set_facts(struct bus *bus, const struct bus_facts *facts) {
    bus->facts = *facts;
}

const struct bus_config *bus_config_view(const struct bus *bus) {
    return &bus->config;
}

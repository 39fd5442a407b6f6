/* A machine's files, and what a crash leaves of them. */
#include <inttypes.h>

#include "clusterbus/nodes_conf.h"
#include "server/base/check.h"
#include "server/lifecycle/core/startup.h"
#include "tests/sim/sim_internal.h"

#define DUMP_EVERY_TICKS 100u
#define FSYNC_EVERY_TICKS 10u

static void copy_buffer(struct buffer *to, const struct buffer *from) {
    buffer_clear(to);
    buffer_append_bytes(to, buffer_view(from));
}

/* ---- nodes.conf ---- */

bool sim_is_syncing(const struct disk *disk) {
    return disk->durable_state.version < disk->pending_state.version;
}

bool sim_awaits_barrier(const struct disk *disk) {
    return disk->durable_state.version < disk->barrier_version;
}

static void begin_sync(struct sim *sim, uint32_t node) {
    struct disk *disk = &sim->machines[node].disk;
    copy_buffer(&disk->syncing, &disk->pending);
    disk->syncing_state = disk->pending_state;
    sim_plan(sim, node, EVENT_CONF_SYNCED, 0, disk->sync_ms);
}

/* States that were written during an fsync share the next one. */
void sim_on_conf_synced(struct sim *sim, uint32_t node) {
    struct disk *disk = &sim->machines[node].disk;
    copy_buffer(&disk->durable, &disk->syncing);
    disk->durable_state = disk->syncing_state;
    if (sim_is_syncing(disk)) begin_sync(sim, node);
    sim_flush_outbox(sim, node);
}

/* The file is written beside the old one and renamed: a crash leaves the old one or the new one. */
bool sim_persist(struct sim *sim, uint32_t node, const struct bus_effect *persist) {
    bool must_fsync = persist->must_fsync;
    struct machine *machine = &sim->machines[node];
    struct disk *disk = &machine->disk;
    if (sim_happens(sim, sim->torn_permille)) {
        sim_trace(sim, node, "dies while it writes nodes.conf");
        sim->counts.torn_writes++;
        sim_crash(sim, node);
        sim_restart_in(sim, node, 1 + sim_draw(sim, sim->config.node_timeout_ms * 3));
        return false;
    }
    /* Most of a large cluster's time would go here. There a crash keeps the last fsync. */
    if (!must_fsync && sim->options.node_count > SMALL_CLUSTER_MAX) return true;
    buffer_clear(&disk->pending);
    nodes_conf_write(machine->bus, &disk->pending);
    sim_digest_file(sim, buffer_view(&disk->pending));
    if (!must_fsync) return true;
    bool was_syncing = sim_is_syncing(disk);
    disk->pending_state.version++;
    disk->pending_state.epochs = bus_epochs_view(machine->bus);
    if (persist->is_barrier) disk->barrier_version = disk->pending_state.version;
    outbox_add_state(&machine->outbox,
                     (struct outbox_state){.version = disk->pending_state.version,
                                           .current_epoch = disk->pending_state.epochs.current,
                                           .written_ms = sim->now_ms,
                                           .is_barrier = persist->is_barrier});
    if (was_syncing) return true;
    if (disk->sync_ms > 0) {
        begin_sync(sim, node);
    } else {
        copy_buffer(&disk->durable, &disk->pending);
        disk->durable_state = disk->pending_state;
    }
    return true;
}

/* ---- The log's file ---- */

static void plan_log_write(struct sim *sim, uint32_t node) {
    const struct disk *disk = &sim->machines[node].disk;
    uint64_t slow_ms = disk->sync_ms * (sim_awaits_barrier(disk) ? 2 : 1);
    sim_plan(sim, node, EVENT_LOG_WRITTEN, 0, slow_ms + 1 + sim_draw(sim, sim->fsync_max_ms));
}

void sim_write_log(struct sim *sim, uint32_t node, const struct bus_effect *effect) {
    struct disk *disk = &sim->machines[node].disk;
    if (disk->log_write_count == LOG_WRITES_MAX) {
        sim_fail(sim, "node %u has %u writes of its log under way", node, LOG_WRITES_MAX);
        return;
    }
    struct log_write *write =
        &disk->log_writes[(disk->first_log_write + disk->log_write_count++) % LOG_WRITES_MAX];
    buffer_clear(&write->bytes);
    buffer_append_bytes(&write->bytes, effect->log_bytes);
    write->replaces = effect->replaces_log;
    if (disk->log_write_count == 1) plan_log_write(sim, node);
    sim_aim_fault(sim, node, 5);
}

/* A write that does not end well leaves nothing, all, or a part that may be followed by zeros. A
 * new file is renamed whole or not at all. */
static void end_log_write(struct sim *sim, struct disk *disk, bool is_whole) {
    const struct log_write *write = &disk->log_writes[disk->first_log_write];
    disk->first_log_write = (disk->first_log_write + 1) % LOG_WRITES_MAX;
    disk->log_write_count--;
    is_whole = is_whole || sim_happens(sim, 300);
    if (write->replaces) {
        if (is_whole) copy_buffer(&disk->log, &write->bytes);
        return;
    }
    size_t len = is_whole ? write->bytes.len : sim_draw(sim, write->bytes.len + 1);
    buffer_append_bytes(&disk->log, bytes_of(write->bytes.data, len));
    if (is_whole || sim_happens(sim, 500)) return;
    for (; len < write->bytes.len; len++)
        buffer_append_u8(&disk->log, 0);
}

void sim_on_log_written(struct sim *sim, uint32_t node) {
    struct disk *disk = &sim->machines[node].disk;
    bool has_failed = sim->now_ms < disk->fails_until_ms;
    end_log_write(sim, disk, !has_failed);
    if (disk->log_write_count > 0) plan_log_write(sim, node);
    sim_step(sim, node,
             &(struct bus_input){.type = BUS_INPUT_LOG_WRITTEN, .has_failed = has_failed});
}

/* ---- The data's file ---- */

void sim_save(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    if (machine->disk.files == SIM_FILES_NONE || machine->server.is_incomplete) return;
    if (!machine->server.has_files) return;
    if (sim->has_no_keys) return; /* Such a file would belong to no shard. */
    struct bus_position position = bus_position_view(machine->bus);
    if (position.offset == BUS_OFFSET_OF_SERVER) position.offset = machine->server.memory.offset;
    machine->disk.data =
        (struct data_file){.exists = true, .data = machine->server.memory, .position = position};
}

void sim_save_if_due(struct sim *sim, uint32_t node) {
    bool is_aof = sim->machines[node].disk.files == SIM_FILES_AOF;
    if (sim_draw(sim, is_aof ? FSYNC_EVERY_TICKS : DUMP_EVERY_TICKS) == 0) sim_save(sim, node);
}

/* A full synchronization closes the append-only file, which has no new base until the next save. The
 * snapshot stays on the disk, unless it was loaded from the socket. */
void sim_note_full_sync(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct data_file *file = &machine->disk.data;
    bool is_diskless =
        file->exists && file->data.shard == machine->server.memory.shard && sim_happens(sim, 250);
    bool had_dump = file->order == STARTUP_ORDER_DUMP_IS_NEWER;
    if (!is_diskless) sim_save(sim, node);
    if (machine->disk.files == SIM_FILES_AOF && file->exists)
        file->order =
            is_diskless && !had_dump ? STARTUP_ORDER_LOG_IS_NEWER : STARTUP_ORDER_DUMP_IS_NEWER;
}

static struct startup_facts gather_facts(const struct machine *machine) {
    const struct data_file *file = &machine->disk.data;
    bool is_aof_on = machine->disk.files == SIM_FILES_AOF;
    struct bus_node_view me;
    bus_node_view_at(machine->bus, 0, &me);
    return (struct startup_facts){
        .is_aof_on = is_aof_on,
        .is_cluster = true,
        .will_follow = me.has_primary,
        .has_slots = !me.has_primary && me.slot_count > 0,
        .has_dump = file->exists && (!is_aof_on || file->order == STARTUP_ORDER_DUMP_IS_NEWER),
        .log.files = is_aof_on && file->exists ? STARTUP_LOG_PRESENT : STARTUP_LOG_ABSENT,
        .log.order = file->order,
        .stop.is_clean = machine->had_clean_stop,
    };
}

struct bus_input sim_load(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    const struct data_file *file = &machine->disk.data;
    struct data_set *memory = &machine->server.memory;
    const struct startup_facts facts = gather_facts(machine);
    struct startup_load load = {.source = startup_choose(&facts).source, .has_file = file->exists};
    *memory = (struct data_set){.shard = NO_SHARD};
    if (file->exists) {
        *memory = file->data;
        load.position = file->position;
        sim_trace(sim, node, "loads the term %u, offset %" PRIu64, (uint32_t)file->position.term_id,
                  file->position.offset);
        /* An append-only file does not always record its position in the replication stream. */
        if (load.source == STARTUP_FROM_LOG && sim_happens(sim, 300)) {
            memory->branch = memory->parent = memory->left_at = memory->offset = 0;
            for (uint32_t i = 0; i <= HOME_VALUE; i++)
                memory->values[i].offset = 0;
        }
        machine->server.logged =
            (struct bus_history){.id = file->data.branch, .offset = memory->offset};
        if (load.source == STARTUP_FROM_LOG) load.history = machine->server.logged;
    }
    const struct loaded_data data = startup_conclude(&facts, &load);
    return startup_bus_input(&data, false);
}

/* ---- Crashes and losses ---- */

void sim_crash_disk(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    struct disk *disk = &machine->disk;
    if (sim_happens(sim, 500)) copy_buffer(&disk->durable, &disk->pending);
    if (sim_is_syncing(disk)) { /* sim_check_packet has seen to it that no more was sent. */
        machine->shown = disk->durable_state.epochs;
        machine->top_claim_epoch = 0;
        disk->pending_state = disk->durable_state;
        disk->barrier_version = 0;
    }
    if (disk->log_write_count > 0) {
        sim->counts.torn_writes++;
        end_log_write(sim, disk, false);
        disk->log_write_count = 0;
    }
    /* A power cut leaves the last fsync, whatever the node's role has been since. */
    if (disk->files == SIM_FILES_AOF && !machine->is_off && !machine->server.is_incomplete &&
        disk->data.order == STARTUP_ORDER_NONE)
        sim_save(sim, node);
    else
        sim_note_data_loss(sim, node);
}

void sim_lose_log_file(struct sim *sim, uint32_t node) {
    struct buffer *log = &sim->machines[node].disk.log;
    sim->may_end_log = true;
    if (log->len > 0 && sim_happens(sim, 300)) {
        sim_trace(sim, node, "the start of its log's file is damaged");
        log->data[sim_draw(sim, log->len < 16 ? log->len : 16)] ^= 0x10;
    } else {
        sim_trace(sim, node, "has lost its log's file");
        buffer_clear(log);
    }
}

void sim_lose_data_file(struct sim *sim, uint32_t node) {
    sim_trace(sim, node, "has lost its data");
    sim->machines[node].disk.data = (struct data_file){.exists = false};
    sim_note_data_loss(sim, node);
}

/* Data without a position can't win an election, so it counts as lost. */
void sim_lose_notes(struct sim *sim, uint32_t node) {
    sim_trace(sim, node, "its data has no position");
    sim->machines[node].disk.data.position = (struct bus_position){0};
    sim_note_data_loss(sim, node);
}

void sim_lose_all_files(struct sim *sim, uint32_t node) {
    struct machine *machine = &sim->machines[node];
    sim_trace(sim, node, "has lost its folder");
    buffer_clear(&machine->disk.durable);
    buffer_clear(&machine->disk.pending);
    buffer_clear(&machine->disk.log);
    sim_lose_data_file(sim, node);
    sim->may_end_log = true;
    ASSERT(sim->lost_count < SIM_LOST_MAX);
    sim->lost_ids[sim->lost_count++] = machine->id;
    /* The next process is a new node, which has not sent anything yet. */
    machine->identity++;
    machine->is_new = true;
    machine->standing = (struct standing){0};
    machine->shown = (struct bus_epochs){0};
    machine->top_claim_epoch = 0;
    memset(machine->votes_sent, 0, sizeof(machine->votes_sent));
    machine->cluster_id = machine->generation = 0;
}

void sim_disk_deinit(struct disk *disk) {
    buffer_deinit(&disk->durable);
    buffer_deinit(&disk->pending);
    buffer_deinit(&disk->syncing);
    buffer_deinit(&disk->log);
    for (uint32_t i = 0; i < LOG_WRITES_MAX; i++)
        buffer_deinit(&disk->log_writes[i].bytes);
}

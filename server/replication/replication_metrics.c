/* INFO's figures about replication. */
#include <stdio.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/replication/link_compression.h"
#include "server/replication/primary/primary_internal.h"
#include "server/replication/replica/replica_internal.h"

/* -- the primary of a replica -- */

struct primary_sample {
    const char *role;
    int64_t silent_s;
    int64_t offset;
    int64_t total_bytes;
    int64_t received_bytes;
    int64_t left_bytes;
    int64_t stalled_s;
    int64_t down_s;
    int64_t priority;
    uint64_t buffer_bytes;
    uint64_t buffer_peak_bytes;
    uint64_t buffer_file_bytes;
    double percent;
    uint32_t port;
    uint32_t replicas;
    uint32_t good_replicas;
    char host[sizeof(((struct replication *)0)->upstream->target.host)];
    char failed_command[sizeof(((struct replication *)0)->primary.errors.command)];
    bool is_linked;
    bool is_read_only;
    bool is_announced;
    /* Which rows there are. */
    bool is_replica;
    bool is_receiving;
    bool is_down;
    bool has_error;
    bool wants_replicas;
};

static void read_transfer(const struct primary_link *primary, uint64_t now_ms,
                          struct primary_sample *sample) {
    int64_t total = primary->total_bytes == 0 ? -1 : (int64_t)primary->total_bytes;
    int64_t got = (int64_t)primary->received_bytes;
    sample->total_bytes = total;
    sample->received_bytes = got;
    sample->left_bytes = total < 0 ? -1 : total - got;
    sample->percent = total <= 0 ? 0 : (double)got * 100 / (double)total;
    sample->stalled_s = (int64_t)(sub_or_zero(now_ms, primary->progress_ms) / SECOND_MS);
}

static void read_link(struct replication *replication, struct primary_sample *sample) {
    const struct primary_link *primary = &replication->primary;
    int state = atomic_load(&primary->state);
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t heard_ms = atomic_load(&primary->heard_ms);
    uint64_t lost_ms = atomic_load(&primary->lost_ms);
    sample->is_linked = state == LINK_CONNECTED;
    sample->is_down = !sample->is_linked;
    sample->is_receiving = state == LINK_RECEIVING || state == LINK_LOADING;
    sample->silent_s =
        sample->is_linked ? (int64_t)(sub_or_zero(now_ms, heard_ms) / SECOND_MS) : -1;
    sample->offset = (int64_t)journal_offset(replication->journal);
    sample->buffer_bytes = atomic_load(&primary->catch_up.memory_bytes);
    sample->buffer_peak_bytes = atomic_load(&primary->catch_up.peak_bytes);
    sample->buffer_file_bytes = atomic_load(&primary->catch_up.file_bytes);
    if (sample->is_receiving) read_transfer(primary, now_ms, sample);
    sample->down_s = lost_ms == 0 ? -1 : (int64_t)(sub_or_zero(now_ms, lost_ms) / SECOND_MS);
    pthread_mutex_lock(&replication->lock);
    snprintf(sample->failed_command, sizeof(sample->failed_command), "%s", primary->errors.command);
    pthread_mutex_unlock(&replication->lock);
    sample->has_error = sample->is_down && sample->failed_command[0] != '\0';
}

static void read_primary(void *state, struct metric_samples *out) {
    struct replication *replication = state;
    const struct replication_options *options = replication->options;
    struct primary_sample *sample = metric_samples_add(out, NULL);
    const struct replication_target *primary = replication_shown_primary(replication);
    sample->is_replica = primary != NULL;
    sample->role = primary != NULL ? "slave" : "master";
    if (primary != NULL) {
        snprintf(sample->host, sizeof(sample->host), "%s", primary->host);
        sample->port = primary->port;
        read_link(replication, sample);
    }
    sample->priority = (int64_t)options->priority;
    sample->is_read_only = options->is_read_only;
    sample->is_announced = options->is_announced;
    sample->replicas = replicas_count(replication);
    sample->wants_replicas = options->min_replicas > 0 && options->min_replicas_max_lag_s > 0;
    if (sample->wants_replicas) sample->good_replicas = replicas_count_good(replication);
}

static const char *const is_up[] = {"down", "up"};

#define OF(member) METRIC_VALUE(struct primary_sample, member)
static const struct metric primary_rows[] = {
    {.name = "role", .value = OF(role), .help = "Replication role: `master` or `slave`."},
    {.name = "master_host",
     .value = OF(host),
     .only_if = OF(is_replica),
     .help = "Address of the primary. Only on a replica."},
    {.name = "master_port",
     .value = OF(port),
     .only_if = OF(is_replica),
     .help = "Port of the primary. Only on a replica."},
    {.name = "master_link_status",
     .value = OF(is_linked),
     .words = is_up,
     .only_if = OF(is_replica),
     .help = "Status of the replication link to the primary."},
    {.name = "master_last_io_seconds_ago",
     .value = OF(silent_s),
     .unit = UNIT_SECONDS,
     .only_if = OF(is_replica),
     .help = "Time since data was last received from the primary, or -1 if the link is down."},
    {.name = "master_sync_in_progress",
     .value = OF(is_receiving),
     .only_if = OF(is_replica),
     .help = "1 while a full synchronisation is in progress."},
    {.name = "slave_read_repl_offset",
     .value = OF(offset),
     .unit = UNIT_BYTES,
     .only_if = OF(is_replica),
     .help = "Replication offset that was read."},
    {.name = "slave_repl_offset",
     .value = OF(offset),
     .unit = UNIT_BYTES,
     .only_if = OF(is_replica),
     .help = "Replication offset that was applied."},
    {.name = "replicas_repl_buffer_size",
     .value = OF(buffer_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_replica),
     .help = "Memory for the replication stream that arrived during a full synchronisation and has "
             "not been applied yet."},
    {.name = "replicas_repl_buffer_peak",
     .value = OF(buffer_peak_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_replica),
     .help = "The highest `replicas_repl_buffer_size` so far."},
    {.name = "replicas_repl_buffer_on_disk",
     .value = OF(buffer_file_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_replica),
     .help = "Replication stream that waits in a file, beyond `replica-full-sync-buffer-limit`."},
    {.name = "master_sync_total_bytes",
     .value = OF(total_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_receiving),
     .help = "Size of the snapshot that is being received, or -1 if it is unknown. Only during a "
             "full synchronisation."},
    {.name = "master_sync_read_bytes",
     .value = OF(received_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_receiving),
     .help = "Bytes of the primary's snapshot received so far."},
    {.name = "master_sync_left_bytes",
     .value = OF(left_bytes),
     .unit = UNIT_BYTES,
     .only_if = OF(is_receiving),
     .help = "Remaining bytes of the primary's snapshot, or -1 if they are unknown."},
    {.name = "master_sync_perc",
     .value = OF(percent),
     .unit = UNIT_PERCENT,
     .only_if = OF(is_receiving),
     .help = "Fraction of the primary's snapshot received so far."},
    {.name = "master_sync_last_io_seconds_ago",
     .value = OF(stalled_s),
     .unit = UNIT_SECONDS,
     .only_if = OF(is_receiving),
     .help = "Time since bytes of the primary's snapshot last arrived."},
    {.name = "master_link_down_since_seconds",
     .value = OF(down_s),
     .unit = UNIT_SECONDS,
     .only_if = OF(is_down),
     .help = "Time since the replication link went down, or -1 if it was never up. Only while it "
             "is down."},
    {.name = "master_link_failed_command",
     .value = OF(failed_command),
     .only_if = OF(has_error),
     .help = "Replicated command that failed on this replica and closed the link."},
    {.name = "slave_priority",
     .value = OF(priority),
     .only_if = OF(is_replica),
     .help = "The option `replica-priority`."},
    {.name = "slave_read_only",
     .value = OF(is_read_only),
     .only_if = OF(is_replica),
     .help = "The option `replica-read-only`."},
    {.name = "replica_announced",
     .value = OF(is_announced),
     .only_if = OF(is_replica),
     .help = "The option `replica-announced`."},
    {.name = "connected_slaves", .value = OF(replicas), .help = "Replicas that are connected."},
    {.name = "min_slaves_good_slaves",
     .value = OF(good_replicas),
     .only_if = OF(wants_replicas),
     .help = "Replicas that count for `min-replicas-to-write`, if that option is set."},
    METRIC_END,
};
#undef OF

static const struct metric_group primary_group = {
    .section = METRIC_SECTION_REPLICATION,
    .rows = primary_rows,
    .sample_size = sizeof(struct primary_sample),
    .read = read_primary,
};

/* -- replicas -- */

struct replica_sample {
    char ip[sizeof(((struct replica *)0)->peer.ip)];
    uint32_t port;
    const char *state;
    uint64_t offset;
    uint64_t silent_s;
};

static void read_replicas(void *state, struct metric_samples *out) {
    struct replication *replication = state;
    uint64_t now_ms = clock_monotonic_ms();
    unsigned index = 0;
    pthread_mutex_lock(&replication->lock);
    for (REPLICAS_EACH(replica, replication)) {
        if (!replica_is_listed(replica)) continue;
        char label[16];
        snprintf(label, sizeof(label), "%u", index++);
        struct replica_sample *sample = metric_samples_add(out, label);
        snprintf(sample->ip, sizeof(sample->ip), "%s", replica_ip(replica));
        sample->port = replica->peer.port;
        sample->state = replica_state_text(replica);
        sample->offset = replica->ack.offset;
        if (replica->state == REPLICA_ONLINE)
            sample->silent_s = sub_or_zero(now_ms, replica->ack.heard_ms) / SECOND_MS;
    }
    pthread_mutex_unlock(&replication->lock);
}

#define OF(member) METRIC_VALUE(struct replica_sample, member)
static const struct metric replica_rows[] = {
    {.name = "ip", .value = OF(ip), .help = "Address of the replica."},
    {.name = "port", .value = OF(port), .help = "Port of the replica."},
    {.name = "state",
     .value = OF(state),
     .help = "State of the replica: `online` once it receives the replication stream."},
    {.name = "offset",
     .value = OF(offset),
     .unit = UNIT_BYTES,
     .help = "Replication offset that the replica has acknowledged."},
    {.name = "lag",
     .value = OF(silent_s),
     .unit = UNIT_SECONDS,
     .help = "Time since the replica's last acknowledgement."},
    METRIC_END,
};
#undef OF

static const struct metric_group replica_group = {
    .section = METRIC_SECTION_REPLICATION,
    .order = 1,
    .rows = replica_rows,
    .sample_size = sizeof(struct replica_sample),
    .read = read_replicas,
    .line = "slave*",
    .label = "replica",
    .family = "replica",
};

/* -- the history -- */

struct history_sample {
    const char *failover;
    char id[REPLICATION_ID_LEN + 1];
    char second_id[REPLICATION_ID_LEN + 1];
    uint64_t offset;
    int64_t second_offset;
    uint64_t write_offset;
    char logged_id[REPLICATION_ID_LEN + 1];
    uint64_t logged_offset;
    bool has_logged_id;
    bool has_logged_offset;
    bool is_restored;
    uint64_t changes;
    struct journal_backlog backlog;
    uint64_t backlog_size;
};

static void read_history(void *state, struct metric_samples *out) {
    static const char *const failover_texts[] = {"no-failover", "waiting-for-sync",
                                                 "failover-in-progress"};
    const struct replication *replication = state;
    struct history_sample *sample = metric_samples_add(out, NULL);
    sample->failover = failover_texts[atomic_load(&replication->failover.state)];
    snprintf(sample->id, sizeof(sample->id), "%s", replication->id);
    snprintf(sample->second_id, sizeof(sample->second_id), "%s", replication->second_id);
    sample->second_offset = replication->second_offset;
    journal_backlog_read(replication->journal, &sample->backlog);
    // Writes go on, and the offset must be the end of the backlog that is shown.
    sample->offset = sample->backlog.is_open
                         ? sample->backlog.first_byte_offset + sample->backlog.length - 1
                         : journal_offset(replication->journal);
    sample->write_offset = sample->offset - replication_idle_bytes(replication, sample->offset);
    const struct log_history *log = &replication->log_history;
    snprintf(sample->logged_id, sizeof(sample->logged_id), "%s", log->loaded.id);
    sample->logged_offset = log->loaded.has_offset ? log->loaded.offset : log->loaded_end_offset;
    sample->has_logged_id = log->loaded.id[0] != '\0';
    sample->has_logged_offset = sample->has_logged_id && sample->logged_offset != 0;
    sample->is_restored = atomic_load(&replication->is_restored);
    struct dispatch_stats stats;
    dispatcher_stats(replication->modules->dispatcher, &stats);
    sample->changes = sub_or_zero(stats.changes, log->loaded_changes);
    sample->backlog_size = pressure_cap(SHARE_BACKLOG, replication_backlog_size(replication));
}

#define OF(member) METRIC_VALUE(struct history_sample, member)
static const struct metric history_rows[] = {
    {.name = "master_failover_state",
     .value = OF(failover),
     .help = "State of the FAILOVER command, or `no-failover`."},
    {.name = "master_replid",
     .value = OF(id),
     .help = "Replication ID, which identifies the history of the data."},
    {.name = "master_replid2",
     .value = OF(second_id),
     .help = "Replication ID before the last failover."},
    {.name = "master_repl_offset",
     .value = OF(offset),
     .unit = UNIT_BYTES,
     .help = "Replication offset of the last write."},
    {.name = "second_repl_offset",
     .value = OF(second_offset),
     .unit = UNIT_BYTES,
     .help = "Offset up to which `master_replid2` is valid, or -1 if there is none."},
    {.name = "repl_backlog_active",
     .value = OF(backlog.is_open),
     .help = "1 if the replication backlog exists."},
    {.name = "repl_backlog_size",
     .value = OF(backlog_size),
     .unit = UNIT_BYTES,
     .help = "Effective backlog size: `repl-backlog-size` or its automatic default, as far as the "
             "memory limit allows."},
    {.name = "repl_backlog_first_byte_offset",
     .value = OF(backlog.first_byte_offset),
     .unit = UNIT_BYTES,
     .open_name = "repl_backlog_first_offset",
     .help = "Replication offset at which the backlog begins."},
    {.name = "repl_backlog_histlen",
     .value = OF(backlog.length),
     .unit = UNIT_BYTES,
     .help = "Bytes in the backlog."},
    {.name = "repl_last_write_offset",
     .value = OF(write_offset),
     .unit = UNIT_BYTES,
     .help = "Replication offset after which the stream is known to contain no write."},
    {.name = "aof_start_replid",
     .value = OF(logged_id),
     .only_if = OF(has_logged_id),
     .help = "Replication ID in the append-only file that was loaded at the start. Only until the "
             "server synchronizes with a primary."},
    {.name = "aof_start_repl_offset",
     .value = OF(logged_offset),
     .unit = UNIT_BYTES,
     .only_if = OF(has_logged_offset),
     .help = "Offset in `aof_start_replid` at which that file ended, if the file records it."},
    {.name = "changes_since_start",
     .value = OF(changes),
     .help =
         "Changes to the data since it was loaded at the start. Sentinels weigh them before they "
         "replace a primary that has restarted."},
    {.name = "restored_data",
     .value = OF(is_restored),
     .help = "1 on a primary that has started from files that an operator has put in place. Its "
             "data wins over that of its replicas."},
    METRIC_END,
};
#undef OF

static const struct metric_group history_group = {
    .section = METRIC_SECTION_REPLICATION,
    .order = 2,
    .rows = history_rows,
    .sample_size = sizeof(struct history_sample),
    .read = read_history,
};

/* -- traffic and memory -- */

struct traffic_sample {
    uint64_t input_bytes;
    uint64_t output_bytes;
    uint64_t full_syncs;
    uint64_t partial_syncs;
    uint64_t refused_syncs;
    uint64_t own_deadlines;
    uint64_t refused_replies;
    uint64_t lost_files;
    uint64_t lost_commands;
    uint64_t lost_snapshots;
    uint64_t lost_unsaved;
};

static void read_traffic(void *state, struct metric_samples *out) {
    const struct replication *replication = state;
    const struct replication_stats *stats = &replication->stats;
    struct traffic_sample *sample = metric_samples_add(out, NULL);
    *sample = (struct traffic_sample){
        .input_bytes = atomic_load(&stats->input_bytes),
        .output_bytes = atomic_load(&stats->output_bytes),
        .full_syncs = atomic_load(&stats->sync_full),
        .partial_syncs = atomic_load(&stats->sync_partial_ok),
        .refused_syncs = atomic_load(&stats->sync_partial_err),
        .own_deadlines = replication_own_count(replication),
        .lost_files = atomic_load(&stats->lost_files),
        .lost_commands = atomic_load(&stats->lost_commands),
        .lost_snapshots = atomic_load(&stats->lost_snapshots),
        .lost_unsaved = atomic_load(&stats->lost_unsaved),
        .refused_replies =
            atomic_load(&dispatcher_acks(replication->modules->dispatcher)->refused_count),
    };
}

#define OF(member) METRIC_VALUE(struct traffic_sample, member)
static const struct metric traffic_rows[] = {
    {.name = "total_net_repl_input_bytes",
     .value = OF(input_bytes),
     .type = METRIC_COUNTER,
     .unit = UNIT_BYTES,
     .help = "Bytes received from the primary, after any decompression."},
    {.name = "total_net_repl_output_bytes",
     .value = OF(output_bytes),
     .type = METRIC_COUNTER,
     .unit = UNIT_BYTES,
     .help = "Bytes sent to replicas, before any compression."},
    {.name = "sync_full",
     .value = OF(full_syncs),
     .type = METRIC_COUNTER,
     .help = "Full synchronisations of replicas."},
    {.name = "sync_partial_ok",
     .value = OF(partial_syncs),
     .type = METRIC_COUNTER,
     .help = "Accepted requests for a partial synchronisation."},
    {.name = "sync_partial_err",
     .value = OF(refused_syncs),
     .type = METRIC_COUNTER,
     .help = "Requests for a partial synchronisation that led to a full one."},
    {.name = "slave_expires_tracked_keys",
     .value = OF(own_deadlines),
     .help = "Keys of a writable replica whose expiry times come from its own clients."},
    {.name = "replies_refused_unacknowledged",
     .value = OF(refused_replies),
     .type = METRIC_COUNTER,
     .help = "Clients that got an error because too few replicas acknowledged their data "
             "(`min-replicas-to-ack`)."},
    {.name = "lost_found_files",
     .value = OF(lost_files),
     .type = METRIC_COUNTER,
     .help = "Files that this server has written to lost+found/ because they may hold the newest "
             "copy of some data."},
    {.name = "lost_found_commands",
     .value = OF(lost_commands),
     .type = METRIC_COUNTER,
     .help = "Commands saved in `lost+found/`: writes that only this server had."},
    {.name = "lost_found_snapshots",
     .value = OF(lost_snapshots),
     .type = METRIC_COUNTER,
     .help = "Snapshots saved in `lost+found/`."},
    {.name = "lost_found_failures",
     .value = OF(lost_unsaved),
     .type = METRIC_COUNTER,
     .help = "Times that data could not be saved in `lost+found/`."},
    METRIC_END,
};
#undef OF

static const struct metric_group traffic_group = {
    .section = METRIC_SECTION_STATS,
    .order = 1,
    .rows = traffic_rows,
    .sample_size = sizeof(struct traffic_sample),
    .read = read_traffic,
};

static void read_memory(void *state, struct metric_samples *out) {
    struct replication_memory *sample = metric_samples_add(out, NULL);
    *sample = replication_memory(state);
}

#define OF(member) METRIC_VALUE(struct replication_memory, member)
static const struct metric memory_rows[] = {
    {.name = "mem_replication_backlog",
     .value = OF(backlog_bytes),
     .unit = UNIT_BYTES,
     .help = "Memory for the replication backlog."},
    {.name = "mem_total_replication_buffers",
     .value = OF(stream_bytes),
     .unit = UNIT_BYTES,
     .help = "Memory for the replication stream: the backlog, data beyond it that replicas have "
             "not received, and data that this replica has not applied yet."},
    {.name = "mem_clients_slaves",
     .value = OF(replica_bytes),
     .unit = UNIT_BYTES,
     .help = "Memory for replicas: their connections, and the data beyond the backlog that they "
             "have not received."},
    METRIC_END,
};
#undef OF

static const struct metric_group memory_group = {
    .section = METRIC_SECTION_MEMORY,
    .order = 2,
    .rows = memory_rows,
    .sample_size = sizeof(struct replication_memory),
    .read = read_memory,
};

const struct metric_group *const replication_metrics[] = {&primary_group,
                                                          &replica_group,
                                                          &history_group,
                                                          &traffic_group,
                                                          &link_compression_metrics,
                                                          &memory_group,
                                                          NULL};

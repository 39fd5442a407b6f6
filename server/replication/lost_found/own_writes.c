/* Decides whether a full synchronization discards data that its source may lack (adr/0128). The
 * decision is the same for a former primary and for a replica, in a cluster and outside.
 *
 * The source names its history in FULLRESYNC, and in INFO the one that it has branched off from. If
 * one of them is this server's, the offset there is the point at which the two part. Otherwise the
 * source may lack everything.
 */
#include <string.h>

#include "server/base/number.h"
#include "server/replication/lost_found/lost_found_internal.h"

static void note_end(struct replication *replication) {
    struct own_writes *own = &replication->own_writes;
    own->end.offset = journal_offset(replication->journal);
    memcpy(own->end.id, replication->id, sizeof(own->end.id));
    if (own->abandoned.id[0] != '\0') own->end = own->abandoned;
    own->origin = (struct history_end){.id = ""};
    if (!journal_has_backlog(replication->journal) || replication->second_offset < 1) return;
    own->origin.offset = (uint64_t)replication->second_offset - 1;
    memcpy(own->origin.id, replication->second_id, sizeof(own->origin.id));
}

void own_writes_note_demotion(struct replication *replication) {
    ASSERT_WORLD_STOPPED();
    struct own_writes *own = &replication->own_writes;
    bool has_backlog = journal_has_backlog(replication->journal);
    own->has_data = replication_has_data(replication);
    own->may_exist = !replication->log_history.is_copy && (has_backlog || own->has_data);
    replication->log_history.is_copy = false;
    own->has_known_id =
        has_backlog || replication->has_restored || replication->log_history.loaded.id[0] != '\0';
    own->is_as_loaded = log_history_is_as_loaded(replication);
    own->acknowledged_offset =
        replication->has_confirmed ? replication->confirmed_offset : OFFSET_UNKNOWN;
    own->saved_stream_number = 0;
    note_end(replication);
}

void own_writes_forget(struct replication *replication) {
    replication->own_writes.may_exist = false;
    atomic_store(&replication->own_writes.failed_syncs, 0);
    replication->own_writes.abandoned = (struct history_end){.id = ""};
    atomic_store(&replication->lost_series.pending_snapshot, 0);
    atomic_store(&replication->lost_series.pending_commands, 0);
}

void replication_note_copy(struct replication *replication, bool has_left_shard,
                           bool has_other_copy) {
    atomic_store(&replication->own_writes.has_left_shard, has_left_shard);
    atomic_store(&replication->own_writes.has_other_copy, has_other_copy);
}

void replication_note_contained(struct replication *replication, bool is_contained) {
    atomic_store(&replication->own_writes.is_contained, is_contained);
}

bool own_writes_guard_copy(const struct replication *replication) {
    const struct own_writes *own = &replication->own_writes;
    return !own->may_exist && !atomic_load(&replication->data_are_incomplete) &&
           atomic_load(&replication->primary.stream_number) >= own->saved_stream_number &&
           replication_key_count(replication) > 0;
}

struct bytes primary_info_field(struct bytes info, const char *name) {
    size_t len = strlen(name);
    while (info.len > 0) {
        struct bytes line = bytes_cut(&info, '\n');
        if (line.len <= len || !bytes_start_with(line, name) || line.data[len] != ':') continue;
        if (line.data[line.len - 1] == '\r') line.len--;
        return bytes_from(line, len + 1);
    }
    return bytes_of(NULL, 0);
}

void own_writes_read_info(struct replication *replication, struct bytes info) {
    struct own_writes *own = &replication->own_writes;
    struct history_end *theirs = &own->theirs;
    uint64_t valid_to = 0; /* The offset after the last byte that both histories have. */
    *theirs = (struct history_end){.id = ""};
    own->is_source_restored = bytes_equal_text(primary_info_field(info, "restored_data"), "1");
    if (!number_parse_u64(primary_info_field(info, "second_repl_offset"), &valid_to) ||
        valid_to == 0)
        return;
    bytes_to_text(primary_info_field(info, "master_replid2"), theirs->id, sizeof(theirs->id));
    theirs->offset = valid_to - 1;
    bytes_to_text(primary_info_field(info, "master_replid"), own->their_id, sizeof(own->their_id));
}

/* Whether `theirs` is the parent of the source's history. The last INFO may be another server's. */
static bool knows_parent(const struct replication *replication) {
    const struct own_writes *own = &replication->own_writes;
    const char *id = replication->primary.id;
    return strlen(own->theirs.id) == REPLICATION_ID_LEN &&
           (strcmp(id, own->their_id) == 0 || replication_is_renewal(id, own->their_id));
}

/* False: the history `id` is neither that of `end` nor an earlier one that it has renewed. */
static bool is_part_of(const char *id, const struct history_end *end, uint64_t *out_offset) {
    bool is_renewed = replication_is_renewal(end->id, id);
    *out_offset = is_renewed ? INT64_MAX : end->offset;
    return is_renewed || strcmp(id, end->id) == 0;
}

/* False: the source does not know this history. Otherwise it has it up to `out_offset`. */
static bool is_shared(const struct replication *replication, const char *id, uint64_t *out_offset) {
    struct history_end current = {.offset = replication->primary.offset};
    memcpy(current.id, replication->primary.id, sizeof(current.id));
    return id[0] != '\0' && (is_part_of(id, &current, out_offset) ||
                             (knows_parent(replication) &&
                              is_part_of(id, &replication->own_writes.theirs, out_offset)));
}

/* Whether the stream has no write between these two offsets. */
static bool is_reached(const struct replication *replication, uint64_t offset, uint64_t end) {
    return offset >= end - replication_idle_bytes(replication, end);
}

/* Whether the loaded append-only file has no write after `offset` of the history that it names. */
static bool log_ends_by(const struct replication *replication, uint64_t offset) {
    const struct log_history *log = &replication->log_history;
    uint64_t end = log->loaded.has_offset ? log->loaded.offset : log->loaded_end_offset;
    if (log->loaded.has_offset || end != 0) return is_reached(replication, offset, end);
    // The file does not tell its end, but a copy has nothing that the author of its history lacks.
    return !replication->own_writes.may_exist &&
           strcmp(log->loaded.id, replication->primary.id) == 0;
}

/* False: the source knows none of this server's histories. `out_offset` may be OFFSET_UNKNOWN. */
static bool find_parting(const struct replication *replication, uint64_t *out_offset) {
    const struct own_writes *own = &replication->own_writes;
    const struct history_note *loaded = &replication->log_history.loaded;
    uint64_t shared = 0;
    if (is_shared(replication, own->end.id, &shared)) {
        *out_offset = shared;
    } else if (strcmp(own->origin.id, loaded->id) != 0 &&
               is_shared(replication, own->origin.id, &shared)) {
        *out_offset = shared < own->origin.offset ? shared : own->origin.offset;
    } else if (is_shared(replication, loaded->id, &shared)) {
        // The offset has jumped at the start, so this can only tell whether it has everything.
        bool has_all = own->is_as_loaded && log_ends_by(replication, shared);
        *out_offset = has_all ? own->end.offset : OFFSET_UNKNOWN;
    } else {
        return false;
    }
    return true;
}

void own_writes_find(struct replication *replication) {
    struct own_writes *own = &replication->own_writes;
    struct unsaved_data *unsaved = &own->unsaved;
    *unsaved = (struct unsaved_data){.is_due = false};
    // The data's former primary still serves it, or has given all its keys to other shards.
    if (atomic_load(&own->has_left_shard) && atomic_load(&own->has_other_copy)) return;
    if (!own->may_exist) {
        if (!own_writes_guard_copy(replication)) return;
        note_end(replication);
        own->has_data = own->is_as_loaded = true;
        own->acknowledged_offset = OFFSET_UNKNOWN;
    }
    uint64_t parting = own->acknowledged_offset;
    bool is_related = find_parting(replication, &parting);
    bool lacks_commands =
        parting != OFFSET_UNKNOWN && !is_reached(replication, parting, own->end.offset);
    bool needs_snapshot = own->has_data && (!is_related || parting == OFFSET_UNKNOWN);
    if (!lacks_commands && !needs_snapshot) return;
    *unsaved = (struct unsaved_data){
        .is_due = true,
        .end = own->end,
        .parting_offset = lacks_commands ? parting : OFFSET_UNKNOWN,
        .needs_snapshot = needs_snapshot,
        .has_data = own->has_data,
        .is_of_cache = replication_keeps_keys_off_disk(replication),
    };
}

void own_writes_inherit_parent(struct replication *replication) {
    ASSERT_WORLD_STOPPED();
    const struct own_writes *own = &replication->own_writes;
    // In a cluster, the bus tells each node the history of its shard.
    if (replication->modules->is_cluster || !knows_parent(replication) ||
        strcmp(replication->id, own->their_id) != 0 ||
        own->theirs.offset > replication->primary.offset)
        return;
    memcpy(replication->second_id, own->theirs.id, sizeof(replication->second_id));
    replication->second_offset = (int64_t)own->theirs.offset + 1;
    replication_publish_history(replication);
}

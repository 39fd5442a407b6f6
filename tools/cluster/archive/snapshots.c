/* Fetches the snapshot of each shard that has none in this generation. Shards do not wait for each other,
 * since each is restored from its own snapshot and stream. */
#include <errno.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/archiver_internal.h"
#include "tools/cluster/executor/backup/backup_folder.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/source/snapshot_fetch.h"

/* Failing snapshots take at most a tenth of a node's time. */
enum { RETRY_FACTOR = 10, RETRY_MIN_MS = 1000, RETRY_MAX_MS = 3600 * 1000 };

struct snapshot_job {
    struct snapshot_job *next;
    struct archiver *archiver;
    struct address address;
    char name[ARCHIVE_NAME_CAP];
    uint64_t started_ms;
    pthread_t thread;
    struct snapshot_fetch fetch;

    /* The thread's own until `is_done`, except for the snapshot's history. */
    struct client *clock;
    struct archived_snapshot snapshot;
    uint64_t steady_ms; /* Of the snapshot's time. */
    char sha256[SHA256_TEXT_LEN + 1];
    struct buffer error; /* Empty: the file is whole. */
    _Atomic bool is_done;
};

/* -- the job's thread -- */

/* The node has begun the snapshot, so its time now is after all writes in it. */
static void read_time(void *arg) {
    struct snapshot_job *job = arg;
    struct reply *reply = executor_ask(job->clock, "STANDBY ARCHIVE 0");
    if (reply != NULL) job->snapshot.time_ms = info_number(reply->text, "time_ms");
    job->steady_ms = archiver_steady_ms();
    reply_destroy(reply);
}

static void receive(struct snapshot_job *job, struct client *client, int file) {
    const struct snapshot_request request = {
        .purpose = SNAPSHOT_FOR_ARCHIVE, .file = file, .note_begin = read_time, .arg = job};
    if (!snapshot_fetch_run(&job->fetch, client, &request, &job->error))
        buffer_append_u8(&job->error, '.');
    else if (site_digest(job->fetch.replication_id) != job->snapshot.history ||
             job->snapshot.time_ms == 0)
        buffer_append_text(&job->error, "the node has restarted, or changed its role.");
    else if (!disk_sync(file))
        buffer_append_text(&job->error, strerror(errno));
    job->snapshot.offset = job->fetch.offset;
}

static void *fetch(void *arg) {
    struct snapshot_job *job = arg;
    struct archiver *archiver = job->archiver;
    const struct partial_name partial = partial_name_of(job->name);
    int file = disk_open(archiver->folder, partial.text, O_WRONLY | O_CREAT | O_EXCL);
    if (file < 0) buffer_append_text(&job->error, strerror(errno));
    if (file >= 0) job->clock = site_dial(archiver->site, &job->address, &job->error);
    struct client *client = job->clock != NULL
                                ? site_dial_compressed(archiver->site, &job->address, &job->error)
                                : NULL;
    if (client != NULL) receive(job, client, file);
    client_destroy(client);
    client_destroy(job->clock);
    if (file >= 0) close(file);
    if (job->error.len > 0 ||
        !backup_folder_measure(archiver->options.folder, partial.text, &job->snapshot.bytes,
                               job->sha256, &job->error))
        disk_clean_up(archiver->folder, partial.text); // At once, since the log may need its room.
    job->is_done = true;
    return NULL;
}

/* -- the main thread -- */

static void start(struct archiver *archiver, const struct source_node *node, uint64_t history) {
    for (const struct snapshot_job *job = archiver->snapshots; job != NULL; job = job->next)
        if (job->snapshot.history == history) return;
    struct snapshot_job *job = mem_alloc(sizeof(*job));
    *job = (struct snapshot_job){.next = archiver->snapshots,
                                 .archiver = archiver,
                                 .address = node->address,
                                 .started_ms = clock_monotonic_ms(),
                                 .snapshot.history = history};
    snapshot_fetch_init(&job->fetch);
    snprintf(job->name, sizeof(job->name), "%.*s/%llu-%016llx.rdb", ARCHIVE_GENERATION_LEN,
             archiver->log.name, (unsigned long long)clock_wall_ms(), (unsigned long long)history);
    job->snapshot.file = bytes_of_text(job->name);
    job->snapshot.sha256 = bytes_of(job->sha256, SHA256_TEXT_LEN);
    if (archiver_start_thread(archiver, &job->thread, "snapshot", fetch, job))
        archiver->snapshots = job;
    else
        mem_free(job);
}

static void remove_job(struct snapshot_job **place, bool keeps_file) {
    struct snapshot_job *job = *place;
    *place = job->next;
    pthread_join(job->thread, NULL);
    if (!keeps_file) disk_clean_up(job->archiver->folder, partial_name_of(job->name).text);
    buffer_deinit(&job->error);
    mem_free(job);
}

static uint64_t retry_at_ms(const struct snapshot_job *job) {
    uint64_t now_ms = clock_monotonic_ms();
    return now_ms + min_u64(RETRY_MIN_MS + RETRY_FACTOR * (now_ms - job->started_ms), RETRY_MAX_MS);
}

static void note_failure(struct archiver *archiver, const struct snapshot_job *job) {
    archiver_say(archiver, LINK_WARNING,
                 "The snapshot of %s:%d has failed, and is taken again later: %.*s",
                 job->address.host, job->address.port, BYTES_PRINTED(buffer_view(&job->error)));
    struct recording *recording = recordings_find(&archiver->recordings, job->snapshot.history);
    if (recording != NULL) recording->snapshot_failure_count++;
    for (struct source_node *node = archiver->source.nodes; node != NULL; node = node->next)
        if (recording != NULL && node->recording == recording)
            node->next_snapshot_ms = retry_at_ms(job);
}

bool snapshots_advance(struct archiver *archiver) {
    uint64_t failure_count = 0;
    for (const struct source_node *node = archiver->source.nodes; node != NULL; node = node->next) {
        const struct recording *recording = node->recording;
        if (recording != NULL) failure_count += recording->snapshot_failure_count;
        if (recording != NULL && recording_has_segments(recording) &&
            !recording->checkpoint.has_base && clock_monotonic_ms() >= node->next_snapshot_ms)
            start(archiver, node, recording->checkpoint.next.history);
    }
    archiver->health.snapshot_failure_count = failure_count;
    bool are_done = true;
    for (struct snapshot_job **place = &archiver->snapshots; *place != NULL;) {
        bool is_done = (*place)->is_done;
        are_done &= is_done;
        if (is_done && (*place)->error.len > 0) {
            note_failure(archiver, *place);
            remove_job(place, false);
        } else {
            place = &(*place)->next;
        }
    }
    return are_done && archiver->snapshots != NULL;
}

/* If the shard's clock was set back meanwhile, its recording need not reach the snapshot's time. */
static enum snapshot_verdict offer(struct archiver *archiver, const struct snapshot_job *job) {
    struct archived_snapshot snapshot = job->snapshot;
    const struct recording *recording = recordings_find(&archiver->recordings, snapshot.history);
    if (recording != NULL && recording->steady_ms > job->steady_ms + CLOCK_STEP_MS)
        snapshot.time_ms = min_u64(snapshot.time_ms, recording->checkpoint.next.end_ms);
    return recordings_offer_snapshot(&archiver->recordings, &snapshot);
}

void snapshots_list(struct archiver *archiver, struct buffer *names) {
    for (struct snapshot_job **place = &archiver->snapshots, *job; (job = *place) != NULL;) {
        enum snapshot_verdict verdict =
            job->is_done && job->error.len == 0 ? offer(archiver, job) : SNAPSHOT_AHEAD;
        if (verdict == SNAPSHOT_TAKEN) {
            index_add_snapshot(&archiver->log.index, &job->snapshot);
            archiver->summary.snapshot_bytes += job->snapshot.bytes;
            archiver->upkeep.snapshot_bytes += job->snapshot.bytes;
            buffer_append(names, job->name, sizeof(job->name));
        }
        if (verdict == SNAPSHOT_AHEAD)
            place = &job->next;
        else
            remove_job(place, verdict == SNAPSHOT_TAKEN);
    }
}

/* These snapshots may have filled the disk, so they are not repeated at once either. */
void snapshots_cancel(struct archiver *archiver) {
    pthread_mutex_lock(&archiver->lock);
    for (struct snapshot_job *job = archiver->snapshots; job != NULL; job = job->next) {
        snapshot_fetch_cancel(&job->fetch);
        archiver->next_snapshot_ms = max_u64(archiver->next_snapshot_ms, retry_at_ms(job));
    }
    pthread_mutex_unlock(&archiver->lock);
    while (archiver->snapshots != NULL)
        remove_job(&archiver->snapshots, false);
}

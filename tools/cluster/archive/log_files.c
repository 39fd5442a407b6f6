/* Writes the log files, and takes the archiver's state back from the newest one. */
#include <errno.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/disk.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/archiver_internal.h"
#include "tools/cluster/plan/moment.h"

#define GENERATION_FORMAT "%Y%m%dT%H%M%SZ"
/* A generation also ends when its replay would take much longer than the loading of its snapshots. */
enum { STREAM_PER_SNAPSHOT = 8, STREAM_MIN_BYTES = 1 << 30 };

struct partial_name partial_name_of(const char *name) {
    struct partial_name partial;
    snprintf(partial.text, sizeof(partial.text), "%s" PARTIAL, name);
    return partial;
}

uint64_t generation_time_ms(const char *name) {
    struct tm parts = {0};
    return strptime(name, GENERATION_FORMAT, &parts) != NULL ? (uint64_t)timegm(&parts) * 1000 : 0;
}

static void generation_name_at(uint64_t time_ms, char out[ARCHIVE_NAME_CAP]) {
    time_t seconds = (time_t)(time_ms / 1000);
    struct tm parts = {0};
    gmtime_r(&seconds, &parts);
    strftime(out, ARCHIVE_NAME_CAP, GENERATION_FORMAT, &parts);
}

static void report_gaps(struct archiver *archiver, struct bytes index, uint64_t frames_end) {
    struct buffer found = {0};
    gap_finder_add(&archiver->gaps, index, frames_end + index.len, &found);
    const struct time_range *gaps = (const void *)found.data;
    for (size_t i = 0; i < found.len / sizeof(*gaps); i++) {
        archiver_say(archiver, LINK_WARNING,
                     "The archive has a gap: no moment from %s to %s can be restored.",
                     moment_format(gaps[i].from_ms).text, moment_format(gaps[i].to_ms).text);
        archiver->health.gap_end_ms = gaps[i].to_ms;
    }
    buffer_deinit(&found);
}

/* -- recovery -- */

/* The wall clock gives an estimate of the steady times, until the readers have stored new segments. A
 * history that has no segment in the last file has ended before those that have one. */
static void recover_recordings(struct archiver *archiver, const struct log_index *index) {
    const struct checkpoint *checkpoints = (const void *)index->checkpoints.data;
    uint64_t now_ms = archiver_steady_ms();
    uint64_t wall_ms = clock_wall_ms();
    uint64_t closed_ms = now_ms;
    uint64_t last_ms = 0;
    for (size_t i = 0; i < index->checkpoints.len / sizeof(*checkpoints); i++) {
        const struct segment *next = &checkpoints[i].next;
        struct recording *recording = recordings_put(&archiver->recordings, &checkpoints[i]);
        recording->steady_ms = now_ms - sub_or_zero(wall_ms, next->end_ms);
        if (!index_has_history(index, next->history)) continue;
        closed_ms = min_u64(closed_ms, recording->steady_ms);
        last_ms = max_u64(last_ms, next->end_ms);
    }
    for (struct recording *each = archiver->recordings.newest; each != NULL; each = each->older)
        if (!index_has_history(index, each->checkpoint.next.history))
            each->steady_ms = min_u64(each->steady_ms, closed_ms - 1);
    archiver->recordings.restorable_steady_ms =
        index->summary.restorable_ms == 0
            ? 0
            : now_ms - sub_or_zero(wall_ms, index->summary.restorable_ms);
    archiver->base_steady_ms = now_ms - sub_or_zero(wall_ms, index->summary.base_ms);
    archiver->has_step_in_generation =
        last_ms != 0 && index->summary.base_ms > last_ms + TIMELINE_SKEW_MAX_MS;
}

static void take_state(struct archiver *archiver, const struct log_index *index,
                       struct bytes text) {
    const struct segment *segments = (const void *)index->segments.data;
    archiver->summary = index->summary;
    buffer_clear(&archiver->source.members);
    buffer_append_bytes(&archiver->source.members, index->summary.members);
    recover_recordings(archiver, index);
    uint64_t frames_end = ARCHIVE_HEAD_BYTES;
    for (size_t i = 0; i < index->segments.len / sizeof(*segments); i++)
        frames_end += segments[i].stored_len;
    report_gaps(archiver, text, frames_end);
}

/* False: the file is damaged, and the one before it has to do. */
static bool recover_from(struct archiver *archiver, const char *name) {
    struct buffer text = {0};
    struct buffer error = {0};
    struct log_index index = {0};
    enum status status = archive_read_index(archiver->options.folder, name, &text, &index, &error);
    bool is_damaged = status == STATUS_BAD_FORMAT || status == STATUS_BAD_CHECKSUM;
    if (archiver->last_log[0] == '\0') {
        memcpy(archiver->last_log, name, ARCHIVE_NAME_CAP);
        archiver->needs_generation = is_damaged;
    }
    if (status == STATUS_OK)
        take_state(archiver, &index, buffer_view(&text));
    else
        archiver_say(archiver, is_damaged ? LINK_WARNING : LINK_FAILURE, "%.*s.",
                     BYTES_PRINTED(buffer_view(&error)));
    index_deinit(&index);
    buffer_deinit(&error);
    buffer_deinit(&text);
    return !is_damaged;
}

bool log_recover(struct archiver *archiver) {
    const char *folder = archiver->options.folder;
    struct archive_names generations = archive_list_generations(folder);
    bool is_found = false;
    recordings_deinit(&archiver->recordings);
    gap_finder_deinit(&archiver->gaps);
    archiver->summary = (struct archive_summary){0};
    archiver->last_log[0] = '\0';
    archiver->needs_generation = true;
    if (generations.error != 0)
        archiver_say(archiver, LINK_FAILURE, "%s can't be read: %s", folder,
                     strerror(generations.error));
    for (size_t i = generations.count; !is_found && !archiver->has_failed && i-- > 0;) {
        struct archive_names logs = archive_list_files(folder, generations.items[i], ".log");
        if (logs.error != 0)
            archiver_say(archiver, LINK_FAILURE, "%s/%s can't be read: %s", folder,
                         generations.items[i], strerror(logs.error));
        for (size_t k = logs.count; !is_found && k-- > 0;)
            is_found = recover_from(archiver, logs.items[k]);
        mem_free(logs.items);
    }
    mem_free(generations.items);
    return !archiver->has_failed;
}

/* -- the open file -- */

/* Invariant 7: a generation ends only once it has its base. A reader looks for large steps of a clock only
 * between generations, so such a step ends one too. */
static bool is_generation_due(const struct archiver *archiver) {
    const struct archive_summary *summary = &archiver->summary;
    if (summary->base_ms == 0 || archiver->snapshots != NULL || archiver->is_draining) return false;
    return archiver->has_step_in_generation ||
           archiver->recordings.restorable_steady_ms >=
               archiver->base_steady_ms + archiver->options.base_every_ms ||
           summary->stream_bytes >
               max_u64(STREAM_MIN_BYTES, STREAM_PER_SNAPSHOT * summary->snapshot_bytes);
}

/* Its name sorts after the last one, whatever the clock says. */
static bool begin_generation(struct archiver *archiver) {
    struct archive_summary *summary = &archiver->summary;
    char name[ARCHIVE_NAME_CAP];
    generation_name_at(max_u64(clock_wall_ms(), generation_time_ms(archiver->last_log) + 1000),
                       name);
    archive_name_log(name, 1, archiver->log.name);
    recordings_begin_generation(&archiver->recordings);
    summary->base_ms = summary->snapshot_bytes = summary->stream_bytes = 0;
    archiver->needs_generation = archiver->has_step_in_generation = false;
    return (mkdirat(archiver->folder, name, 0777) == 0 || errno == EEXIST) &&
           disk_sync_folder(archiver->folder);
}

void log_open(struct archiver *archiver) {
    struct log_file *log = &archiver->log;
    bool begins = archiver->needs_generation || is_generation_due(archiver);
    *log =
        (struct log_file){.file = -1, .len = ARCHIVE_HEAD_BYTES, .opened_ms = clock_monotonic_ms()};
    if (!begins)
        archive_name_log(archiver->last_log, archive_log_number(archiver->last_log) + 1, log->name);
    if (!begins || begin_generation(archiver))
        log->file = disk_open(archiver->folder, partial_name_of(log->name).text,
                              O_WRONLY | O_CREAT | O_TRUNC);
    if (log->file >= 0 && disk_write(log->file, BYTES_LITERAL(ARCHIVE_MAGIC), NULL)) return;
    archiver_fail_to_write(archiver);
    log_discard(archiver);
}

void log_append(struct archiver *archiver, struct segment *segment, struct bytes frame) {
    struct log_file *log = &archiver->log;
    if (archiver->is_stopping) return;
    if (!disk_write(log->file, frame, NULL)) archiver_fail_to_write(archiver);
    segment->stored_at = log->len;
    index_add_segment(&log->index, segment);
    log->len += frame.len;
    log->stream_bytes += segment->end - segment->begin;
}

void log_note_time(struct archiver *archiver, const char *node, uint64_t passed_ms,
                   uint64_t time_ms) {
    // A promoted replica may begin some seconds before the end of a deposed primary.
    if (time_ms + TIMELINE_SKEW_MAX_MS >= passed_ms) return;
    archiver->has_step_in_file = archiver->has_step_in_generation = true;
    archiver_say(archiver, LINK_WARNING,
                 "The clock of %s has gone back from %s to %s. The times between these are "
                 "ambiguous in the archive.",
                 node, moment_format(passed_ms).text, moment_format(time_ms).text);
}

void log_discard(struct archiver *archiver) {
    struct log_file *log = &archiver->log;
    if (log->file < 0) return;
    close(log->file);
    log->file = -1;
    buffer_deinit(&log->index);
    disk_clean_up(archiver->folder, partial_name_of(log->name).text);
}

/* -- closing it -- */

static void finish_index(struct archiver *archiver) {
    struct log_file *log = &archiver->log;
    archiver->summary.stream_bytes += log->stream_bytes;
    bool had_base = archiver->summary.base_ms != 0;
    recordings_summarise(&archiver->recordings, &archiver->summary);
    if (!had_base) archiver->base_steady_ms = archiver->recordings.restorable_steady_ms;
    // The search for gaps compares times, so it begins again after a step.
    if (archiver->has_step_in_file) gap_finder_deinit(&archiver->gaps);
    archiver->has_step_in_file = false;
    for (const struct recording *each = archiver->recordings.newest; each != NULL;
         each = each->older)
        if (recording_has_segments(each)) index_add_checkpoint(&log->index, &each->checkpoint);
    struct archive_summary summary = archiver->summary;
    summary.unsharded = bytes_of_text(archiver->source.unsharded.text);
    summary.members = buffer_view(&archiver->source.members);
    summary.file = bytes_of_text(log->name);
    summary.previous = bytes_of_text(archiver->last_log);
    index_finish(&log->index, &summary);
    memcpy(archiver->last_log, log->name, ARCHIVE_NAME_CAP);
}

static bool give_name(const struct archiver *archiver, const char *name) {
    char generation[ARCHIVE_GENERATION_LEN + 1];
    bytes_to_text(bytes_of(name, ARCHIVE_GENERATION_LEN), generation, sizeof(generation));
    int folder = disk_open(archiver->folder, generation, O_RDONLY | O_DIRECTORY);
    if (folder < 0) return false;
    bool is_named =
        disk_rename(archiver->folder, partial_name_of(name).text, archiver->folder, name) &&
        disk_sync_folder(folder);
    close(folder);
    return is_named;
}

/* Retention compares a file's date with the archiver's clock, which a file server does not share. A file
 * system that refuses this keeps its own date. */
static void set_date(int file) {
    const struct timespec date = {.tv_sec = (time_t)(clock_wall_ms() / 1000)};
    (void)futimens(file, (const struct timespec[]){{.tv_nsec = UTIME_OMIT}, date});
}

/* Invariant 1: the log file gets its name last, so that it lists no snapshot that a crash could lose. */
static bool publish(struct archiver *archiver, struct log_file *log, struct bytes snapshots) {
    bool is_durable = disk_write(log->file, buffer_view(&log->index), NULL) && disk_sync(log->file);
    if (is_durable) set_date(log->file);
    for (size_t at = 0; is_durable && at < snapshots.len; at += ARCHIVE_NAME_CAP)
        is_durable = give_name(archiver, (const char *)snapshots.data + at);
    is_durable = (is_durable && give_name(archiver, log->name)) || archiver_fail_to_write(archiver);
    close(log->file);
    if (is_durable) {
        upkeep_note_files(archiver, log->name);
        report_gaps(archiver, buffer_view(&log->index), log->len);
    }
    buffer_deinit(&log->index);
    return is_durable;
}

/* The readers write into the next file while this one is synced. */
bool log_rotate(struct archiver *archiver) {
    struct buffer snapshots = {0};
    struct log_file closed = {.file = -1};
    pthread_mutex_lock(&archiver->lock);
    bool is_whole = !archiver->is_stopping;
    if (is_whole) snapshots_list(archiver, &snapshots);
    archiver->log.opened_ms = clock_monotonic_ms();
    if (is_whole && archiver->log.index.len > 0) {
        finish_index(archiver);
        closed = archiver->log;
        log_open(archiver);
    }
    pthread_mutex_unlock(&archiver->lock);
    if (closed.file >= 0) is_whole = publish(archiver, &closed, buffer_view(&snapshots));
    buffer_deinit(&snapshots);
    return is_whole;
}

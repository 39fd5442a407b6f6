/* Runs the copy command, and removes the generations that no kept moment needs. Both may take long, so
 * they have a thread of their own. */

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/archiver_internal.h"
#include "tools/cluster/executor/output/waiting.h"

enum { COPY_RETRY_MS = 2000, EXPIRY_EVERY_MS = 60000 };

/* -- copying -- */

static void add_generation(struct buffer *list, const void *name) {
    if (list->len > 0 && memmem(list->data, list->len, name, ARCHIVE_GENERATION_LEN) != NULL)
        return;
    if (list->len > 0) buffer_append_u8(list, ' ');
    buffer_append(list, name, ARCHIVE_GENERATION_LEN);
}

void upkeep_note_files(struct archiver *archiver, const char *name) {
    pthread_mutex_lock(&archiver->lock);
    add_generation(&archiver->upkeep.generations, name);
    archiver->upkeep.restorable_ms = archiver->recordings.restorable_steady_ms;
    archiver->upkeep.file_count++;
    pthread_mutex_unlock(&archiver->lock);
}

/* False: the command has failed, and the files stay due. */
static bool copy_new_files(struct archiver *archiver) {
    struct buffer *due = &archiver->upkeep.generations;
    pthread_mutex_lock(&archiver->lock);
    char *generations = due->len > 0 ? bytes_copy_text(buffer_view(due)) : NULL;
    uint64_t restorable_ms = archiver->upkeep.restorable_ms;
    uint64_t file_count = archiver->upkeep.file_count;
    uint64_t snapshot_bytes = archiver->upkeep.snapshot_bytes;
    pthread_mutex_unlock(&archiver->lock);
    if (generations == NULL) return true;
    size_t len = strlen(generations);
    bool is_copied =
        archiver->options.copy_command == NULL || copy_command_run(archiver, generations);
    mem_free(generations);
    if (!is_copied) return false;
    if (restorable_ms != 0) archiver->health.copied_ms = restorable_ms;
    pthread_mutex_lock(&archiver->lock);
    archiver->upkeep.snapshot_bytes -= snapshot_bytes;
    // The last of these generations may have got a file meanwhile.
    buffer_consume(due,
                   file_count == archiver->upkeep.file_count ? len : len - ARCHIVE_GENERATION_LEN);
    pthread_mutex_unlock(&archiver->lock);
    return true;
}

/* -- the thread -- */

static void *run(void *arg) {
    struct archiver *archiver = arg;
    uint64_t copy_ms = 0;
    uint64_t expiry_ms = 0;
    struct retention_clock clock = {0};
    for (bool is_last = false; !is_last; waiting_sleep_us(UINT64_C(5) * NAP_US)) {
        is_last = archiver->upkeep.is_ending;
        pthread_mutex_lock(&archiver->lock);
        uint64_t source_ms = archiver->source.time_ms;
        pthread_mutex_unlock(&archiver->lock);
        if (!is_last && clock_monotonic_ms() < copy_ms) continue;
        if (!copy_new_files(archiver)) {
            archiver_say(archiver, is_last ? LINK_FAILURE : LINK_WARNING,
                         "The copy command has failed, so the newest files are only in %s.",
                         archiver->options.folder);
            copy_ms = clock_monotonic_ms() + COPY_RETRY_MS;
        } else if (!is_last && source_ms != 0 && clock_monotonic_ms() >= expiry_ms) {
            retention_remove_expired(archiver, &clock, source_ms);
            expiry_ms =
                clock_monotonic_ms() + min_u64(archiver->options.keep_ms / 4, EXPIRY_EVERY_MS);
        }
    }
    return NULL;
}

/* An earlier run may have left files that it has not copied. Until the first copy the lag counts from the
 * start, so that an archive which never becomes restorable raises the alert, too. */
bool upkeep_start(struct archiver *archiver) {
    struct archive_names generations = archive_list_generations(archiver->options.folder);
    for (size_t i = 0;
         i < generations.count && strcmp(generations.items[i], archiver->last_log) < 0; i++)
        upkeep_note_files(archiver, generations.items[i]);
    mem_free(generations.items);
    archiver->upkeep.snapshot_bytes = archiver->summary.snapshot_bytes;
    archiver->health.copied_ms = archiver->summary.restorable_ms != 0
                                     ? archiver->recordings.restorable_steady_ms
                                     : archiver_steady_ms();
    return archiver_start_thread(archiver, &archiver->upkeep.thread, "upkeep", run, archiver);
}

void upkeep_finish(struct archiver *archiver) {
    archiver->upkeep.is_ending = true;
    pthread_join(archiver->upkeep.thread, NULL);
}

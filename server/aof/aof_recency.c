/* Tracks whether the dump file or the files of the manifest have the newer data.
 *
 * If the process ends while the log waits for its first base, the next start must choose between
 * them. Modification times cannot decide that: they can be equal, clocks are set back, and a save
 * that ends late has the data of its beginning. So the order is tracked in memory, by the numbers
 * of saves, and is recorded as marks in the folder while the log waits.
 *
 * A rewrite that was cancelled may still replace the manifest, and no other thread waits for that. So
 * while it runs, the manifest that it may write gets a mark of its own.
 */
#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/aof/aof_internal.h"
#include "server/base/check.h"
#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/number.h"

/* -- the marks -- */

/* The name up to the number. */
static void mark_stem(const struct aof *aof, enum aof_mark mark, char out[static NAME_MAX_BYTES]) {
    static const char *const parts[][2] = {
        [AOF_MARK_OUTDATED] = {"outdated-", "."},
        [AOF_MARK_NEWER] = {"newer-than-dump-", "."},
        [AOF_MARK_UNORDERED] = {"awaiting-base-", "."},
        [AOF_MARK_OLD_OUTDATED] = {"temp-", ".outdated."},
    };
    snprintf(out, NAME_MAX_BYTES, "%s%s%s", parts[mark][0], aof->options->file_prefix,
             parts[mark][1]);
}

static void mark_name(const struct aof *aof, enum aof_mark mark, uint64_t sequence,
                      char out[static NAME_MAX_BYTES]) {
    mark_stem(aof, mark, out);
    size_t len = strlen(out);
    snprintf(out + len, NAME_MAX_BYTES - len, "%" PRIu64, sequence);
}

static bool has_mark_for(const struct aof *aof, enum aof_mark mark, uint64_t sequence) {
    char name[NAME_MAX_BYTES];
    mark_name(aof, mark, sequence, name);
    return aof_file_exists(aof, name);
}

bool aof_has_mark(const struct aof *aof, enum aof_mark mark) {
    return has_mark_for(aof, mark, aof->manifest.increment_sequence);
}

bool aof_is_marked_outdated(const struct aof *aof, uint64_t sequence) {
    return has_mark_for(aof, AOF_MARK_OUTDATED, sequence) ||
           has_mark_for(aof, AOF_MARK_OLD_OUTDATED, sequence);
}

static void remove_mark(struct aof *aof, enum aof_mark mark, uint64_t sequence) {
    char name[NAME_MAX_BYTES];
    mark_name(aof, mark, sequence, name);
    if (aof_file_exists(aof, name)) disk_clean_up(aof->folder, name);
}

/* Removes all marks but those with the number `kept`. A mark with a higher number would otherwise
 * come into force with a later manifest. */
static void remove_other_marks(struct aof *aof, uint64_t kept) {
    int copy = aof->folder < 0 ? -1 : openat(aof->folder, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *folder = copy < 0 ? NULL : fdopendir(copy);
    if (folder == NULL) return;
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        for (enum aof_mark mark = 0; mark < AOF_MARK_COUNT; mark++) {
            char stem[NAME_MAX_BYTES];
            uint64_t sequence = 0;
            mark_stem(aof, mark, stem);
            struct bytes name = bytes_of_text(entry->d_name);
            if (bytes_start_with(name, stem) &&
                number_parse_u64(bytes_from(name, strlen(stem)), &sequence) && sequence != kept)
                disk_clean_up(aof->folder, entry->d_name);
        }
    }
    closedir(folder);
}

enum marking { MARKING_NONE, MARKING_DONE, MARKING_FAILED };

static enum marking mark_log(struct aof *aof, struct aof_age age, uint64_t sequence) {
    if (age.kind == AOF_AGE_ABSENT || age.kind == AOF_AGE_CURRENT) return MARKING_NONE;
    enum aof_mark mark = aof->recency.dump_number > age.save_number ? AOF_MARK_OUTDATED
                         : age.kind == AOF_AGE_ENDED                ? AOF_MARK_NEWER
                                                                    : AOF_MARK_UNORDERED;
    if (mark == AOF_MARK_UNORDERED) { // A process in between may have saved.
        remove_mark(aof, AOF_MARK_NEWER, sequence);
        aof_flag_set(aof, AOF_FLAG_NEWER_THAN_DUMP, false);
    }
    char name[NAME_MAX_BYTES];
    int file = -1;
    mark_name(aof, mark, sequence, name);
    if (aof_file_exists(aof, name)) return MARKING_DONE;
    if (aof_file_open(aof, name, false, &file) == STATUS_OK) {
        close(file);
        return MARKING_DONE;
    }
    log_warning("If the server ends before the new append-only file has its first base, the next "
                "start may load the old data");
    return MARKING_FAILED;
}

/* folder_lock is held. */
static enum marking write_marks(struct aof *aof) {
    const struct aof_recency *recency = &aof->recency;
    if (!aof_lacks_base(aof) || aof->folder < 0) return MARKING_NONE;
    enum marking listed = mark_log(aof, recency->listed, recency->sequence);
    enum marking next = mark_log(aof, recency->next, recency->sequence + 1);
    return listed > next ? listed : next;
}

/* -- events -- */

static struct aof_age ending_now(const struct aof *aof) {
    return (struct aof_age){AOF_AGE_ENDED,
                            snapshot_last_save_number(aof->made_of.modules->snapshotter)};
}

void aof_recency_record(struct aof *aof) {
    ASSERT_PARKED();
    pthread_mutex_lock(&aof->folder_lock);
    enum marking marking = write_marks(aof);
    // The log waits no more. A dump that is newer than the listed files stays so.
    if (aof_state_of(aof) == AOF_OFF) {
        remove_mark(aof, AOF_MARK_NEWER, aof->recency.sequence);
        remove_mark(aof, AOF_MARK_UNORDERED, aof->recency.sequence);
    }
    pthread_mutex_unlock(&aof->folder_lock);
    if (marking == MARKING_DONE) aof_request_folder_sync(aof);
}

bool aof_recency_note_save(void *state, uint64_t save_number) {
    struct aof *aof = state;
    pthread_mutex_lock(&aof->folder_lock);
    if (save_number > aof->recency.dump_number) aof->recency.dump_number = save_number;
    enum marking marking = write_marks(aof);
    pthread_mutex_unlock(&aof->folder_lock);
    return marking == MARKING_NONE || (marking == MARKING_DONE && aof_names_sync(aof));
}

void aof_recency_open(struct aof *aof, uint64_t sequence) {
    pthread_mutex_lock(&aof->folder_lock);
    aof->recency.listed = (struct aof_age){.kind = AOF_AGE_CURRENT};
    aof->recency.sequence = sequence;
    remove_other_marks(aof, UINT64_MAX);
    aof_flag_set(aof, AOF_FLAG_NEWER_THAN_DUMP, false);
    pthread_mutex_unlock(&aof->folder_lock);
}

void aof_recency_loaded(struct aof *aof) {
    pthread_mutex_lock(&aof->folder_lock);
    aof->recency.listed = (struct aof_age){.kind = AOF_AGE_ENDED}; // No save precedes the load.
    pthread_mutex_unlock(&aof->folder_lock);
}

void aof_recency_close(struct aof *aof) {
    ASSERT_PARKED();
    struct aof_recency *recency = &aof->recency;
    pthread_mutex_lock(&aof->folder_lock);
    if (recency->listed.kind == AOF_AGE_CURRENT) {
        recency->listed = ending_now(aof);
        // A rewrite lists its increment before its scan begins.
        if (aof->rewrite != NULL) recency->next = recency->listed;
    }
    if (recency->next.kind == AOF_AGE_CURRENT) recency->next = ending_now(aof);
    pthread_mutex_unlock(&aof->folder_lock);
}

void aof_recency_adopt_dump(struct aof *aof) {
    ASSERT_PARKED();
    uint64_t number = snapshot_supersede_saves(aof->made_of.modules->snapshotter);
    pthread_mutex_lock(&aof->folder_lock);
    aof->recency.dump_number = number;
    pthread_mutex_unlock(&aof->folder_lock);
}

void aof_recency_begin_rewrite(struct aof *aof) {
    ASSERT_PARKED();
    struct aof_recency *recency = &aof->recency;
    pthread_mutex_lock(&aof->folder_lock);
    recency->sequence = aof->manifest.increment_sequence;
    if (!aof_has_files(aof))
        recency->listed = (struct aof_age){.kind = AOF_AGE_ABSENT};
    else if (recency->listed.kind == AOF_AGE_ABSENT)
        recency->listed.kind = AOF_AGE_UNKNOWN;
    remove_other_marks(aof, recency->sequence);
    pthread_mutex_unlock(&aof->folder_lock);
    aof_recency_record(aof);
}

void aof_recency_begin_scan(struct aof *aof, bool has_increment) {
    ASSERT_PARKED();
    pthread_mutex_lock(&aof->folder_lock);
    aof->recency.next = has_increment ? (struct aof_age){.kind = AOF_AGE_CURRENT} : ending_now(aof);
    pthread_mutex_unlock(&aof->folder_lock);
    if (!has_increment) aof_recency_record(aof);
}

void aof_recency_end_rewrite(struct aof *aof, enum aof_listing listing) {
    ASSERT_PARKED();
    struct aof_recency *recency = &aof->recency;
    pthread_mutex_lock(&aof->folder_lock);
    if (listing != AOF_LISTING_NONE) recency->listed = recency->next;
    recency->next = (struct aof_age){.kind = AOF_AGE_ABSENT};
    recency->sequence = aof->manifest.increment_sequence;
    if (listing == AOF_LISTING_DURABLE) {
        remove_other_marks(aof, recency->sequence);
        aof_flag_set(aof, AOF_FLAG_NEWER_THAN_DUMP, false);
    }
    pthread_mutex_unlock(&aof->folder_lock);
}

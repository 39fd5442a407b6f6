/* Tracks whether the dump file or the files of the manifest have the newer data.
 *
 * A start must choose between them. Modification times cannot decide that: they can be equal, clocks
 * are set back, and a save that ends late has the data of its beginning. So the order is tracked in
 * memory, by the numbers of saves, and is recorded in the folder as empty files of three kinds:
 *
 * - A *mark* says that the listed files no longer receive writes, and whether a dump is newer.
 * - A *cover* names a dump whose data the listed files have. A dump without a cover was either saved
 *   later, or put there by an operator or another program.
 * - A *seal* has a digest of the listed files while the log is off. If they no longer match it, an
 *   operator has changed them, and marks and covers are void.
 *
 * A rewrite that was cancelled may still replace the manifest, and no other thread waits for that. So
 * while it runs, the manifest that it may write gets a mark of its own.
 */
#include "server/aof/aof_recency.h"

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
#include "server/snapshot/dump_origin.h"

static DIR *list_folder(const struct aof *aof) {
    int copy =
        aof->folder.fd < 0 ? -1 : openat(aof->folder.fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *list = copy < 0 ? NULL : fdopendir(copy);
    if (list == NULL && copy >= 0) close(copy);
    return list;
}

static bool create_empty(struct aof *aof, const char *name) {
    int file = -1;
    if (aof_file_exists(aof, name)) return true;
    if (aof_file_open(aof, name, false, &file) != STATUS_OK) return false;
    close(file);
    return true;
}

/* Whether the markers in the folder are about the dump in `parent`, and no other server maintains them.
 * folder.lock is held. */
static bool may_mark(const struct aof *aof, int parent) {
    return aof_folder_is_in(aof, parent) && (aof_is_on(aof) || !aof_is_owned_by_other(aof));
}

/* -- the covers; folder.lock is held, or no other thread runs -- */

enum { COVER_FIELD_LEN = 17 }; /* A dot and 16 digits. */

struct cover_name {
    char text[NAME_MAX_BYTES];
    size_t stem_len; /* Up to the two fields of the identity. */
};

static struct cover_name name_cover(const struct aof *aof, struct dump_identity dump) {
    struct cover_name name;
    snprintf(name.text, sizeof(name.text), "covers-dump-%.255s.%016" PRIx64 ".%016" PRIx64,
             aof->options->file_prefix, dump.name, dump.digest);
    name.stem_len = strlen(name.text) - (size_t)2 * COVER_FIELD_LEN;
    return name;
}

static bool is_cover(const char *entry, const struct cover_name *like) {
    return strlen(entry) == strlen(like->text) && strncmp(entry, like->text, like->stem_len) == 0;
}

static void remove_cover(struct aof *aof, struct dump_identity dump) {
    const struct cover_name name = name_cover(aof, dump);
    if (aof_file_exists(aof, name.text)) disk_clean_up(aof->folder.fd, name.text);
}

/* `kept` may be NULL. */
static void remove_covers(struct aof *aof, const struct dump_identity *kept) {
    const struct cover_name name =
        name_cover(aof, kept != NULL ? *kept : (struct dump_identity){0});
    DIR *list = list_folder(aof);
    if (list == NULL) return;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;)
        if (is_cover(entry->d_name, &name) &&
            (kept == NULL || strcmp(entry->d_name, name.text) != 0))
            disk_clean_up(aof->folder.fd, entry->d_name);
    closedir(list);
}

/* A missing cover loses no data: the next start keeps the file that it does not load. */
static bool add_cover(struct aof *aof, struct dump_identity dump) {
    return create_empty(aof, name_cover(aof, dump).text);
}

static struct dump_identity own_dump(const struct aof *aof) {
    return snapshot_own_identity(aof->snapshotter);
}

static void cover_only(struct aof *aof, struct dump_identity dump) {
    if (add_cover(aof, dump)) remove_covers(aof, &dump);
}

enum startup_cover aof_read_cover(const struct aof *aof) {
    const char *dump_name = aof->modules->settings.snapshot->file_name;
    const struct cover_name name = name_cover(aof, dump_identify(AT_FDCWD, dump_name));
    if (aof_file_exists(aof, name.text)) return STARTUP_COVER_THIS_DUMP;
    enum startup_cover cover = STARTUP_COVER_NONE;
    DIR *list = list_folder(aof);
    if (list == NULL) return cover;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
        if (cover == STARTUP_COVER_OTHER_DUMP || !is_cover(entry->d_name, &name)) continue;
        bool has_name = strncmp(entry->d_name, name.text, name.stem_len + COVER_FIELD_LEN) == 0;
        cover = has_name ? STARTUP_COVER_OTHER_DUMP : STARTUP_COVER_OTHER_NAME;
    }
    closedir(list);
    return cover;
}

/* -- the seal; folder.lock is held, or no other thread runs -- */

static struct cover_name name_seal(const struct aof *aof, uint64_t digest) {
    struct cover_name name;
    snprintf(name.text, sizeof(name.text), "sealed-%.255s.%016" PRIx64, aof->options->file_prefix,
             digest);
    name.stem_len = strlen(name.text) - COVER_FIELD_LEN + 1;
    return name;
}

/* Whether there was a seal. */
static bool find_seals(const struct aof *aof, bool removes) {
    const struct cover_name name = name_seal(aof, 0);
    DIR *list = list_folder(aof);
    if (list == NULL) return false;
    bool is_found = false;
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
        if (!is_cover(entry->d_name, &name)) continue;
        is_found = true;
        if (removes) disk_clean_up(aof->folder.fd, entry->d_name);
    }
    closedir(list);
    return is_found;
}

static bool has_seal(const struct aof *aof) {
    return find_seals(aof, false);
}

static bool remove_seals(struct aof *aof) {
    return find_seals(aof, true);
}

/* An existing seal stays, so that a change while the server runs is noticed too. */
static void add_seal(struct aof *aof) {
    if (aof_state_of(aof) == AOF_OFF && aof->folder.recency.rewrite == AOF_REWRITE_NONE &&
        !has_seal(aof))
        create_empty(aof, name_seal(aof, aof_listed_digest(aof, aof->folder.fd)).text);
}

bool aof_is_seal_broken(const struct aof *aof) {
    return has_seal(aof) &&
           !aof_file_exists(aof, name_seal(aof, aof_listed_digest(aof, aof->folder.fd)).text);
}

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
    return has_mark_for(aof, mark, aof->listed.manifest.increment_sequence);
}

bool aof_is_marked_outdated(const struct aof *aof, uint64_t sequence) {
    return has_mark_for(aof, AOF_MARK_OUTDATED, sequence) ||
           has_mark_for(aof, AOF_MARK_OLD_OUTDATED, sequence);
}

static void remove_mark(struct aof *aof, enum aof_mark mark, uint64_t sequence) {
    char name[NAME_MAX_BYTES];
    mark_name(aof, mark, sequence, name);
    if (aof_file_exists(aof, name)) disk_clean_up(aof->folder.fd, name);
}

/* Removes all marks but those with the number `kept`. A mark with a higher number would otherwise
 * come into force with a later manifest. */
static void remove_other_marks(struct aof *aof, uint64_t kept) {
    DIR *folder = list_folder(aof);
    if (folder == NULL) return;
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        for (enum aof_mark mark = 0; mark < AOF_MARK_COUNT; mark++) {
            char stem[NAME_MAX_BYTES];
            uint64_t sequence = 0;
            mark_stem(aof, mark, stem);
            struct bytes name = bytes_of_text(entry->d_name);
            if (bytes_start_with(name, stem) &&
                number_parse_u64(bytes_from(name, strlen(stem)), &sequence) && sequence != kept)
                disk_clean_up(aof->folder.fd, entry->d_name);
        }
    }
    closedir(folder);
}

enum marking { MARKING_NONE, MARKING_DONE, MARKING_FAILED };

static enum marking mark_log(struct aof *aof, struct aof_age age, uint64_t sequence) {
    if (age.kind != AOF_AGE_UNKNOWN && age.kind != AOF_AGE_ENDED) return MARKING_NONE;
    bool has_later_dump = aof->folder.recency.dump_number > age.save_number;
    // A start with the wrong appendonly changes nothing as long as its data is not used.
    if (age.kind == AOF_AGE_UNKNOWN && !has_later_dump && !aof_lacks_base(aof)) return MARKING_NONE;
    enum aof_mark mark = age.kind == AOF_AGE_UNKNOWN ? AOF_MARK_UNORDERED
                         : has_later_dump            ? AOF_MARK_OUTDATED
                                                     : AOF_MARK_NEWER;
    char name[NAME_MAX_BYTES];
    mark_name(aof, mark, sequence, name);
    if (!create_empty(aof, name)) {
        log_warning("The next start may load the old append-only file instead of a newer dump");
        return MARKING_FAILED;
    }
    if (mark == AOF_MARK_UNORDERED && aof->folder.recency.rewrite != AOF_REWRITE_LISTED)
        remove_covers(aof, NULL);
    return MARKING_DONE;
}

/* folder.lock is held. */
static enum marking write_marks(struct aof *aof) {
    const struct aof_recency *recency = &aof->folder.recency;
    if (aof_state_of(aof) == AOF_ON || !may_mark(aof, AT_FDCWD)) return MARKING_NONE;
    enum marking listed = mark_log(aof, recency->listed, recency->sequence);
    enum marking next = mark_log(aof, recency->next, recency->sequence + 1);
    if (listed == MARKING_DONE) add_seal(aof);
    return listed > next ? listed : next;
}

/* -- events -- */

static struct aof_age ending_now(const struct aof *aof) {
    return (struct aof_age){AOF_AGE_ENDED, snapshot_last_save_number(aof->snapshotter)};
}

void aof_recency_record(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    pthread_mutex_lock(&aof->folder.lock);
    enum marking marking = write_marks(aof);
    pthread_mutex_unlock(&aof->folder.lock);
    if (marking == MARKING_DONE) aof_request_folder_sync(aof);
}

/* Whether the files of the manifest have all data of this save. folder.lock is held. */
static bool has_data_of(const struct aof *aof, uint64_t save_number) {
    const struct aof_recency *recency = &aof->folder.recency;
    struct aof_age age = recency->rewrite == AOF_REWRITE_LISTED ? recency->next : recency->listed;
    return age.kind == AOF_AGE_CURRENT ||
           (age.kind == AOF_AGE_ENDED && save_number <= age.save_number);
}

/* The cover is durable before the dump has its name, and after the writes that the dump has. Otherwise a
 * power cut could leave a log that wins over a newer dump. */
static void before_dump(void *state, struct dump_change *change) {
    struct aof *aof = state;
    change->is_log_behind =
        change->save_number != DUMP_RECEIVED && aof_state_of(aof) == AOF_ON && !aof_sync_now(aof);
    pthread_mutex_lock(&aof->folder.lock);
    bool is_covered = !change->is_log_behind && may_mark(aof, change->folder) &&
                      has_data_of(aof, change->save_number) && add_cover(aof, change->fresh);
    pthread_mutex_unlock(&aof->folder.lock);
    // A synchronization must not wait for the log's disk.
    if (is_covered && change->save_number != DUMP_RECEIVED) aof_names_sync(aof);
}

static bool has_changes(const struct aof *aof) {
    struct dispatch_stats stats;
    dispatcher_stats(aof->dispatcher, &stats);
    return stats.changes > 0;
}

/* folder.lock is held. */
static enum marking note_save(struct aof *aof, const struct dump_change *change) {
    struct aof_recency *recency = &aof->folder.recency;
    bool is_covered = has_data_of(aof, change->save_number);
    if (!is_covered && recency->listed.kind == AOF_AGE_UNKNOWN && !has_changes(aof))
        return MARKING_NONE;
    if (change->save_number > recency->dump_number) recency->dump_number = change->save_number;
    enum marking marking = write_marks(aof);
    // Without any cover, the next start would take the dump for an older one.
    if (marking == MARKING_FAILED ||
        (is_covered && (change->is_log_behind || !add_cover(aof, change->fresh))))
        return marking;
    if (!is_covered) remove_cover(aof, change->fresh);
    if (change->old.digest != change->fresh.digest) remove_cover(aof, change->old);
    remove_cover(aof, (struct dump_identity){.name = change->old.name});
    return marking;
}

static bool after_dump(void *state, const struct dump_change *change) {
    struct aof *aof = state;
    pthread_mutex_lock(&aof->folder.lock);
    bool has_log = aof->folder.recency.listed.kind != AOF_AGE_ABSENT ||
                   aof->folder.recency.next.kind != AOF_AGE_ABSENT;
    enum marking marking =
        has_log && may_mark(aof, change->folder) ? note_save(aof, change) : MARKING_NONE;
    int sealed =
        marking == MARKING_DONE && has_seal(aof) ? fcntl(aof->folder.fd, F_DUPFD_CLOEXEC, 0) : -1;
    pthread_mutex_unlock(&aof->folder.lock);
    if (sealed >= 0) { // A power cut that shortens the log would break the seal.
        aof_listed_sync(aof, sealed);
        close(sealed);
    }
    bool is_marked = marking == MARKING_NONE || (marking == MARKING_DONE && aof_names_sync(aof));
    // A folder that is not in use must not stop the saves. The dump has no cover, so it is kept.
    return is_marked || !aof_is_on(aof);
}

void aof_recency_watch(struct aof *aof) {
    snapshot_watch_dump(aof->snapshotter, &(struct dump_watcher){before_dump, after_dump, aof});
}

/* Leaves what a replaced dump leaves: a cover of some other dump, and no mark that prefers the dump.
 * The seal goes last, so that a crash changes nothing. */
static bool void_order(struct aof *aof) {
    const struct dump_identity other = {.name = own_dump(aof).name, .digest = UINT64_MAX};
    pthread_mutex_lock(&aof->folder.lock);
    bool is_covered = add_cover(aof, other);
    if (is_covered) remove_covers(aof, &other);
    remove_other_marks(aof, UINT64_MAX);
    pthread_mutex_unlock(&aof->folder.lock);
    return is_covered && aof_names_sync(aof);
}

void aof_recency_start(struct aof *aof, const struct startup_log *log,
                       const struct startup_choice *choice) {
    if (log->files != STARTUP_LOG_PRESENT) return;
    bool is_loaded = choice->source == STARTUP_FROM_LOG;
    if (!is_loaded && aof_folder_open(aof, true) != STATUS_OK) return; // For an old single file.
    struct aof_recency *recency = &aof->folder.recency;
    // The load may have cut off a torn tail.
    bool is_seal_spent = recency->is_seal_broken ? void_order(aof) : is_loaded;
    pthread_mutex_lock(&aof->folder.lock);
    if (is_seal_spent) remove_seals(aof);
    recency->sequence = aof->listed.manifest.increment_sequence;
    if (is_loaded) {
        remove_mark(aof, AOF_MARK_OUTDATED, recency->sequence);
        remove_mark(aof, AOF_MARK_OLD_OUTDATED, recency->sequence);
        remove_mark(aof, AOF_MARK_UNORDERED, recency->sequence);
    } else if (choice->log_fate == STARTUP_LOG_EQUAL) {
        recency->listed = (struct aof_age){.kind = AOF_AGE_ENDED};
    } else {
        recency->listed.kind =
            log->order == STARTUP_ORDER_DUMP_IS_NEWER ? AOF_AGE_OUTDATED : AOF_AGE_UNKNOWN;
    }
    if (choice->log_fate == STARTUP_LOG_SUPERSEDED)
        recency->dump_number = snapshot_supersede_saves(aof->snapshotter);
    enum marking marking = aof->options->is_on ? MARKING_NONE : write_marks(aof);
    pthread_mutex_unlock(&aof->folder.lock);
    if (marking == MARKING_DONE) aof_names_sync(aof);
}

bool aof_recency_may_replace(struct aof *aof) {
    pthread_mutex_lock(&aof->folder.lock);
    bool is_unknown = aof->folder.recency.listed.kind == AOF_AGE_UNKNOWN || aof_is_seal_broken(aof);
    pthread_mutex_unlock(&aof->folder.lock);
    if (is_unknown && !aof_keep_unloaded(aof)) return false;
    pthread_mutex_lock(&aof->folder.lock);
    bool was_sealed = remove_seals(aof);
    pthread_mutex_unlock(&aof->folder.lock);
    return !was_sealed || aof_names_sync(aof);
}

void aof_recency_note_listed(struct aof *aof, bool takes_dump) {
    pthread_mutex_lock(&aof->folder.lock);
    struct dump_identity dump = own_dump(aof);
    ASSERT(aof->folder.recency.rewrite == AOF_REWRITE_RUNNING);
    aof->folder.recency.rewrite = AOF_REWRITE_LISTED;
    bool is_covered = has_data_of(aof, aof->folder.recency.dump_number);
    if (is_covered) cover_only(aof, dump);
    if (is_covered && takes_dump) add_cover(aof, (struct dump_identity){.name = dump.name});
    pthread_mutex_unlock(&aof->folder.lock);
    if (is_covered) aof_names_sync(aof);
}

void aof_recency_open(struct aof *aof, uint64_t sequence) {
    pthread_mutex_lock(&aof->folder.lock);
    aof->folder.recency.listed = (struct aof_age){.kind = AOF_AGE_CURRENT};
    aof->folder.recency.sequence = sequence;
    remove_other_marks(aof, UINT64_MAX);
    cover_only(aof, own_dump(aof));
    remove_seals(aof);
    aof_flag_set(aof, AOF_FLAG_NEWER_THAN_DUMP, false);
    pthread_mutex_unlock(&aof->folder.lock);
}

void aof_recency_loaded(struct aof *aof) {
    pthread_mutex_lock(&aof->folder.lock);
    aof->folder.recency.listed =
        (struct aof_age){.kind = AOF_AGE_ENDED}; // No save precedes the load.
    pthread_mutex_unlock(&aof->folder.lock);
}

void aof_recency_close(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    struct aof_recency *recency = &aof->folder.recency;
    pthread_mutex_lock(&aof->folder.lock);
    if (recency->listed.kind == AOF_AGE_CURRENT) {
        recency->listed = ending_now(aof);
        // A rewrite lists its increment before its scan begins.
        if (aof->rewrites.running != NULL) recency->next = recency->listed;
    }
    if (recency->next.kind == AOF_AGE_CURRENT) recency->next = ending_now(aof);
    pthread_mutex_unlock(&aof->folder.lock);
}

void aof_recency_adopt_dump(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    uint64_t number = snapshot_supersede_saves(aof->snapshotter);
    pthread_mutex_lock(&aof->folder.lock);
    aof->folder.recency.dump_number = number;
    if (aof->folder.recency.listed.kind != AOF_AGE_ABSENT && may_mark(aof, AT_FDCWD))
        remove_covers(aof, NULL);
    pthread_mutex_unlock(&aof->folder.lock);
    if (!aof_is_on(aof)) aof_recency_record(aof);
}

void aof_recency_begin_rewrite(struct aof *aof) {
    ASSERT_WORLD_STOPPED();
    struct aof_recency *recency = &aof->folder.recency;
    pthread_mutex_lock(&aof->folder.lock);
    recency->sequence = aof->listed.manifest.increment_sequence;
    ASSERT(recency->rewrite == AOF_REWRITE_NONE);
    recency->rewrite = AOF_REWRITE_RUNNING;
    if (!aof_has_files(aof))
        recency->listed = (struct aof_age){.kind = AOF_AGE_ABSENT};
    else if (recency->listed.kind == AOF_AGE_ABSENT)
        recency->listed.kind = AOF_AGE_UNKNOWN;
    remove_other_marks(aof, recency->sequence);
    pthread_mutex_unlock(&aof->folder.lock);
    aof_recency_record(aof);
}

void aof_recency_begin_scan(struct aof *aof, bool has_increment) {
    ASSERT_WORLD_STOPPED();
    pthread_mutex_lock(&aof->folder.lock);
    aof->folder.recency.next =
        has_increment ? (struct aof_age){.kind = AOF_AGE_CURRENT} : ending_now(aof);
    pthread_mutex_unlock(&aof->folder.lock);
    if (!has_increment) aof_recency_record(aof);
}

void aof_recency_end_rewrite(struct aof *aof, enum aof_listing listing) {
    ASSERT_WORLD_STOPPED();
    struct aof_recency *recency = &aof->folder.recency;
    pthread_mutex_lock(&aof->folder.lock);
    ASSERT(recency->rewrite != AOF_REWRITE_NONE);
    if (listing != AOF_LISTING_NONE) recency->listed = recency->next;
    recency->next = (struct aof_age){.kind = AOF_AGE_ABSENT};
    recency->rewrite = AOF_REWRITE_NONE;
    recency->sequence = aof->listed.manifest.increment_sequence;
    if (listing == AOF_LISTING_DURABLE) {
        remove_other_marks(aof, recency->sequence);
        aof_flag_set(aof, AOF_FLAG_NEWER_THAN_DUMP, false);
    }
    pthread_mutex_unlock(&aof->folder.lock);
}

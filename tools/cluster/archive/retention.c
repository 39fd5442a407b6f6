/* Removes the generations that no kept moment needs (invariant 7), and unfinished files.
 *
 * A moment is old only if the clocks of the source and of the archiver agree. A generation with a wrong
 * date is removed together with the next one that has a right date.
 */
#include <dirent.h>
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "tools/cluster/archive/archiver_internal.h"

/* A generation has this name while it is removed, so that a crash leaves no half of it in the archive. */
#define EXPIRED "expired" PARTIAL

/* Removes the files with this ending from a folder, and the folder if it is empty then. */
static void remove_files(int parent, const char *name, const char *ending) {
    int folder = disk_open(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
    DIR *directory = folder >= 0 ? fdopendir(folder) : NULL;
    if (directory == NULL) return;
    for (struct dirent *entry; (entry = readdir(directory)) != NULL;)
        if (strcmp(entry->d_name + sub_or_zero(strlen(entry->d_name), strlen(ending)), ending) == 0)
            unlinkat(folder, entry->d_name, 0);
    closedir(directory);
    unlinkat(parent, name, AT_REMOVEDIR);
}

/* Only the last two generations can have had an open file. */
void retention_remove_partial_files(const struct archiver *archiver) {
    struct archive_names generations = archive_list_generations(archiver->options.folder);
    for (size_t i = sub_or_zero(generations.count, 2); i < generations.count; i++)
        remove_files(archiver->folder, generations.items[i], PARTIAL);
    mem_free(generations.items);
}

/* Both clocks may jump ahead together, as on one host. The moments from before the jump stay for the kept
 * time nevertheless. */
static uint64_t read_clock(struct retention_clock *clock, uint64_t keep_ms) {
    const struct retention_clock now = {clock_wall_ms(), clock_monotonic_ms()};
    uint64_t elapsed_ms = now.read_ms - clock->read_ms;
    uint64_t expected_ms = clock->wall_ms + elapsed_ms;
    if (clock->wall_ms != 0 && now.wall_ms > expected_ms + CLOCK_STEP_MS && elapsed_ms <= keep_ms)
        return expected_ms;
    *clock = now;
    return now.wall_ms;
}

/* When the generation of this log file began, by the archiver's clock. Names never go back, so after the
 * clock was ahead only the dates of the files are right. */
static uint64_t find_beginning_ms(const struct archiver *archiver, const char *first_log) {
    struct stat facts;
    uint64_t named_ms = generation_time_ms(first_log);
    if (fstatat(archiver->folder, first_log, &facts, 0) != 0 || facts.st_mtime < 0) return named_ms;
    return min_u64(named_ms, ((uint64_t)facts.st_mtime + 1) * 1000);
}

/* The oldest moment to keep, by each clock. */
struct horizon {
    uint64_t archiver_ms;
    uint64_t source_ms;
};

/* Whether the generation has all that the oldest kept moment and later ones need. */
static bool has_base_before(const struct archiver *archiver, const char *generation,
                            struct horizon oldest) {
    const char *folder = archiver->options.folder;
    struct archive_names logs = archive_list_files(folder, generation, ".log");
    uint64_t began_ms = logs.count > 0 ? find_beginning_ms(archiver, logs.items[0]) : UINT64_MAX;
    bool has_base = began_ms <= oldest.archiver_ms;
    if (has_base) {
        uint64_t base_ms = archive_read_times(folder, logs.items[logs.count - 1]).base_ms;
        uint64_t delay_ms = sub_or_zero(base_ms, archive_read_times(folder, logs.items[0]).last_ms);
        has_base = base_ms != 0 && base_ms <= oldest.source_ms &&
                   began_ms + delay_ms <= oldest.archiver_ms;
    }
    mem_free(logs.items);
    return has_base;
}

/* A later generation seems older than it is if it began while the clocks were behind. */
static bool ends_in_kept_time(const struct archiver *archiver, const char *generation,
                              struct horizon oldest) {
    const struct archiver_options *options = &archiver->options;
    struct archive_names logs = archive_list_files(options->folder, generation, ".log");
    uint64_t end_ms = logs.count > 0
                          ? archive_read_times(options->folder, logs.items[logs.count - 1]).last_ms
                          : 0;
    mem_free(logs.items);
    return end_ms > oldest.source_ms && end_ms <= oldest.source_ms + options->keep_ms;
}

void retention_remove_expired(struct archiver *archiver, struct retention_clock *clock,
                              uint64_t source_ms) {
    const char *folder = archiver->options.folder;
    uint64_t keep_ms = archiver->options.keep_ms;
    const struct horizon oldest = {sub_or_zero(read_clock(clock, keep_ms), keep_ms),
                                   sub_or_zero(source_ms, keep_ms)};
    struct archive_names generations = archive_list_generations(folder);
    size_t first_kept = sub_or_zero(generations.count, 1);
    while (first_kept > 0 && !has_base_before(archiver, generations.items[first_kept], oldest))
        first_kept--;
    for (size_t i = 0; i < first_kept; i++)
        if (ends_in_kept_time(archiver, generations.items[i], oldest)) first_kept = i;
    remove_files(archiver->folder, EXPIRED, "");
    for (size_t i = 0; i < first_kept; i++) {
        const char *name = generations.items[i];
        if (!disk_rename(archiver->folder, name, archiver->folder, EXPIRED)) {
            archiver_say(archiver, LINK_WARNING, "Can't remove %s/%s: %s", folder, name,
                         strerror(errno));
            break;
        }
        remove_files(archiver->folder, EXPIRED, "");
        archiver_say(archiver, LINK_NOTICE, "Removed %s/%s, which no kept moment needs.", folder,
                     name);
    }
    mem_free(generations.items);
}

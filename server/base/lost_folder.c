#include "server/base/lost_folder.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/log.h"

int lost_folder_open(bool makes, const char **out_name) {
    static const char *const names[] = {"lost+found", "lost-writes"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (makes && mkdir(names[i], 0755) != 0 && errno != EEXIST) continue;
        int folder = open(names[i], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (folder >= 0 && faccessat(folder, ".", W_OK | X_OK, AT_EACCESS) == 0) {
            *out_name = names[i];
            return folder;
        }
        if (folder >= 0) close(folder);
    }
    return -1;
}

void lost_folder_name_file(const char *id, uint64_t offset, const char *suffix,
                           char out[LOST_FOLDER_NAME_MAX]) {
    time_t now = time(NULL);
    struct tm utc;
    gmtime_r(&now, &utc);
    size_t len = strftime(out, LOST_FOLDER_NAME_MAX, "%Y%m%dT%H%M%SZ", &utc);
    snprintf(out + len, LOST_FOLDER_NAME_MAX - len, "-%.180s-%" PRIu64 "%s", id, offset, suffix);
}

/* Appends, so that a second cut at the same place and time does not overwrite the first. */
static bool copy_tail(int from, uint64_t offset, int folder, const char *name) {
    int to = disk_open_private(folder, name, O_WRONLY | O_CREAT | O_APPEND);
    if (to < 0) return false;
    uint8_t chunk[16384];
    ssize_t len = 0;
    while ((len = pread(from, chunk, sizeof(chunk), (off_t)offset)) > 0 &&
           disk_write(to, bytes_of(chunk, (size_t)len), NULL))
        offset += (uint64_t)len;
    bool is_copied =
        len == 0 && disk_sync(to) && disk_sync_folder(folder) && disk_sync_folder_of(".");
    int error = errno;
    close(to);
    if (!is_copied) disk_clean_up(folder, name);
    errno = error;
    return is_copied;
}

bool lost_folder_keep_tail(int folder, const char *name, uint64_t offset) {
    const char *slash = strrchr(name, '/');
    char kept[LOST_FOLDER_NAME_MAX];
    lost_folder_name_file(slash != NULL ? slash + 1 : name, offset, LOST_FOLDER_TAIL_SUFFIX, kept);
    const char *lost_name = NULL;
    int from = disk_open(folder, name, O_RDONLY);
    int lost = from < 0 ? -1 : lost_folder_open(true, &lost_name);
    bool is_kept = lost >= 0 && copy_tail(from, offset, lost, kept);
    if (is_kept)
        log_warning("The bytes of %s from offset %" PRIu64 " on are not loaded. They are in %s/%s.",
                    name, offset, lost_name, kept);
    else
        log_warning("Can't copy the end of %s to lost+found: %s", name, strerror(errno));
    if (lost >= 0) close(lost);
    if (from >= 0) close(from);
    return is_kept;
}

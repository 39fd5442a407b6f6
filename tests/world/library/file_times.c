#include "tests/world/library/file_times.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/world.h"

void file_times_stamp(int fd) {
    struct stat about;
    if (!is_simulated() || REAL(fstat)(fd, &about) != 0 || about.st_dev != world->device) return;
    const struct timespec now = timespec_of(clock_wall_ns());
    (void)REAL(futimens)(fd, (struct timespec[]){now, now}); // Only the owner may do that.
}

static bool is_real(const struct timespec *moment) {
    return moment->tv_sec >= world->real_began_s - 1 && moment->tv_sec <= REAL(time)(NULL) + 1;
}

static int translate(int status, int folder, const char *name, int flags, struct stat *about) {
    if (status != 0 || !is_simulated() || about->st_dev != world->device) return status;
    if (is_real(&about->st_mtim)) {
        about->st_mtim = timespec_of(clock_wall_ns());
        (void)KERNEL(utimensat, folder, name != NULL && name[0] != '\0' ? name : NULL,
                     (struct timespec[]){about->st_mtim, about->st_mtim},
                     flags & AT_SYMLINK_NOFOLLOW);
    }
    about->st_ctim = about->st_mtim;
    if (is_real(&about->st_atim)) about->st_atim = about->st_mtim;
    return 0;
}

EXPORT int fstatat(int folder, const char *name, struct stat *out, int flags) {
    return translate(REAL(fstatat)(folder, name, out, flags), folder, name, flags, out);
}

EXPORT int fstat(int fd, struct stat *out) {
    return translate(REAL(fstat)(fd, out), fd, NULL, 0, out);
}

EXPORT int stat(const char *name, struct stat *out) {
    return fstatat(AT_FDCWD, name, out, 0);
}

EXPORT int lstat(const char *name, struct stat *out) {
    return fstatat(AT_FDCWD, name, out, AT_SYMLINK_NOFOLLOW);
}

/* On 64-bit systems the two structures are the same. */

EXPORT int fstatat64(int folder, const char *name, struct stat64 *out, int flags) {
    return fstatat(folder, name, (struct stat *)out, flags);
}

EXPORT int fstat64(int fd, struct stat64 *out) {
    return fstat(fd, (struct stat *)out);
}

EXPORT int stat64(const char *name, struct stat64 *out) {
    return stat(name, (struct stat *)out);
}

EXPORT int lstat64(const char *name, struct stat64 *out) {
    return lstat(name, (struct stat *)out);
}

EXPORT int futimens(int fd, const struct timespec times[2]) {
    int status = REAL(futimens)(fd, times);
    if (status == 0 && (times == NULL || times[1].tv_nsec == UTIME_NOW)) file_times_stamp(fd);
    return status;
}

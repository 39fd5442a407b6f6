#include "tests/world/library/system_files.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "tests/world/library/counter.h"
#include "tests/world/library/machine.h"
#include "tests/world/library/world.h"

#define STATM "/proc/self/statm"
#define CGROUP "/sys/fs/cgroup"

enum { TEXT_CAP = 256, FILE_PAGES = 2000, RANDOM_BYTES = 4096 };

static uint64_t anonymous_pages(int statm) {
    char text[TEXT_CAP] = "";
    char *at = REAL(pread)(statm, text, sizeof(text) - 1, 0) > 0 ? strchr(text, ' ') : NULL;
    if (at == NULL) return 0;
    uint64_t resident = strtoull(at, &at, 10);
    uint64_t pages = resident - strtoull(at, NULL, 10);
    world_record("has anonymous pages", pages, 0);
    return pages;
}

uint64_t system_files_anonymous_bytes(void) {
    int error = errno;
    int statm = REAL(openat)(AT_FDCWD, STATM, O_RDONLY | O_CLOEXEC);
    uint64_t bytes = anonymous_pages(statm) * (uint64_t)getpagesize();
    REAL(close)(statm);
    errno = error;
    return bytes;
}

ssize_t system_files_read_statm(int fd, void *out, size_t cap, off_t offset) {
    struct file *file = descriptors_find(fd);
    char text[TEXT_CAP];
    uint64_t pages = anonymous_pages(fd) + FILE_PAGES;
    size_t len = (size_t)snprintf(text, sizeof(text), "%" PRIu64 " %" PRIu64 " %d 0 0 0 0\n", pages,
                                  pages, FILE_PAGES);
    size_t begin = smaller(offset < 0 ? file->counter : (uint64_t)offset, len);
    len = smaller(len - begin, cap);
    memcpy(out, text + begin, len);
    if (offset < 0) file->counter += len;
    return (ssize_t)len;
}

static bool starts_with(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static int format_limit(char *out, int64_t limit, const char *rest) {
    return limit > 0 ? snprintf(out, TEXT_CAP, "%" PRId64 "%s\n", limit, rest)
                     : snprintf(out, TEXT_CAP, "max%s\n", rest);
}

/* A test can mount a folder with files of its own there. */
static bool is_covered_by_test(void) {
    struct stat about;
    return REAL(stat)(CGROUP, &about) == 0 && about.st_dev == world->device;
}

/* Returns the length of the text, 0 if the file is hidden, or -1 if it is not simulated. */
static int generate(const char *path, char *out) {
    if (strcmp(path, "/proc/self/cgroup") == 0) return snprintf(out, TEXT_CAP, "0::/\n");
    if (strcmp(path, "/proc/self/mountinfo") == 0)
        return snprintf(out, TEXT_CAP, "1 0 0:1 / " CGROUP " rw - cgroup2 cgroup2 rw\n");
    if (starts_with(path, CGROUP) && is_covered_by_test()) return -1;
    if (strcmp(path, CGROUP "/memory.max") == 0)
        return format_limit(out, machine == NULL ? 0 : machine->memory_limit_bytes, "");
    if (strcmp(path, CGROUP "/cpu.max") == 0)
        return format_limit(out, machine == NULL ? 0 : machine->cpu_quota_us, " 100000");
    if (starts_with(path, "/proc/self/task/") && strcmp(strrchr(path, '/'), "/stat") == 0) {
        const struct task *task = current_task->process->main_task;
        return snprintf(out, TEXT_CAP, "%d (main) S 0 0 0 0 0 0 0 0 0 0 %" PRIu64 " 0\n",
                        (int)task->tid, task->cpu_ns / (SECOND / (uint64_t)sysconf(_SC_CLK_TCK)));
    }
    if (strcmp(path, "/proc/self/stat") == 0) // The last number is the resident size.
        return snprintf(
            out, TEXT_CAP, "%d (main) R 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 1 0 0 0 %" PRIu64 " 0\n",
            (int)getpid(), system_files_anonymous_bytes() / (uint64_t)getpagesize() + FILE_PAGES);
    bool is_hidden = strcmp(path, "/proc/self/smaps") == 0 || starts_with(path, CGROUP) ||
                     starts_with(path, "/sys/devices/system/clocksource");
    return is_hidden ? 0 : -1;
}

static int open_text(const void *text, size_t len, int flags) {
    int fd = memfd_create("generated", (flags & O_CLOEXEC) != 0 ? MFD_CLOEXEC : 0);
    if (fd >= 0) REQUIRE(REAL(pwrite)(fd, text, len, 0) >= 0, "a file can't be generated");
    return fd;
}

bool system_files_open(const char *path, int flags, int *out_fd) {
    if (counter_is_emulated && strstr(path, "/current_clocksource") != NULL) {
        const char *source = machine->is_counter_unstable ? "hpet\n" : "tsc\n";
        *out_fd = open_text(source, strlen(source), flags);
        return true;
    }
    if (!is_simulated() || !(starts_with(path, "/proc/self/") || starts_with(path, "/sys/")))
        return false;
    if (strcmp(path, STATM) == 0) {
        *out_fd = REAL(openat)(AT_FDCWD, path, flags);
        if (*out_fd >= 0) descriptors_create(*out_fd, FILE_STATM, false)->counter = 0;
        return true;
    }
    char text[TEXT_CAP];
    int len = generate(path, text);
    if (len >= 0) *out_fd = len == 0 ? fail_with(ENOENT) : open_text(text, (size_t)len, flags);
    return len >= 0;
}

EXPORT FILE *fopen(const char *path, const char *mode) {
    int fd;
    if (path != NULL && strcmp(path, "/dev/urandom") == 0 && is_simulated()) {
        char bytes[RANDOM_BYTES];
        world_fill_random(&world->entropy, bytes, sizeof(bytes));
        return fdopen(open_text(bytes, sizeof(bytes), O_CLOEXEC), mode);
    }
    // stdio would close the descriptor of statm unseen.
    if (path == NULL || strcmp(path, STATM) == 0 || !system_files_open(path, O_CLOEXEC, &fd))
        return REAL(fopen)(path, mode);
    return fd < 0 ? NULL : fdopen(fd, mode);
}
EXPORT_ALIAS(fopen64, fopen);

#include "server/base/memory_limit.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "server/base/cgroup.h"
#include "server/base/mem.h"
#include "server/base/number.h"

#define UNLIMITED_BYTES (UINT64_C(1) << 62)
#define KERNEL_USAGE_V1 "memory.kmem.usage_in_bytes"

uint64_t memory_limit_parse(const char *text) {
    uint64_t bytes;
    if (!number_parse_u64(bytes_of(text, strcspn(text, "\n")), &bytes)) return 0;
    return bytes < UNLIMITED_BYTES ? bytes : 0;
}

static void lower_to(uint64_t bytes, uint64_t *lowest) {
    if (bytes != 0 && (*lowest == 0 || bytes < *lowest)) *lowest = bytes;
}

static void lower_to_file(struct cgroup *group, const char *name, uint64_t *lowest) {
    char line[32];
    if (cgroup_read_numbers(group, name, line, sizeof(line)))
        lower_to(memory_limit_parse(line), lowest);
}

/* Lowers the limit to the value after `label` in the first line that begins with it. */
static void lower_to_value(struct cgroup *group, const char *name, const char *label,
                           uint64_t *lowest) {
    FILE *file = cgroup_open(group, name);
    if (file == NULL) return;
    char line[128];
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, label, strlen(label)) != 0) continue;
        lower_to(memory_limit_parse(line + strlen(label)), lowest);
        break;
    }
    fclose(file);
}

static void lower_to_limits(void *lowest, struct cgroup *group) {
    if (group->is_unified) {
        lower_to_file(group, "memory.max", lowest);
        lower_to_file(group, "memory.high", lowest);
    } else {
        lower_to_file(group, "memory.limit_in_bytes", lowest);
        // This covers the groups above that a container does not mount.
        lower_to_value(group, "memory.stat", "hierarchical_memory_limit ", lowest);
    }
}

uint64_t memory_limit_read(const char *root, uint64_t known_bytes,
                           struct cgroup_failure *out_failure) {
    uint64_t lowest = 0;
    cgroup_walk(root, "memory", lower_to_limits, &lowest, out_failure);
    int error = out_failure->error;
    // A group that is closed for good must not keep the limit of another group from rising.
    bool is_temporary = error == EMFILE || error == ENFILE || error == ENOMEM;
    if (error != 0 && (lowest == 0 || is_temporary)) lower_to(known_bytes, &lowest);
    return lowest;
}

/* Only the real root lacks memory.max, and the last group of a walk is the highest visible one. */
static void note_group(void *arg, struct cgroup *group) {
    struct memory_group *out = arg;
    FILE *file = cgroup_open(group, group->is_unified ? "memory.max" : KERNEL_USAGE_V1);
    if (group->is_unified) out->has_hidden_parents = file != NULL;
    if (file == NULL) return;
    fclose(file);
    if (out->folder[0] != '\0') return;
    snprintf(out->folder, sizeof(out->folder), "%s", group->folder);
    out->is_unified = group->is_unified;
}

void memory_limit_find_group(const char *root, struct memory_group *out) {
    *out = (struct memory_group){0};
    struct cgroup_failure failure; // A part of the walk is better than none.
    cgroup_walk(root, "memory", note_group, out, &failure);
}

uint64_t memory_limit_kernel_bytes(const struct memory_group *group) {
    // The line "kernel" includes caches of the file system, which the kernel does take back.
    static const char *const labels[] = {"sock ", "kernel_stack ", "pagetables ", "percpu ",
                                         "slab_unreclaimable "};
    if (!group->is_unified) return 0;
    FILE *file = cgroup_open(&(struct cgroup){.folder = group->folder}, "memory.stat");
    if (file == NULL) return 0;
    uint64_t bytes = 0;
    char line[128];
    while (fgets(line, sizeof(line), file) != NULL) {
        for (size_t i = 0; i < ARRAY_COUNT(labels); i++) {
            size_t len = strlen(labels[i]);
            if (strncmp(line, labels[i], len) == 0) bytes += memory_limit_parse(line + len);
        }
    }
    fclose(file);
    return bytes;
}

uint64_t memory_limit_kernel_objects_max(const struct memory_group *group) {
    if (group->folder[0] == '\0') return UINT64_MAX;
    uint64_t bytes = 0;
    lower_to_value(&(struct cgroup){.folder = group->folder},
                   group->is_unified ? "memory.stat" : KERNEL_USAGE_V1,
                   group->is_unified ? "slab " : "", &bytes);
    return bytes > 0 ? bytes : UINT64_MAX;
}

/* The file stays open: opening costs more than reading, and fails when descriptors have run out. */
static _Atomic int statm_fd = -1;

/* A child, such as the daemon, would read its parent's file. */
static void close_statm(void) {
    int fd = atomic_exchange(&statm_fd, -1);
    if (fd >= 0) close(fd);
}

static int open_statm(void) {
    int fd = statm_fd;
    if (fd >= 0) return fd;
    int opened = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (opened < 0) return opened;
    if (!atomic_compare_exchange_strong(&statm_fd, &fd, opened)) {
        close(opened);
        return fd;
    }
    pthread_atfork(NULL, NULL, close_statm);
    return opened;
}

struct resident_memory memory_limit_resident(void) {
    char text[128] = {0};
    ssize_t len = pread(open_statm(), text, sizeof(text) - 1, 0);
    char *at = len > 0 ? strchr(text, ' ') : NULL; // The second and third number, in pages.
    if (at == NULL) return (struct resident_memory){0};
    uint64_t page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    uint64_t pages = strtoul(at, &at, 10);
    return (struct resident_memory){pages * page_bytes, strtoul(at, NULL, 10) * page_bytes};
}

uint64_t memory_limit_usage(void) {
    struct resident_memory resident = memory_limit_resident();
    return resident.bytes - resident.file_bytes;
}

uint64_t memory_limit_of_machine(void) {
    return (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
}

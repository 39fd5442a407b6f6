#include "server/base/cgroup.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FOLDER_MAX = 3 * PATH_MAX };

static void note_failure(struct cgroup *group, const char *name, int error) {
    struct cgroup_failure *failure = group->failure;
    if (failure == NULL || failure->error != 0) return;
    failure->error = error;
    snprintf(failure->path, sizeof(failure->path), "%s/%s", group->folder, name);
}

FILE *cgroup_open(struct cgroup *group, const char *name) {
    char path[FOLDER_MAX + NAME_MAX];
    snprintf(path, sizeof(path), "%s/%s", group->folder, name);
    FILE *file = fopen(path, "re");
    if (file == NULL && errno != ENOENT) note_failure(group, name, errno);
    return file;
}

bool cgroup_read_numbers(struct cgroup *group, const char *name, char *out_line, int cap) {
    FILE *file = cgroup_open(group, name);
    if (file == NULL) return false;
    int error = fgets(out_line, cap, file) != NULL ? 0 : ferror(file) ? errno : ENODATA;
    fclose(file);
    if (error == 0) {
        size_t len = strncmp(out_line, "max", 3) == 0 ? 3 : strspn(out_line, "-0123456789");
        if (len == 0 || strchr(" \n", out_line[len]) == NULL) error = EINVAL;
    }
    if (error != 0) note_failure(group, name, error);
    return error == 0;
}

/* -- the kernel's formats -- */

/* True when a comma-separated list such as "rw,cpu,cpuacct" has the word. */
static bool has_word(const char *list, size_t list_len, const char *word) {
    size_t len = strlen(word);
    for (size_t at = 0; at + len <= list_len; at++) {
        if ((at == 0 || list[at - 1] == ',') && memcmp(list + at, word, len) == 0 &&
            (at + len == list_len || list[at + len] == ','))
            return true;
    }
    return false;
}

/* mountinfo writes spaces and backslashes in octal: "\040". */
static void unescape(char *path) {
    char *out = path;
    for (const char *in = path; *in != '\0'; in++) {
        if (*in == '\\' && strspn(in + 1, "01234567") >= 3) {
            *out++ = (char)((in[1] - '0') << 6 | (in[2] - '0') << 3 | (in[3] - '0'));
            in += 3;
        } else {
            *out++ = *in;
        }
    }
    *out = '\0';
}

/* "36 35 98:0 /root /folder rw,noatime master:1 - cgroup source rw,cpu" */
bool cgroup_parse_mount(const char *line, const char *controller, struct cgroup_hierarchy *out) {
    char type[32];
    char options[1024];
    const char *rest = strstr(line, " - ");
    if (rest == NULL || sscanf(rest, " - %31s %*s %1023s", type, options) != 2) return false;
    out->is_unified = strcmp(type, "cgroup2") == 0;
    if (!out->is_unified &&
        (strcmp(type, "cgroup") != 0 || !has_word(options, strlen(options), controller)))
        return false;
    _Static_assert(PATH_MAX == 4096, "as the format has it");
    if (sscanf(line, "%*s %*s %*s %4095s %4095s", out->root, out->folder) != 2) return false;
    unescape(out->root);
    unescape(out->folder);
    return true;
}

/* "4:cpu,cpuacct:/group", or "0::/group" for version 2. */
bool cgroup_parse_membership(const char *line, const char *controller,
                             struct cgroup_hierarchy *inout) {
    const char *list = strchr(line, ':');
    const char *group = list == NULL ? NULL : strchr(++list, ':');
    if (group == NULL) return false;
    size_t list_len = (size_t)(group++ - list);
    size_t len = strcspn(group, "\n");
    if (len >= sizeof(inout->process) ||
        (inout->is_unified ? list_len > 0 : !has_word(list, list_len, controller)))
        return false;
    memcpy(inout->process, group, len);
    inout->process[len] = '\0';
    return true;
}

/* -- finding the process's group -- */

/* Fills `process` for the version that `is_unified` names. */
static bool read_membership(struct cgroup *self, const char *controller,
                            struct cgroup_hierarchy *inout) {
    FILE *file = cgroup_open(self, "cgroup");
    char *line = NULL;
    size_t cap = 0;
    bool is_found = false;
    while (file != NULL && !is_found && getline(&line, &cap, file) > 0)
        is_found = cgroup_parse_membership(line, controller, inout);
    free(line);
    if (file != NULL) fclose(file);
    return is_found;
}

static bool lists_process(const char *folder) {
    FILE *file = cgroup_open(&(struct cgroup){.folder = folder}, "cgroup.procs");
    char line[32];
    bool is_listed = false;
    while (file != NULL && !is_listed && fgets(line, sizeof(line), file) != NULL)
        is_listed = strtol(line, NULL, 10) == getpid();
    if (file != NULL) fclose(file);
    return is_listed;
}

/* A mount from outside the cgroup namespace has a root such as "/../..": the depth of the
 * namespace is known, but not the names. The group at that depth that lists the process is its own. */
static bool search_group(char folder[FOLDER_MAX], const char *ups, const char *process) {
    size_t len = strlen(folder);
    bool is_found = false;
    if (strncmp(ups, "/..", 3) != 0) {
        snprintf(folder + len, FOLDER_MAX - len, "%s", process);
        is_found = lists_process(folder);
    } else {
        DIR *children = opendir(folder);
        for (struct dirent *child;
             children != NULL && !is_found && (child = readdir(children)) != NULL;) {
            if (child->d_type != DT_DIR || child->d_name[0] == '.') continue;
            snprintf(folder + len, FOLDER_MAX - len, "/%s", child->d_name);
            is_found = search_group(folder, ups + 3, process);
        }
        if (children != NULL) closedir(children);
    }
    if (!is_found) folder[len] = '\0';
    return is_found;
}

/* Extends the mounted folder to that of the process's group. If the group is not below the mounted
 * one, a container has mounted its own group under another name, and the folder stays. Returns
 * false if a search for the group has not found it. */
static bool descend(const struct cgroup_hierarchy *hierarchy, char folder[FOLDER_MAX]) {
    size_t root_len = strcmp(hierarchy->root, "/") == 0 ? 0 : strlen(hierarchy->root);
    const char *below = hierarchy->process + root_len;
    if (strncmp(hierarchy->process, hierarchy->root, root_len) == 0 &&
        (*below == '/' || *below == '\0')) {
        size_t len = strlen(folder);
        if (strncmp(below, "/..", 3) == 0) return false;
        snprintf(folder + len, FOLDER_MAX - len, "%s", below);
    } else if (strncmp(hierarchy->root, "/..", 3) == 0) {
        return search_group(folder, hierarchy->root, hierarchy->process);
    }
    return true;
}

/* Returns whether this mount shows the process's own group. */
static bool walk_up(const char *root, const struct cgroup_hierarchy *hierarchy,
                    void (*visit)(void *arg, struct cgroup *group), void *arg,
                    struct cgroup_failure *failure) {
    char folder[FOLDER_MAX];
    snprintf(folder, sizeof(folder), "%s%s", root, hierarchy->folder);
    // A mount may be a single file: systemd mounts memory.pressure so, to make it writable.
    struct stat status;
    if (stat(folder, &status) == 0 && !S_ISDIR(status.st_mode)) return false;
    size_t top_len = strlen(folder);
    bool is_shown = descend(hierarchy, folder) && stat(folder, &status) == 0;
    struct cgroup group = {folder, hierarchy->is_unified, failure};
    for (;;) {
        visit(arg, &group);
        char *parent = strrchr(folder, '/');
        if (parent == NULL || strlen(folder) <= top_len) return is_shown;
        *parent = '\0';
    }
}

void cgroup_walk(const char *root, const char *controller,
                 void (*visit)(void *arg, struct cgroup *group), void *arg,
                 struct cgroup_failure *out_failure) {
    out_failure->error = 0;
    char folder[FOLDER_MAX];
    snprintf(folder, sizeof(folder), "%s/proc/self", root);
    struct cgroup self = {.folder = folder, .failure = out_failure};
    // A controller belongs to version 2 unless a hierarchy of version 1 has it.
    struct cgroup_hierarchy hierarchy = {.is_unified = false};
    bool is_unified = !read_membership(&self, controller, &hierarchy);
    hierarchy.is_unified = is_unified;
    if (is_unified && !read_membership(&self, controller, &hierarchy)) return;

    FILE *file = cgroup_open(&self, "mountinfo");
    bool is_shown = false;
    char *line = NULL;
    size_t cap = 0;
    while (file != NULL && getline(&line, &cap, file) > 0) {
        if (cgroup_parse_mount(line, controller, &hierarchy) && hierarchy.is_unified == is_unified)
            is_shown |= walk_up(root, &hierarchy, visit, arg, out_failure);
    }
    free(line);
    if (file != NULL) fclose(file);
    if (is_shown || out_failure->error != 0) return;
    out_failure->error = ENOENT;
    snprintf(out_failure->path, sizeof(out_failure->path), "the mount of the group %.1024s",
             hierarchy.process);
}

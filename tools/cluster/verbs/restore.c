/* restore: a backup goes back into a cluster of any size, or into fresh nodes, which become the
 * cluster that it was. */
#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "server/base/mem.h"
#include "tools/client/parallel.h"
#include "tools/cluster/executor/backup_folder.h"
#include "tools/cluster/executor/entry.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/formation.h"
#include "tools/cluster/executor/key_files.h"
#include "tools/cluster/executor/load.h"
#include "tools/cluster/executor/show.h"
#include "tools/cluster/plan/backup_manifest.h"
#include "tools/cluster/plan/describe.h"
#include "tools/cluster/verbs/verbs.h"

struct restore {
    struct executor *executor;
    const char *folder;
    struct backup_manifest manifest;
    struct buffer error;
    struct buffer *file_errors; /* Of each file, from the threads that read them. */
    bool seeds;                 /* The nodes are fresh. */
};

static bool tell_error(struct restore *restore) {
    report_error(&restore->executor->report, "[ERR] %.*s\n",
                 BYTES_PRINTED(buffer_view(&restore->error)));
    buffer_clear(&restore->error);
    return false;
}

/* ---- the content of the folder ---- */

/* Tools name files by the node's id: `redis-node-<ip>-<port>-<id>.rdb`. */
static bool find_file(const char *folder, struct backup_file *file) {
    char ending[NODE_ID_LEN + 8];
    struct dirent *entry;
    DIR *names = opendir(folder);
    int ending_len = snprintf(ending, sizeof(ending), "-%s.rdb", file->node_id);
    while (names != NULL && file->name[0] == 0 && (entry = readdir(names)) != NULL) {
        size_t len = strlen(entry->d_name);
        if (len > (size_t)ending_len && len < sizeof(file->name) &&
            strcmp(entry->d_name + len - ending_len, ending) == 0)
            memcpy(file->name, entry->d_name, len + 1);
    }
    if (names != NULL) closedir(names);
    return file->name[0] != 0;
}

/* A backup of another tool: nodes.json and files. */
static bool read_foreign(struct restore *restore) {
    struct buffer text = {0};
    struct buffer reason = {0};
    bool is_read = backup_folder_read(restore->folder, BACKUP_NODES, &text, &restore->error);
    if (is_read &&
        backup_nodes_read(buffer_view(&text), &restore->manifest, &reason) != STATUS_OK) {
        buffer_append_format(&restore->error, "%s/" BACKUP_NODES ": %.*s", restore->folder,
                             BYTES_PRINTED(buffer_view(&reason)));
        is_read = false;
    }
    for (size_t i = 0; is_read && i < restore->manifest.count; i++) {
        struct backup_file *file = &restore->manifest.files[i];
        if (find_file(restore->folder, file)) continue;
        buffer_append_format(&restore->error, "The file of node %s is missing in %s", file->node_id,
                             restore->folder);
        is_read = false;
    }
    buffer_deinit(&text);
    buffer_deinit(&reason);
    return is_read;
}

static bool has_file(const struct restore *restore, const char *name) {
    struct buffer path = {0};
    bool has = access(backup_path(restore->folder, name, &path), F_OK) == 0;
    buffer_deinit(&path);
    return has;
}

static bool read_backup(struct restore *restore) {
    if (!backup_folder_publish(restore->folder, &restore->error)) return false;
    if (backup_folder_manifest(restore->folder, BACKUP_MANIFEST, &restore->manifest,
                               &restore->error)) {
        if (restore->manifest.is_complete) return true;
        buffer_append_text(&restore->error, "The backup is not complete");
        return false;
    }
    if (restore->error.len > 0) return false;
    if (has_file(restore, BACKUP_MANIFEST BACKUP_NEW)) {
        buffer_append_format(&restore->error,
                             "The backup in %s was interrupted: make it again, it will go on",
                             restore->folder);
        return false;
    }
    return read_foreign(restore);
}

/* ---- checksums ---- */

static void verify_file(void *context, size_t index) {
    struct restore *restore = context;
    const struct backup_file *file = &restore->manifest.files[index];
    struct buffer *error = &restore->file_errors[index];
    char sha256[SHA256_TEXT_LEN + 1];
    uint64_t bytes;
    if (file->sha256[0] == 0) return; /* Not known; the file's own checksum is looked at anyway. */
    if (!backup_folder_measure(restore->folder, file->name, &bytes, sha256, error)) return;
    if (bytes != file->bytes || strcmp(sha256, file->sha256) != 0)
        buffer_append_format(error, "%s/%s is not what was saved: its checksum is wrong",
                             restore->folder, file->name);
}

static bool verify(struct restore *restore) {
    size_t count = restore->manifest.count;
    bool is_good = true;
    restore->file_errors = mem_alloc_zero((count + 1) * sizeof(*restore->file_errors));
    parallel_for(count, verify_file, restore);
    for (size_t i = 0; i < count; i++) {
        struct buffer *error = &restore->file_errors[i];
        if (error->len > 0) {
            buffer_append_bytes(&restore->error, buffer_view(error));
            is_good = tell_error(restore);
        }
        buffer_deinit(error);
    }
    mem_free(restore->file_errors);
    return is_good;
}

/* ---- fresh nodes ---- */

/* The nodes get the slots of the backup's primaries; those that are left become replicas. */
static bool assign_roles(struct restore *restore) {
    struct executor *executor = restore->executor;
    size_t primaries = 0;
    for (size_t i = 0; i < restore->manifest.count; i++) {
        const struct slot_set *slots = &restore->manifest.files[i].slots;
        if (slot_set_count(slots) == 0) continue;
        if (primaries < executor->nodes.count) executor->nodes.items[primaries]->slots = *slots;
        primaries++;
    }
    if (primaries == 0 || primaries > executor->nodes.count) {
        report_error(&executor->report,
                     "[ERR] The backup has %zu %s with slots: give as many nodes\n", primaries,
                     executor->context->profile->primaries);
        return false;
    }
    for (size_t i = primaries; i < executor->nodes.count; i++) {
        struct cluster_node *node = executor->nodes.items[i];
        node->is_replica = true;
        snprintf(node->primary_id, sizeof(node->primary_id), "%s",
                 executor->nodes.items[i % primaries]->id);
    }
    for (size_t i = 0; i < executor->nodes.count; i++) {
        if (executor->nodes.items[i]->is_replica) {
            describe_planned_replica(executor->nodes.items[i], &executor->report);
        } else {
            describe_node(executor->nodes.items[i], 0, &executor->report);
        }
    }
    return true;
}

/* Nodes that are in use are the cluster that an interrupted run has made, or not for us: then the
 * keys will say so. */
static bool seed(struct restore *restore, const struct address *addresses, size_t count) {
    struct executor *executor = restore->executor;
    for (size_t i = 0; i < count; i++) {
        bool is_not_empty;
        if (executor_add_empty_member(executor, &addresses[i], &is_not_empty)) continue;
        executor_unload(executor);
        return is_not_empty;
    }
    bool is_formed =
        assign_roles(restore) && executor_form_cluster(executor, &addresses[0]) == CLUSTER_DONE;
    executor_unload(executor);
    return is_formed;
}

/* ---- the whole ---- */

static void describe(struct restore *restore) {
    struct report *report = &restore->executor->report;
    const struct backup_manifest *manifest = &restore->manifest;
    time_t seconds = (time_t)(manifest->started_ms / 1000);
    struct tm utc;
    char when[40] = "";
    if (seconds > 0 && gmtime_r(&seconds, &utc) != NULL)
        strftime(when, sizeof(when), ", taken %Y-%m-%d %H:%M:%S UTC", &utc);
    report_info(report, ">>> Restoring %zu file(s) of %s%s\n", manifest->count, restore->folder,
                when);
    executor_flush(restore->executor);
}

static bool send_files(struct restore *restore) {
    size_t count = restore->manifest.count;
    struct key_file *files = mem_alloc_zero((count + 1) * sizeof(*files));
    for (size_t i = 0; i < count; i++) {
        struct buffer path = {0};
        backup_path(restore->folder, restore->manifest.files[i].name, &path);
        files[i].path = (char *)path.data;
        /* Where slots moved during the backup a key may be in the file of another node. */
        if (restore->manifest.is_exact) files[i].slots = &restore->manifest.files[i].slots;
    }
    bool is_done = executor_restore_files(restore->executor, count, files);
    for (size_t i = 0; i < count; i++)
        mem_free(files[i].path);
    mem_free(files);
    return is_done;
}

static bool run(struct restore *restore, const struct address *addresses, size_t count) {
    struct executor *executor = restore->executor;
    if (!read_backup(restore) || !verify(restore))
        return restore->error.len > 0 ? tell_error(restore) : false;
    if (restore->seeds && !seed(restore, addresses, count)) return false;
    if (restore->seeds && executor->context->options.only_plans) return true;
    if (!executor_load(executor, &addresses[0])) return false;
    describe(restore);
    /* Nodes that disagree redirect; only a slot without a node would have no place for its keys. */
    struct slot_set covered = {0};
    for (size_t i = 0; i < executor->nodes.count; i++)
        slot_set_add_all(&covered, &executor->nodes.items[i]->slots);
    if (!executor_check(executor) && slot_set_count(&covered) < CLUSTER_SLOTS) {
        fprintf(executor->context->err,
                "*** Please fix your cluster problems before restoring into it\n");
        return false;
    }
    return send_files(restore);
}

/* One address, or in the mode seed one for each node. Returns how many; 0 after an error, which was
 * reported. */
static size_t read_addresses(struct restore *restore, size_t count, const struct bytes *words,
                             struct address *out) {
    struct executor *executor = restore->executor;
    const char *mode = executor->context->options.restore_mode;
    restore->seeds = mode != NULL && strcmp(mode, "seed") == 0;
    if (restore->seeds) return executor_parse_addresses(executor, count, words, out) ? count : 0;
    if (mode != NULL && strcmp(mode, "load") != 0) {
        fprintf(executor->context->err, "[ERR] --cluster-restore-mode is load or seed, not '%s'\n",
                mode);
        return 0;
    }
    size_t taken = executor_entry_address(executor, count, words, out);
    if (taken == 0 || taken == count) return taken == 0 ? 0 : 1;
    fprintf(executor->context->err,
            "[ERR] restore takes one node of an existing cluster. To form a cluster of several "
            "fresh nodes, add --cluster-restore-mode seed.\n");
    return 0;
}

int executor_restore(struct executor *executor, size_t count, const struct bytes *words) {
    struct restore restore = {.executor = executor};
    struct address *addresses = mem_alloc_zero(count * sizeof(*addresses));
    char *folder = bytes_copy_text(words[count - 1]);
    restore.folder = folder;
    size_t address_count = read_addresses(&restore, count - 1, words, addresses);
    bool is_done = address_count > 0 && run(&restore, addresses, address_count);
    if (is_done && !executor->context->options.only_plans)
        report_ok(&executor->report, "[OK] Restored from: %s\n", folder);
    backup_manifest_deinit(&restore.manifest);
    buffer_deinit(&restore.error);
    mem_free(folder);
    mem_free(addresses);
    return is_done ? CLUSTER_DONE : CLUSTER_FAILED;
}

/* verify-backup: checks a backup as restore does, without a cluster. */
#include "server/base/mem.h"
#include "tools/cluster/executor/backup/backup_set.h"
#include "tools/cluster/executor/backup/shared_backup.h"
#include "tools/cluster/verbs/verbs.h"

int executor_verify_backup(struct executor *executor, size_t count UNUSED,
                           const struct bytes *words) {
    struct backup_set set = {0};
    char *folder = bytes_copy_text(words[0]);
    bool is_whole = executor_check_shared_option(executor) &&
                    backup_set_read(executor, folder, &set) && set.problem_count == 0;
    uint64_t keys = 0;
    for (size_t i = 0; i < set.manifest.count; i++)
        keys += set.manifest.files[i].content.key_count;
    for (size_t i = 0; i < BACKUP_PART_COUNT && executor_requires_shared(executor); i++)
        is_whole &= set.manifest.parts[i].state != BACKUP_PART_DENIED;
    if (is_whole) {
        report_ok(&executor->report, "[OK] %s has %llu keys in %zu file(s), for %zu slots.\n",
                  folder, (unsigned long long)keys, set.manifest.count,
                  CLUSTER_SLOTS - slot_set_count(&set.unassigned));
    }
    backup_set_deinit(&set);
    mem_free(folder);
    return is_whole ? CLUSTER_DONE : CLUSTER_FAILED;
}

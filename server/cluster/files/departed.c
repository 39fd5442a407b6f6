/* Keys that have moved to other nodes stay away when this one starts from an older dump. */
#include "server/base/log.h"
#include "server/cluster/node.h"
#include "server/dispatch/dispatch.h"
#include "server/snapshot/snapshot.h"
#include "server/upkeep/deletion.h"

void departed_note(struct cluster *cluster, const struct moved_key *keys, uint32_t count,
                   bool has_come_back) {
    struct snapshotter *snapshotter = cluster->made_of.modules->snapshotter;
    uint64_t dump_number;
    if (count == 0 || !snapshot_dump_moves(snapshotter, &dump_number)) return;
    snapshot_set_moves(
        snapshotter, moved_keys_note(cluster->moved_keys, dump_number, keys, count, has_come_back));
}

void departed_tidy(struct cluster *cluster) {
    uint64_t dump_number;
    if (snapshot_dump_moves(cluster->made_of.modules->snapshotter, &dump_number))
        moved_keys_tidy(cluster->moved_keys, dump_number);
}

struct deletion {
    struct dispatch_worker *worker;
    uint64_t count;
};

static void delete_departed(void *arg, const struct moved_key *keys, uint32_t count) {
    struct deletion *deletion = arg;
    for (uint32_t i = 0; i < count; i++)
        deletion->count += upkeep_delete_key(deletion->worker, keys[i].db, keys[i].name);
}

void departed_delete(struct cluster *cluster) {
    ASSERT_PARKED();
    struct deletion deletion = {.worker = cluster->made_of.node_worker};
    uint64_t dump_number;
    struct snapshotter *snapshotter = cluster->made_of.modules->snapshotter;
    if (!snapshot_dump_moves(snapshotter, &dump_number)) {
        moved_keys_forget(cluster->moved_keys);
        return;
    }
    // Else the next dump would be one without a number, and keys written until then be deleted.
    snapshot_set_moves(
        snapshotter, moved_keys_each(cluster->moved_keys, dump_number, delete_departed, &deletion));
    if (deletion.count > 0)
        log_notice("Deleted %llu keys that had moved to other nodes since the dump was written",
                   (unsigned long long)deletion.count);
}

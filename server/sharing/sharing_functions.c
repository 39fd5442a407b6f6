/* What shared libraries need beyond users: clients that send each change to all primaries, and the
 * files and streams in which libraries also travel.
 */
#include <string.h>

#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/own_commands.h"
#include "server/sharing/sharing_internal.h"

enum { DELETED_MS = 10000 };

/* -- the same command at several nodes -- */

/* The list has items whose version is the time of their deletion. */
void sharing_note_deleted(struct sharing *sharing, struct bytes old_items, struct bytes items) {
    struct buffer kept = {0};
    struct bytes rest = buffer_view(&sharing->deleted);
    struct shared_pair pair;
    while (shared_item_next(&rest, &pair.left)) {
        if (sharing->now_ms - pair.left.version < DELETED_MS && kept.len < SHARED_STATE_MAX_BYTES)
            shared_item_encode(&pair.left, &kept);
    }
    while (shared_pair_next(&old_items, &items, &pair)) {
        if (pair.has_right) continue;
        pair.right.version = sharing->now_ms;
        shared_item_encode(&pair.right, &kept);
    }
    buffer_deinit(&sharing->deleted);
    sharing->deleted = kept;
}

bool sharing_was_just_deleted(const struct sharing *sharing, struct bytes name) {
    struct bytes rest = buffer_view(&sharing->deleted);
    struct shared_item item;
    while (shared_item_next(&rest, &item)) {
        if (bytes_equal(item.name, name) && sharing->now_ms - item.version < DELETED_MS)
            return true;
    }
    return false;
}

/* -- the append-only file and the stream -- */

/* A primary may write only while it serves: a failover relies on its offset. */
bool sharing_can_journal(const struct sharing *sharing) {
    const struct dispatcher *dispatcher = sharing->modules->dispatcher;
    return sharing->is_unjournaled && (dispatcher_admission(dispatcher) & ADMISSION_REPLICA) == 0 &&
           !dispatcher_writes_paused(dispatcher) && sharing->host.may_write(sharing->host.cluster);
}

/* Members ignore the command. It is for backups, for replicas outside the cluster, and for the time
 * after the state was switched off. */
void sharing_journal_libraries(struct sharing *sharing) {
    if (!sharing_can_journal(sharing)) return;
    sharing->is_unjournaled = false;
    struct bytes words[] = {BYTES_LITERAL("FUNCTION"), BYTES_LITERAL("DUMP"), BYTES_LITERAL(""),
                            BYTES_LITERAL("FLUSH")};
    struct buffer dump = {0};
    struct buffer reply = {0};
    dispatch_run_own(sharing->modules->node_worker, words, 2, &dump);
    if (bytes_start_with(buffer_view(&dump), "$")) {
        const uint8_t *payload = (const uint8_t *)memchr(dump.data, '\n', dump.len) + 1;
        words[1] = BYTES_LITERAL("RESTORE");
        words[2] = bytes_of(payload, (size_t)(dump.data + dump.len - payload) - 2);
        dispatch_run_own(sharing->modules->node_worker, words, ARRAY_COUNT(words), &reply);
    }
    buffer_deinit(&dump);
    buffer_deinit(&reply);
}

/* A node's answers to a coordinator. A request is:
 *
 *     sender (40 bytes) | token (8) | digest (8) | news
 */
#include <endian.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/cluster/routing/owners.h"
#include "server/dispatch/dispatch.h"
#include "server/index/schema/definitions_rdb.h"
#include "server/search/catalog/catalog_internal.h"

struct head {
    struct node_id sender;
    uint64_t token; /* Both are little-endian. */
    uint64_t digest;
};

void catalog_request_encode(const struct catalog_request *request, struct buffer *out) {
    const struct head head = {request->sender, htole64(request->token), htole64(request->digest)};
    buffer_append(out, &head, sizeof(head));
    buffer_append_bytes(out, request->news);
}

void catalog_write_digests(const struct catalog *catalog, struct buffer *out) {
    if (!catalog_is_cache(catalog)) recent_tables_write_digests(&catalog->recent, out);
}

/* Invariant 9. Nodes that were reset or forgotten are still known to the other side for a while. False
 * after an error reply. */
static bool admit(const struct fanout_task *task, struct command_context *context,
                  struct catalog_request *out) {
    const struct command_modules *modules = context_modules(context);
    struct cluster_peer sender;
    struct head head;
    if (task->request.len < sizeof(head)) {
        reply_error(context->reply, "ERR The request for index definitions is damaged");
        return false;
    }
    memcpy(&head, task->request.data, sizeof(head));
    *out = (struct catalog_request){head.sender, le64toh(head.token), le64toh(head.digest),
                                    bytes_from(task->request, sizeof(head))};
    bool only_reads = out->token == 0 && out->news.len == 0;
    bool is_from_removed = node_id_equal(&head.sender, &(struct node_id){0});
    if (!cluster_is_removed(modules->cluster) &&
        (is_from_removed ? only_reads : cluster_find_peer(modules->cluster, &head.sender, &sender)))
        return true;
    reply_error(context->reply, "TRYAGAIN The two nodes are not members of one cluster");
    return false;
}

static bool try_lock(struct catalog *catalog, uint64_t token) {
    pthread_mutex_lock(&catalog->mutex);
    bool is_granted = token != 0 && catalog_lock_try(&catalog->lock, token, clock_monotonic_ms());
    pthread_mutex_unlock(&catalog->mutex);
    return is_granted;
}

static bool unlock(struct catalog *catalog, uint64_t token) {
    pthread_mutex_lock(&catalog->mutex);
    bool was_held = catalog_lock_release(&catalog->lock, token);
    pthread_mutex_unlock(&catalog->mutex);
    return was_held;
}

static enum fanout_progress serve_read(struct fanout_task *task, struct command_context *context) {
    struct catalog *catalog = task->service_state;
    struct catalog_request request;
    if (!admit(task, context, &request)) return FANOUT_DONE;
    if (catalog_is_on_replica(catalog)) {
        buffer_append_u8(&task->part, PART_OF_REPLICA);
        return FANOUT_DONE;
    }
    // A primary that is handing over would decline the write, which leaves the change in doubt.
    if (request.token != 0 && dispatcher_writes_paused(catalog->modules->dispatcher))
        return FANOUT_DECLINED;
    buffer_append_u8(&task->part,
                     try_lock(catalog, request.token) ? PART_WITH_LOCK : PART_WITHOUT_LOCK);
    if (request.digest != catalog->summary.digest)
        recent_tables_encode(&catalog->recent, &catalog->table, request.news, &task->part);
    return FANOUT_DONE;
}

/* Invariant 10. False: this node does not know yet whether its data or a replica's will be served. */
static bool keep_restored(const struct catalog *catalog, struct definitions *next) {
    struct cluster *cluster = catalog->modules->cluster;
    if (!cluster_is_voting(cluster)) return true;
    size_t count = tombstones_undo_flushes(next, &catalog->table, catalog->restored_us);
    if (count == 0) return true;
    if (!cluster_is_serving(cluster)) return false;
    log_notice("This node has loaded data from before a flush, so the cluster gets %zu search "
               "indexes back",
               count);
    return true;
}

/* The lock is released in the same step, so its next holder reads the change. */
static enum fanout_progress serve_write(struct fanout_task *task, struct command_context *context) {
    struct catalog *catalog = task->service_state;
    struct catalog_request request;
    if (!admit(task, context, &request)) return FANOUT_DONE;
    if (catalog_is_on_replica(catalog)) { // Invariant 7, also for a replica that accepts writes.
        reply_error(context->reply, "READONLY You can't write against a read only replica.");
        return FANOUT_DONE;
    }
    struct definitions next = definitions_copy(&catalog->table);
    enum fanout_progress progress = FANOUT_DONE;
    if (!definitions_decode(&next, request.news))
        reply_error(context->reply, "ERR The index definitions of another node are damaged");
    else if (keep_restored(catalog, &next))
        catalog_store_take(context, &next, &request);
    else
        progress = FANOUT_DECLINED;
    definitions_deinit(&next);
    buffer_append_u8(&task->part,
                     unlock(catalog, request.token) ? PART_WITH_LOCK : PART_WITHOUT_LOCK);
    return progress;
}

/* Its request is only an encoded table. */
static enum fanout_progress serve_cache(struct fanout_task *task,
                                        struct command_context *context UNUSED) {
    struct catalog *catalog = task->service_state;
    struct definitions next = definitions_copy(&catalog->table);
    if (catalog_is_cache(catalog) && definitions_decode(&next, task->request))
        catalog_cache_take(catalog, &next);
    definitions_deinit(&next);
    return FANOUT_DONE;
}

static enum fanout_progress serve_unlock(struct fanout_task *task,
                                         struct command_context *context) {
    struct catalog_request request;
    if (admit(task, context, &request)) unlock(task->service_state, request.token);
    return FANOUT_DONE;
}

const struct fanout_service catalog_read_service = {.name = "catalog-read", .step = serve_read};
const struct fanout_service catalog_write_service = {
    .name = "catalog-write", .is_write = true, .step = serve_write};
const struct fanout_service catalog_unlock_service = {.name = "catalog-unlock",
                                                      .step = serve_unlock};
const struct fanout_service catalog_cache_service = {
    .name = "catalog-cache", .is_write = true, .step = serve_cache};

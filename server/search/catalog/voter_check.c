#include "server/search/catalog/voter_check.h"

#include "server/base/minmax.h"
#include "server/cluster/routing/owners.h"
#include "server/search/catalog/catalog_internal.h"

enum { FIRST_PATIENCE_MS = 100, SECOND_PATIENCE_MS = 2000 };

void voter_check_init(struct voter_check *check, struct catalog *catalog, uint16_t slot) {
    struct cluster *cluster = catalog->modules->cluster;
    const struct node_id *owner = cluster_slot_owner(cluster, slot);
    struct catalog_request request = {.digest = catalog->summary.digest};
    struct buffer silent = {0};
    struct cluster_peer peer;
    size_t all_count = 0;
    size_t counted = 0;
    *check = (struct voter_check){.catalog = catalog};
    pthread_mutex_lock(&catalog->mutex);
    const struct node_id last_silent = catalog->last_silent_voter;
    pthread_mutex_unlock(&catalog->mutex);
    for (size_t i = 0; cluster_peer_at(cluster, i, &peer); i++) {
        if (peer.is_me && !catalog_is_cache(catalog)) request.sender = peer.id;
        if (!peer.has_slots) continue;
        all_count++;
        if (peer.is_me || (owner != NULL && node_id_equal(owner, &peer.id))) {
            counted++;
        } else if (peer.is_reachable) {
            buffer_append(node_id_equal(&peer.id, &last_silent) ? &silent : &check->nodes, &peer.id,
                          sizeof(peer.id));
            check->voter_count++;
        }
    }
    buffer_append_bytes(&check->nodes, buffer_view(&silent));
    buffer_deinit(&silent);
    check->missing_count = sub_or_zero((all_count + 1) / 2, counted);
    catalog_request_encode(&request, &check->request);
    catalog_write_digests(catalog, &check->request); // The request ends with its news.
}

void voter_check_deinit(struct voter_check *check) {
    buffer_deinit(&check->request);
    buffer_deinit(&check->nodes);
}

/* The bus suspects a node only after many seconds. Until then, later queries ask it last. */
static void note_silence(struct voter_check *check, const struct node_id *node) {
    struct catalog *catalog = check->catalog;
    pthread_mutex_lock(&catalog->mutex);
    catalog->last_silent_voter = *node;
    pthread_mutex_unlock(&catalog->mutex);
    if (check->asked_count <= check->voter_count) buffer_append(&check->nodes, node, sizeof(*node));
}

enum voter_check_state voter_check_advance(struct voter_check *check,
                                           const struct fanout_call *call,
                                           struct fanout_round *out_round) {
    for (uint32_t i = 0; i < call->part_count; i++) {
        const struct fanout_part *part = &call->parts[i];
        if (part->outcome != FANOUT_ANSWERED) {
            note_silence(check, &part->node);
        } else if (part->bytes.len != 1) {
            return VOTER_CHECK_DIFFERS;
        } else if (part->bytes.data[0] != PART_OF_REPLICA) {
            check->missing_count--;
        }
    }
    if (check->missing_count == 0) return VOTER_CHECK_CURRENT;
    size_t first = check->asked_count;
    size_t left = check->nodes.len / sizeof(struct node_id) - first;
    if (left == 0) return VOTER_CHECK_INCOMPLETE;
    check->asked_count += min_u64(left, check->missing_count);
    *out_round = (struct fanout_round){
        .service = &catalog_read_service,
        .request = buffer_view(&check->request),
        .nodes = (const struct node_id *)check->nodes.data + first,
        .node_count = (uint32_t)(check->asked_count - first),
        .patience_ms =
            check->asked_count <= check->voter_count ? FIRST_PATIENCE_MS : SECOND_PATIENCE_MS,
    };
    return VOTER_CHECK_ASKS;
}

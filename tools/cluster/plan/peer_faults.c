#include "tools/cluster/plan/peer_faults.h"

#include <string.h>

#define LINE_START "\ncluster_peer_"

static bool contains(struct bytes text, const char *part) {
    return memmem(text.data, text.len, part, strlen(part)) != NULL;
}

void peer_faults_read(struct bytes cluster_info, struct peer_faults *out) {
    struct bytes rest = cluster_info;
    out->count = 0;
    while (rest.len > 0 && out->count < PEER_FAULTS_MAX) {
        const uint8_t *start = memmem(rest.data, rest.len, LINE_START, strlen(LINE_START));
        if (start == NULL) return;
        rest = bytes_from(rest, (size_t)(start - rest.data) + strlen(LINE_START));
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        struct bytes line = bytes_of(rest.data, end != NULL ? (size_t)(end - rest.data) : rest.len);
        if (line.len <= NODE_ID_LEN || line.data[NODE_ID_LEN] != ':') continue;
        struct peer_fault *fault = &out->items[out->count++];
        bytes_to_text(bytes_of(line.data, NODE_ID_LEN), fault->id, sizeof(fault->id));
        fault->kinds = (contains(line, "unreachable=1") ? PEER_UNREACHABLE : 0u) |
                       (contains(line, "late=1") ? PEER_LATE : 0u) |
                       (contains(line, "duplicated=1") ? PEER_DUPLICATED : 0u) |
                       (contains(line, "delays_confirmations=1") ? PEER_DELAYS_CONFIRMATIONS : 0u);
    }
}

static unsigned kinds_of(const struct cluster_node *node, const struct cluster_node *peer) {
    const struct peer_faults *faults = &node->facts.peers;
    for (size_t i = 0; i < faults->count; i++)
        if (strcmp(faults->items[i].id, peer->id) == 0) return faults->items[i].kinds;
    return 0;
}

bool peer_faults_has(const struct cluster_node *node, const struct cluster_node *peer,
                     enum peer_fault_kind kind) {
    return (kinds_of(node, peer) & kind) != 0;
}

const struct cluster_node *peer_faults_find_common(const struct node_list *nodes,
                                                   const struct cluster_node *a,
                                                   const struct cluster_node *b) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (node != a && node != b && node->is_reachable && node->facts.is_known &&
            (kinds_of(a, node) | kinds_of(b, node) | kinds_of(node, a) | kinds_of(node, b)) == 0)
            return node;
    }
    return NULL;
}

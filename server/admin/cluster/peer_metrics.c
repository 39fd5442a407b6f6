/* The lines of CLUSTER INFO that name other nodes with which this one has trouble. */
#include <string.h>

#include "server/admin/cluster/commands_internal.h"

enum { PEERS_MAX = 64 };

static void read_peers(void *state, struct metric_samples *samples) {
    struct cluster *cluster = state;
    struct bus_peer_fault faults[PEERS_MAX];
    cluster_lock(cluster);
    size_t count = bus_peer_faults_view(cluster->bus, faults, PEERS_MAX);
    cluster_unlock(cluster);
    for (size_t i = 0; i < count; i++) {
        char id[NODE_ID_LENGTH + 1] = "";
        memcpy(id, faults[i].id.text, NODE_ID_LENGTH);
        *(struct bus_peer_fault *)metric_samples_add(samples, id) = faults[i];
    }
}

#define OF(member) METRIC_VALUE(struct bus_peer_fault, member)
static const struct metric rows[] = {
    {.name = "unreachable",
     .value = OF(is_unreachable),
     .help = "Whether this node can't reach that one, although a third node does."},
    {.name = "late",
     .value = OF(is_late),
     .help = "Whether that node often answers late: it is slow or overloaded, or its path is "
             "congested or loses packets."},
    {.name = "delays_confirmations",
     .value = OF(delays_confirmations),
     .help = "Whether that replica delays this primary's confirmed writes, or is kept out of the "
             "in-sync set because it did."},
    {.name = "duplicated",
     .value = OF(is_duplicated),
     .help = "Whether two processes use that node's ID, as after a volume was cloned."},
    METRIC_END,
};

const struct metric_group cluster_peer_group = {
    .section = METRIC_SECTION_CLUSTER_INFO,
    .rows = rows,
    .sample_size = sizeof(struct bus_peer_fault),
    .read = read_peers,
    .line = "cluster_peer_*",
    .label = "peer",
    .family = "cluster_peer",
};

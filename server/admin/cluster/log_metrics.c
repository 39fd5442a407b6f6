/* The lines of CLUSTER INFO about the metadata log. */
#include <string.h>

#include "server/admin/cluster/commands_internal.h"
#include "server/replication/replication.h"

/* Texts that do not apply are "none". */
struct log_sample {
    struct bus_log_view view;
    bool confirms_writes;
    const char *guarantees;
    const char *off_reason;
    char leader[NODE_ID_LENGTH + 1];
    bool is_voter;
    /* This node and its shard. */
    const char *standing;
    uint64_t term;
    bool is_confirming;
    uint32_t in_sync_count;
    /* All shards with slots. */
    uint32_t unserved_count;
    const char *unserved_reason;
};

/* The lock is held. */
static void read_members(const struct applied_view *applied, struct log_sample *out) {
    for (size_t i = 0; i < applied->node_count; i++) {
        if (!applied->nodes[i].is_in_log) continue;
        const struct bus_node_view *node = &applied->nodes[i].view;
        const struct bus_member_view member = applied->nodes[i].member;
        bool is_in_my_shard = node_id_equal(&node->shard_id, &applied->nodes[0].view.shard_id);
        if (i == 0) {
            out->is_voter = member.is_voter;
            out->standing = member.standing;
            out->term = member.term;
            out->is_confirming = member.is_confirming;
        }
        out->in_sync_count += is_in_my_shard && strcmp(member.standing, "in-sync") == 0;
        if (node->slot_count == 0 || member.problem[0] == '\0') continue;
        if (out->unserved_count++ == 0 || is_in_my_shard) out->unserved_reason = member.problem;
    }
}

static void read_log(void *state, struct metric_samples *samples) {
    struct cluster *cluster = state;
    const struct replication_options *options = cluster->made_of.modules->settings.replication;
    struct log_sample *out = metric_samples_add(samples, NULL);
    *out = (struct log_sample){.leader = "none", .standing = "none", .unserved_reason = "none"};
    const struct applied_view *applied = applied_view_lock(cluster);
    out->view = applied->log;
    read_members(applied, out);
    applied_view_unlock(cluster);
    bool decides =
        strcmp(out->view.state, "on") == 0 || strcmp(out->view.state, "catching-up") == 0;
    out->guarantees = decides ? "agreed" : "redis";
    out->off_reason = out->view.reason[0] != '\0' ? out->view.reason : "none";
    if (out->view.has_leader) memcpy(out->leader, out->view.leader.text, NODE_ID_LENGTH);
    out->confirms_writes = options->confirms_writes || options->acks_wanted > 0;
}

#define OF(member) METRIC_VALUE(struct log_sample, member)
#define GAUGE(name_, member, help_)                                                                \
    { .name = (name_), .value = OF(member), .help = (help_) }
static const struct metric rows[] = {
    GAUGE("cluster_confirms_writes", confirms_writes,
          "Whether this node uses synchronous replication (`confirm-writes` or "
          "`min-replicas-to-ack`)."),
    GAUGE("cluster_guarantees", guarantees,
          "`agreed` while the metadata log decides failovers. Otherwise `redis`, which means that "
          "a failover may lose confirmed writes."),
    GAUGE("cluster_log_state", view.state,
          "State of the metadata log (Raft) on this node: `off`, `preparing`, `catching-up` or "
          "`on`."),
    GAUGE("cluster_log_off_reason", off_reason, "Why the metadata log is off, or `none`."),
    GAUGE("cluster_log_generation", view.generation,
          "Generation of the metadata log. It increases when a new log starts."),
    GAUGE("cluster_log_ended_generation", view.ended_generation,
          "The last generation of the metadata log that has ended, or 0."),
    GAUGE("cluster_log_applied_index", view.applied_index,
          "The last entry of the metadata log that this node has applied."),
    GAUGE(
        "cluster_log_has_leader", view.has_leader,
        "Whether this node knows a leader of the metadata log. Without one no primary is elected."),
    GAUGE("cluster_log_leader", leader, "Id of the metadata log's leader, or `none`."),
    GAUGE("cluster_log_voters", view.voter_count, "Nodes that vote in the metadata log."),
    GAUGE("cluster_log_voters_reachable", view.reachable_voter_count,
          "Voters of the metadata log that this node can reach."),
    GAUGE("cluster_log_is_voter", is_voter, "Whether this node votes in the metadata log."),
    GAUGE("cluster_log_vote_weight", view.own_weight,
          "Weight of this node's vote in the metadata log. A majority has more than half of the "
          "sum."),
    GAUGE("cluster_log_total_weight", view.total_weight,
          "Sum of the weights of all voters of the metadata log."),
    GAUGE("cluster_log_write_failing", view.is_write_failing,
          "Whether this node can't write the metadata log, so that its vote does not count."),
    GAUGE("cluster_shard_term", term, "Term of this node's shard; each election raises it."),
    GAUGE("cluster_shard_confirming", is_confirming,
          "Whether only in-sync replicas can be promoted in this node's shard."),
    GAUGE("cluster_shard_in_sync", in_sync_count,
          "Nodes in the in-sync set of this node's shard, including its primary."),
    GAUGE("cluster_shard_standing", standing,
          "This node's membership in its shard's in-sync set: `in-sync`, `restarted`, `outside`, "
          "or `none` without a metadata log."),
    GAUGE("cluster_shards_not_served", unserved_count,
          "Shards with slots that the metadata log shows as not served."),
    GAUGE("cluster_shards_not_served_reason", unserved_reason,
          "Why a shard is not served, or `none`. CLUSTER SHARDS has each reason."),
    METRIC_END,
};

const struct metric_group cluster_log_group = {
    .section = METRIC_SECTION_CLUSTER_INFO,
    .rows = rows,
    .sample_size = sizeof(struct log_sample),
    .read = read_log,
};

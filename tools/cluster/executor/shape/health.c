#include "tools/cluster/executor/shape/health.h"

#include <string.h>

#include "tools/cluster/executor/nodes/readiness.h"
#include "tools/cluster/executor/shape/joining.h"
#include "tools/cluster/plan/findings.h"
#include "tools/cluster/plan/node_readiness.h"

bool health_node_is_ready(const struct ensure_node *at, struct buffer *why) {
    const struct cluster_node *node = at->node;
    if (node_is_ready(node)) return true;
    if (node->is_reachable)
        node_describe_unready(node, why);
    else if (node->has_no_address)
        buffer_append_format(why,
                             "node %s has no address: another node has taken it, as after a start "
                             "without nodes.conf",
                             node->id);
    else
        buffer_append_format(why, "%s:%d %s", node->host, node->port,
                             at->refusal != NULL ? at->refusal : "does not answer");
    return false;
}

static bool has_no_findings(const struct node_list *nodes, struct buffer *why) {
    struct findings findings;
    findings_collect(nodes, &(struct finding_options){0}, &findings);
    bool is_clean = findings_are_clean(&findings);
    if (!is_clean) finding_describe(&findings.items[0], why);
    findings_deinit(&findings);
    return is_clean;
}

/* A node votes only for a replica whose primary it knows, and clients avoid a node that it lists as
 * failed. */
static bool has_current_view(const struct member *member, const struct node_list *nodes,
                             struct buffer *why) {
    for (size_t i = 0; i < nodes->count && member->node->is_reachable; i++) {
        const struct cluster_node *node = nodes->items[i];
        const struct cluster_node *seen = node_list_find(&member->view, node->id);
        if (seen != NULL && seen->is_connected && !seen->is_failed && !seen->is_suspected &&
            strcmp(seen->primary_id, node->primary_id) == 0)
            continue;
        buffer_append_format(why, "%s:%d has yet to hear from %s:%d", member->node->host,
                             member->node->port, node->host, node->port);
        return false;
    }
    return true;
}

bool health_cluster_is_settled(struct executor *executor, struct buffer *why) {
    if (!has_no_findings(&executor->nodes, why) || !executor_is_up(executor, why)) return false;
    bool is_settled = !executor_has_syncing_shard(executor);
    if (!is_settled) buffer_append_text(why, "a shard is still synchronising");
    for (size_t i = 0; i < executor->nodes.count && is_settled; i++)
        is_settled = has_current_view(&executor->members[i], &executor->nodes, why);
    return is_settled;
}

bool health_is_in_order(struct executor *executor, const struct gathering *gathering,
                        struct buffer *why) {
    for (size_t i = 0; i < executor->nodes.count; i++) {
        if (!health_node_is_ready(&gathering->nodes[i], why)) return false;
    }
    return health_cluster_is_settled(executor, why);
}

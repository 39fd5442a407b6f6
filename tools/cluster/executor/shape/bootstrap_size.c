#include "tools/cluster/executor/shape/bootstrap_size.h"

#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/load.h"

static bool remove_node(struct executor *executor, const struct cluster_node *node) {
    struct client *client = executor_member(executor, node)->client;
    if (client != NULL &&
        !executor_expect_ok(executor, node, client, executor_ask(client, "CLUSTER RESET")))
        return false;
    for (size_t i = 0; i < executor->nodes.count; i++) {
        struct client *other = executor->members[i].client;
        // Not all of them know it.
        if (other != NULL && other != client)
            reply_destroy(executor_ask(other, "CLUSTER FORGET %s", node->id));
    }
    return true;
}

bool executor_resize_bootstrap(struct executor *executor, const struct rollout *rollout,
                               size_t count) {
    // First, so that none of them gets slots or a vote.
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        if (at->position == ROLLOUT_LEAVES && !remove_node(executor, at->node)) return false;
    }
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        struct client *client = executor_member(executor, at->node)->client;
        if (at->position == ROLLOUT_LEAVES || client == NULL) continue;
        struct reply *reply = executor_ask(
            client, "CONFIG SET cluster-bootstrap-replicas %zu cluster-bootstrap-expect %zu",
            rollout->replica_count, count);
        if (!executor_expect_ok(executor, at->node, client, reply)) return false;
    }
    report_info(&executor->report, ">>> No cluster was formed yet. It now takes %zu nodes\n",
                count);
    return true;
}
